package import KVClient
package import KVCore
package import KVWire

/// The store's calls in the cluster client's terms.
extension ShardKVClient: KeyValueStore {
    /// See `KeyValueStore`.
    /// - Throws: INVALID_ARGUMENT for invalid arguments; otherwise see `ShardKVError`.
    public func get(_ key: [UInt8], options: ReadOptions) async throws(ShardKVError) -> [UInt8]? {
        let response = try await read(GetRequest(key: key, staleAllowed: options.staleAllowed), options)
        return response.wasFound ? response.value : nil
    }

    /// See `KeyValueStore`.
    /// - Throws: INVALID_ARGUMENT for invalid arguments; otherwise see `ShardKVError`.
    public func getEntry(_ key: [UInt8], options: ReadOptions) async throws(ShardKVError) -> Entry? {
        Entry(try await read(GetRequest(key: key, withMetadata: true, staleAllowed: options.staleAllowed), options))
    }

    /// See `KeyValueStore`.
    /// - Throws: INVALID_ARGUMENT for invalid arguments; otherwise see `ShardKVError`.
    public func set(
        _ key: [UInt8],
        _ value: [UInt8],
        options: WriteOptions
    ) async throws(ShardKVError) -> Entry.Version? {
        var request = try SetRequest(key, value, options, configuration)
        request.withVersion = true
        let response = try await write(request, options.timeout)
        return response.isConditionFailed ? nil : response.version.rawValue
    }

    /// See `KeyValueStore`.
    /// - Throws: INVALID_ARGUMENT for invalid arguments; otherwise see `ShardKVError`.
    @discardableResult
    public func delete(_ key: [UInt8], options: WriteOptions) async throws(ShardKVError) -> Bool {
        try await !write(DeleteRequest(key, options, configuration), options.timeout).isConditionFailed
    }

    @inline(__always)
    private func read(_ request: GetRequest, _ options: ReadOptions) async throws(ShardKVError) -> GetResponse {
        let isHedged = options.isHedged ?? configuration.hedging
        let milliseconds = options.timeout?.milliseconds ?? timeoutMilliseconds
        do throws(CallFailure) {
            if let sharedReads {
                return try await sharedReads.get(request, isHedged: isHedged, timeoutMilliseconds: milliseconds)
            }
            return try await cluster.get(request, isHedged: isHedged, timeoutMilliseconds: milliseconds)
        } catch { throw ShardKVError(error) }
    }

    func write(
        _ request: some MutationRequest,
        _ timeout: Duration?
    ) async throws(ShardKVError) -> MutationResponse {
        do throws(CallFailure) {
            return try await cluster.write(request, timeoutMilliseconds: timeout?.milliseconds ?? timeoutMilliseconds)
        } catch { throw ShardKVError(error) }
    }

    /// Sends one request to one node, as it is.
    package func send<Request: RequestMessage>(
        _ request: Request,
        to node: String,
        timeout: Duration? = nil
    ) async throws(ShardKVError) -> Request.Response {
        let milliseconds = timeout?.milliseconds ?? timeoutMilliseconds
        do throws(CallFailure) {
            return try await cluster.send(request, to: node, timeoutMilliseconds: milliseconds)
        } catch { throw ShardKVError(error) }
    }

    /// From its return on, the shard gives only versions above this one.
    package func raiseVersions(of shard: Int, above version: Version, timeout: Duration) async throws(ShardKVError) {
        let request = RaiseVersionsRequest(shard: shard, above: version)
        do throws(CallFailure) {
            _ = try await cluster.send(request, toShard: shard, timeoutMilliseconds: timeout.milliseconds)
        } catch { throw ShardKVError(error) }
    }

    package func explain(_ key: [UInt8], timeout: Duration) async throws(ShardKVError) -> Explanation {
        do throws(CallFailure) {
            return try await cluster.explain(key, timeoutMilliseconds: timeout.milliseconds)
        } catch { throw ShardKVError(error) }
    }
}

extension Entry {
    init?(_ response: GetResponse) {
        guard response.wasFound else { return nil }
        let remaining = response.ttlMillisecondsRemaining
        self.init(
            value: response.value,
            ttl: remaining == 0 ? nil : .milliseconds(remaining),
            version: response.version.rawValue
        )
    }
}

extension SetRequest {
    init(_ key: [UInt8], _ value: [UInt8], _ options: WriteOptions, _ configuration: ShardKVClient.Configuration)
        throws(ShardKVError)
    {
        try options.check()
        self.init(key: key, value: value, condition: WriteCondition(options.condition))
        if var ttl = options.ttl {
            // Rounded at random, or a busy counter would gain a part of a millisecond with each increment.
            if options.ttlPassed > .zero { ttl -= options.ttlPassed + .microseconds(Int.random(in: 0..<1000)) }
            ttlMilliseconds = max(1, ttl.signedMilliseconds)
        }
        durability = DurabilityLevel(options.durability ?? configuration.durability)
    }
}

extension DeleteRequest {
    init(_ key: [UInt8], _ options: WriteOptions, _ configuration: ShardKVClient.Configuration) throws(ShardKVError) {
        try options.check()
        self.init(key: key, condition: WriteCondition(options.condition))
        durability = DurabilityLevel(options.durability ?? configuration.durability)
    }
}

extension DurabilityLevel {
    init(_ level: WriteOptions.Durability?) {
        switch level {
        case nil: self = .ofServer
        case .memory: self = .memory
        case .logged: self = .logged
        case .durable: self = .durable
        }
    }
}

extension WriteCondition {
    init?(_ condition: WriteOptions.Condition) {
        switch condition {
        case .none: return nil
        case .absent: self = .absent
        case .version(let version): self = .version(Version(rawValue: version))
        }
    }
}
