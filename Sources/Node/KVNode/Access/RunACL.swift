import CKeyValueProto
import CProtobufC
import KVRedis
import KVSecurity
import KVWire

/// The key prefixes that a token allows, as carried in a Run request (a batch of Redis commands).
///
/// A script chooses its keys as it runs, often on a different node from the one that authenticated the caller. The
/// authenticating node therefore adds the caller's ACL to the request. A key must pass every ACL in the request, so a
/// caller gains nothing by adding its own.
struct RunACL {
    private let lists: UnsafeBufferPointer<UnsafeMutablePointer<Kv__RunRequest__Acl>?>

    init(_ request: UnsafePointer<Kv__RunRequest>) {
        lists = UnsafeBufferPointer(start: request.pointee.acls, count: request.pointee.n_acls)
    }

    /// The encoding of `RunRequest.acls` for a grant, or nil if the grant covers all keys. Prepend it to the caller's
    /// request: if it were appended, a truncated field at the end of that request could swallow it.
    static func encodedField(for grant: Grant) -> [UInt8]? {
        let read = grant.permissions.contains(.read) ? grant.readPrefixes?.map(\.bytes) ?? [[]] : []
        let write = grant.permissions.contains(.write) ? grant.writePrefixes?.map(\.bytes) ?? [[]] : []
        if read == [[]], write == [[]] { return nil }
        return RunRequest(acls: [.init(tokenName: grant.name, readPrefixes: read, writePrefixes: write)]).encoded()
    }

    var isUnlimited: Bool { lists.isEmpty }

    var tokenName: String { lists.first?.map { String(cString: $0.pointee.token_name) } ?? "" }

    /// Whether every ACL allows reading `key`, or writing it if `writing` is set.
    /// - Parameter database: the prefix of the database's keys, such as `{db0}:`.
    func allows(_ key: Bytes, in database: [UInt8], writing: Bool) -> Bool {
        hasPrefix(in: database, writing: writing) { key.starts(with: $0) }
    }

    func allowsSomeKey(in database: [UInt8], writing: Bool) -> Bool {
        hasPrefix(in: database, writing: writing) { _ in true }
    }

    /// Whether each ACL has a prefix that can match keys of the database, and whose part after `database` passes
    /// `test`.
    private func hasPrefix(in database: [UInt8], writing: Bool, where test: (Slice<Bytes>) -> Bool) -> Bool {
        lists.allSatisfy { list in
            guard let list = list?.pointee else { return false }
            let prefixes = UnsafeBufferPointer(
                start: writing ? list.write_prefixes : list.read_prefixes,
                count: writing ? list.n_write_prefixes : list.n_read_prefixes
            )
            return prefixes.contains {
                database.starts(with: $0.view.prefix(database.count)) && test($0.view.dropFirst(database.count))
            }
        }
    }
}
