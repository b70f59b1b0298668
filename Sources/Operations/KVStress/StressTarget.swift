/// The store to which the stress tester sends its requests.
package protocol StressTarget: Sendable {
    func get(_ key: [UInt8]) async throws(StressFailure) -> [UInt8]?
    func set(_ key: [UInt8], _ value: [UInt8], ttl: Duration?) async throws(StressFailure)
}

/// A request that failed.
package struct StressFailure: Error {
    /// The status code's name: `UNAVAILABLE`.
    package let code: String
    package let message: String
    /// Whether a Set may have taken effect despite the failure.
    let isIndeterminate: Bool
}
