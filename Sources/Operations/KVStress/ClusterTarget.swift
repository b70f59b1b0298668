package import KVOperations
import ShardKV

/// Sends the stress tester's requests to a real cluster.
package struct ClusterTarget: StressTarget {
    private let access: KeyValueAccess

    package init(_ access: KeyValueAccess) {
        self.access = access
    }

    package func get(_ key: [UInt8]) async throws(StressFailure) -> [UInt8]? {
        do throws(ShardKVError) { return try await access.get(key) } catch { throw StressFailure(error) }
    }

    package func set(_ key: [UInt8], _ value: [UInt8], ttl: Duration?) async throws(StressFailure) {
        do throws(ShardKVError) { try await access.set(key, value, ttl: ttl) } catch { throw StressFailure(error) }
    }
}

extension StressFailure {
    fileprivate init(_ error: ShardKVError) {
        self.init(code: "\(error.code)", message: error.message, isIndeterminate: error.isIndeterminate)
    }
}
