import KVOperations
import ShardKV

extension KeyValueAccess {
    /// Returns the key's remaining TTL, or nil if the key has no value.
    func ttl(of key: [UInt8]) async throws(ShardKVError) -> TTLArgument? {
        try await metadata(of: key).map { TTLArgument($0.ttl) }
    }
}

extension ClientOptions {
    /// Like `withSession`, for a command that reads and writes keys. Errors from `body` become a `CommandFailure`.
    func withAccess<Result>(
        in database: DatabaseOption,
        _ configure: (inout ShardKVClient.Configuration) -> Void = { _ in },
        staleAllowed: Bool = false,
        _ body: (KeyValueAccess) async throws -> Result
    ) async throws(CommandFailure) -> Result {
        try await withSession(configure) { session throws(CommandFailure) in
            do {
                return try await body(KeyValueAccess(session, database: database.number, staleAllowed: staleAllowed))
            } catch {
                throw error as? CommandFailure ?? (error as? ShardKVError).map { CommandFailure($0) }
                    ?? CommandFailure("\(error)")
            }
        }
    }
}

extension StandardStream {
    /// Writes a value's exact bytes, and adds a missing final newline on a terminal.
    /// - Throws: `notFound` if `value` is nil.
    func writeValue(_ value: [UInt8]?) throws(CommandFailure) {
        guard let value else { throw .notFound }
        let newline = UInt8(ascii: "\n")
        try write(value + (isTerminal && value.last != newline ? [newline] : []))
    }
}
