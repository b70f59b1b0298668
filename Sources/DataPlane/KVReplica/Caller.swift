package import KVCore
package import KVMetadata
package import KVRedisKeys
import KVWire
package import Synchronization

/// On whose behalf a request runs: a name of the access list, and the keys that its token may use.
///
/// The node that authenticates a request sets its caller, and other nodes learn it from an `Envelope`. Call ids, lanes,
/// lock tickets, snapshots and watches belong to the caller's `id`. The value is one pointer into the node's `Callers`.
package struct Caller: BitwiseCopyable, @unchecked Sendable {
    fileprivate struct Details {
        let id: CallerID
        let grant: CallerGrant
        let credential: UInt64
        let encodedGrant: [UInt8]
        let isUnlimited: Bool
        let usage: Usage
    }

    /// The bytes that a caller holds of the pools that all callers of a node share.
    package final class Usage: Sendable {
        package let waiters = Atomic(0)
        package let forwarded = Atomic(0)

        /// Returns what a caller that holds `ownBytes` may still take of a pool. It must leave a quarter of that free,
        /// so it never takes more than four fifths of what the others have left.
        package static func room(ownBytes: Int, freeBytes: Int) -> Int { freeBytes - ownBytes / 4 }
    }

    fileprivate let details: UnsafeMutablePointer<Details>

    /// Depends only on the name, so it is the same at every node, and before and after the rotation of a token.
    package var id: CallerID { details.pointee.id }
    package var name: String { details.pointee.grant.name }
    /// It leaves out the credential, so it is the same for both tokens of a name.
    package var grant: CallerGrant { details.pointee.grant }
    /// The `TokenDigest.id` of the token or certificate, or 0 if it is unknown.
    package var credential: UInt64 { details.pointee.credential }
    package var usage: Usage { details.pointee.usage }
    package var encodedGrant: [UInt8] { details.pointee.encodedGrant }
    /// Whether the caller may read and write every key.
    package var isUnlimited: Bool { details.pointee.isUnlimited }

    /// Whether the caller may read a Redis key, or write it if `writing` is set.
    /// - Parameter database: the prefix of the database's keys, such as `{db0}:`.
    func mayUse(_ key: UnsafeRawBufferPointer, in database: [UInt8], writing: Bool) -> Bool {
        hasPrefix(in: database, writing: writing) { key.starts(with: $0) }
    }

    func mayUseSomeKey(in database: [UInt8], writing: Bool) -> Bool {
        hasPrefix(in: database, writing: writing) { _ in true }
    }

    /// Whether the caller may read some key or channel that a feed has in a database.
    package func mayFollow(_ feed: Feed, in database: Int) -> Bool {
        feed.kind == .pushes
            ? mayRead(feed.name, in: database)
            : mayUseSomeKey(in: RecordSpace.aclPrefix(of: database) + feed.name, writing: false)
    }

    /// Whether the caller may read a key or a channel of a database.
    package func mayRead(_ name: [UInt8], in database: Int) -> Bool {
        name.withUnsafeBytes { mayUse($0, in: RecordSpace.aclPrefix(of: database), writing: false) }
    }

    /// Whether the caller may read a record, and so all that begin with its key.
    package func mayRead(record key: UnsafeRawBufferPointer) -> Bool { allows(key, grant.readPrefixes) }

    package func mayWrite(record key: UnsafeRawBufferPointer) -> Bool { allows(key, grant.writePrefixes) }

    private func allows(_ key: UnsafeRawBufferPointer, _ prefixes: [[UInt8]]) -> Bool {
        if prefixes.contains(where: { key.starts(with: $0) }) { return true }
        guard let redisKey = RecordSpace.aclKey(ofRecord: key) else { return false }
        return prefixes.contains { redisKey.starts(with: $0) }
    }

    /// Whether one of the caller's prefixes can match keys of the database, and its part after `database` passes
    /// `test`.
    private func hasPrefix(in database: [UInt8], writing: Bool, where test: (ArraySlice<UInt8>) -> Bool) -> Bool {
        (writing ? details.pointee.grant.writePrefixes : details.pointee.grant.readPrefixes).contains {
            database.starts(with: $0.prefix(database.count)) && test($0.dropFirst(database.count))
        }
    }
}

/// Owns the callers that a node has seen, for as long as the node exists. Only an edit of an access list can add one.
package final class Callers: Sendable {
    /// The caller of requests that need no token: those at a server without an ACL, and the cluster's own.
    package let unrestricted: Caller
    /// Hashes names to ids. Its key is the cluster's name, because the ids must outlast a rotation of the secret.
    private let hasher: ClusterSecret
    private let known = Mutex<[[UInt8]: Caller]>([:])
    private let usages = Mutex<[CallerID: Caller.Usage]>([:])

    package init(cluster: String) {
        hasher = ClusterSecret(cluster)
        unrestricted = Self.allocate(.unrestricted, CallerGrant(readPrefixes: [[]], writePrefixes: [[]]), .init())
    }

    deinit {
        for caller in known.withLock({ Array($0.values) }) + [unrestricted] {
            caller.details.deinitialize(count: 1).deallocate()
        }
    }

    package func caller(with grant: Grant) -> Caller {
        let read = grant.permissions.contains(.read) ? grant.readPrefixes?.map(\.bytes) ?? [[]] : []
        let write = grant.permissions.contains(.write) ? grant.writePrefixes?.map(\.bytes) ?? [[]] : []
        return caller(
            with: CallerGrant(name: grant.name, readPrefixes: read, writePrefixes: write, credential: grant.credential)
        )
    }

    /// Returns nil if the bytes are not a `CallerGrant`.
    package func caller(encodedGrant bytes: [UInt8]) -> Caller? {
        known.withLock { $0[bytes] } ?? (try? CallerGrant(decoding: bytes)).map { caller(with: $0) }
    }

    private func caller(with grant: CallerGrant) -> Caller {
        let encoded = grant.encoded()
        return known.withLock { known in
            if let caller = known[encoded] { return caller }
            let id = CallerID(nameHash: hasher.number(for: "caller", Array(grant.name.utf8)))
            // A second token does not double a name's share of the pools.
            let usage = usages.withLock { usages in
                let usage = usages[id] ?? Caller.Usage()
                usages[id] = usage
                return usage
            }
            let caller = Self.allocate(id, grant, usage)
            known[encoded] = caller
            return caller
        }
    }

    private static func allocate(_ id: CallerID, _ grant: CallerGrant, _ usage: Caller.Usage) -> Caller {
        var rights = grant
        rights.credential = 0
        let details = UnsafeMutablePointer<Caller.Details>.allocate(capacity: 1)
        details.initialize(
            to: .init(
                id: id,
                grant: rights,
                credential: grant.credential,
                encodedGrant: grant.encoded(),
                isUnlimited: grant.readPrefixes == [[]] && grant.writePrefixes == [[]],
                usage: usage
            )
        )
        return Caller(details: details)
    }
}
