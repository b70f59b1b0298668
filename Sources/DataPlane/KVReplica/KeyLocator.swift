import KVCore
import KVShardMap
public import KVStorage
package import KVWire

/// The location of a request's key. It is looked up without a lock, so the shard's store may have been replaced by the
/// time it is used.
@usableFromInline
package struct KeyLocation {
    package let shard: Int
    @usableFromInline package let hashes: KeyHashes
    /// The address of the shard's store at the time of the lookup, used to detect that it has been replaced.
    let store: UInt
    @usableFromInline let stripe: Stripe
    /// The client in a write's call id, or 0 if there is none.
    package let client: UInt64

    /// Starts loading the key's slot into the CPU's cache.
    @inlinable @inline(__always)
    package func prefetchSlot(isWrite: Bool) {
        stripe.lock()
        stripe.prefetchSlot(hashes.hash)
        if isWrite { stripe.prefetchHeader(hashes.hash) }
        stripe.unlock()
    }

    /// Starts loading the key's record, to which that slot leads.
    @inlinable @inline(__always)
    package func prefetchRecord() {
        stripe.lock()
        stripe.prefetchRecord(hashes.hash)
        stripe.unlock()
    }

    @inlinable @inline(__always)
    package func prefetchDigest() { stripe.prefetchDigest(hashes.fingerprint) }
}

/// Validates Gets and writes, and finds the shard and the stripe of their keys. It takes no lock.
package final class KeyLocator {
    package enum Location {
        case here(KeyLocation)
        /// This node has no replica of the key's shard.
        case elsewhere(shard: Int)
        case refused(Refusal)
    }

    // Copied from the table's settings, to save each request an indirection.
    private let table: ShardTable
    private let pool: MemoryPool
    private let settings: NodeSettings
    private let routing: KeyRouting

    package init(_ table: ShardTable) {
        self.table = table
        pool = table.settings.pool
        settings = table.settings.cluster
        routing = table.settings.routing
    }

    package func locate(_ get: GetRequest.Borrowed) -> Location { locate(key: get.key) }

    package func locate(_ mutation: Mutation) -> Location {
        let rules = RequestRules(
            limits: settings.limits,
            storedKeyBytes: settings.storedLimits.maxKeyBytes,
            routing: routing
        )
        let call: CallID
        do throws(Refusal) {
            call = try mutation.options.checkID()
            try mutation.check(rules)
        } catch { return .refused(error) }
        return locate(key: mutation.key, client: call.client)
    }

    @inline(__always)
    package func locate(key: UnsafeRawBufferPointer, client: UInt64 = 0) -> Location {
        if key.isEmpty { return .refused(.emptyKey) }
        if key.count > settings.storedLimits.maxKeyBytes { return .refused(.longKey(bytes: key.count)) }
        let hashes = KeyHashes(key, pool)
        let shard = routing.shard(of: key, fingerprint: hashes.fingerprint)
        guard let store = table.store(shard) else { return .elsewhere(shard: shard) }
        let stripe = store._withUnsafeGuaranteedRef { $0.stripe(hashes.hash) }
        stripe.prefetch()
        return .here(
            KeyLocation(
                shard: shard,
                hashes: hashes,
                store: UInt(bitPattern: store.toOpaque()),
                stripe: stripe,
                client: client
            )
        )
    }
}
