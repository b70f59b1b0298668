/// The store to which the stress tester sends its requests.
protocol StressTarget: Sendable {
    func get(_ key: [UInt8]) async throws(StressFailure) -> [UInt8]?
    func set(_ key: [UInt8], _ value: [UInt8], ttl: Duration?) async throws(StressFailure)
}

/// A request that failed.
struct StressFailure: Error {
    /// The status code's name: `UNAVAILABLE`.
    let code: String
    let message: String
    /// Whether a Set may have taken effect despite the failure.
    let isIndeterminate: Bool
}
