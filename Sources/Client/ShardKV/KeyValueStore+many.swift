/// Batch calls. Each key is a separate call, and the results are in the order of the input. A batch is not atomic.
extension KeyValueStore {
    /// The values of many keys; see `get`.
    public func getMany(
        _ keys: [some ByteRepresentable],
        staleAllowed: Bool = false,
        isHedged: Bool? = nil,
        timeout: Duration? = nil
    ) async -> [Result<[UInt8]?, ShardKVError>] {
        let options = ReadOptions(staleAllowed: staleAllowed, isHedged: isHedged, timeout: timeout)
        return await getMany(keys.map(\.bytes), options: options)
    }

    /// Stores many values; see `set`. If a key appears twice, either value may win.
    public func setMany(
        _ items: [ShardKVClient.Item],
        timeout: Duration? = nil
    ) async -> [Result<Void, ShardKVError>] {
        let operations = items.map { KeyOperation.plainSet($0.key, $0.value, ttl: $0.ttl) }
        let results = await performMany(operations, options: CallOptions(timeout: timeout))
        return results.map { $0.map { _ in } }
    }

    /// Removes many keys.
    /// - Returns: for each key, whether it had a value.
    public func deleteMany(
        _ keys: [some ByteRepresentable],
        timeout: Duration? = nil
    ) async -> [Result<Bool, ShardKVError>] {
        let options = CallOptions(timeout: timeout)
        return await performMany(keys.map { .delete($0) }, options: options).map { $0.map(\.wasFound) }
    }

    /// Calls `get` for each key, concurrently.
    public func getMany(_ keys: [[UInt8]], options: ReadOptions) async -> [Result<[UInt8]?, ShardKVError>] {
        await many(keys) { key throws(ShardKVError) in try await self.get(key, options: options) }
    }

    /// Calls `perform` for each operation, concurrently.
    public func performMany(
        _ operations: [KeyOperation],
        options: CallOptions
    ) async -> [Result<KeyOperation.Outcome, ShardKVError>] {
        await many(operations) { operation throws(ShardKVError) in try await self.perform(operation, options: options) }
    }

    private func many<Element: Sendable, Output: Sendable>(
        _ elements: [Element],
        _ call: @escaping @Sendable (Element) async throws(ShardKVError) -> Output
    ) async -> [Result<Output, ShardKVError>] {
        // The maximum number of concurrent calls.
        let window = 1024
        var results = [Result<Output, ShardKVError>?](repeating: nil, count: elements.count)
        await withTaskGroup(of: (Int, Result<Output, ShardKVError>).self) { group in
            for (index, element) in elements.enumerated() {
                if index >= window, let (index, result) = await group.next() { results[index] = result }
                group.addTask {
                    do throws(ShardKVError) { return (index, .success(try await call(element))) } catch {
                        return (index, .failure(error))
                    }
                }
            }
            for await (index, result) in group { results[index] = result }
        }
        return results.map { $0! }
    }
}

extension ShardKVClient {
    /// One value to store.
    public struct Item: Hashable, Sendable {
        /// The key.
        public var key: [UInt8]
        /// The value.
        public var value: [UInt8]
        /// The time to live, which must be positive, or nil if the value never expires.
        public var ttl: Duration?

        /// Creates an item from raw bytes.
        public init(key: [UInt8], value: [UInt8], ttl: Duration? = nil) {
            self.key = key
            self.value = value
            self.ttl = ttl
        }

        /// Creates an item from strings, `Data`, or other ``ByteRepresentable`` types.
        public init(key: some ByteRepresentable, value: some ByteRepresentable, ttl: Duration? = nil) {
            self.init(key: key.bytes, value: value.bytes, ttl: ttl)
        }
    }
}
