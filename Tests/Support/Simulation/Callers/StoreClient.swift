package import KVCore
package import KVWire

/// The calls that a load makes.
package protocol StoreClient: AnyObject {
    var name: String { get }
    /// It numbers its calls, so that a later one closes the earlier ones.
    var numbersCalls: Bool { get }
    func get(_ key: [UInt8], timeoutMilliseconds: UInt64, _ done: @escaping (GetResponse?) -> Void)
    func write(_ request: SetRequest, isDelete: Bool, timeoutMilliseconds: UInt64, _ done: @escaping (WriteEnd) -> Void)
}

extension DeleteRequest {
    /// With the key, the call and the condition of a Set.
    init(like set: SetRequest) {
        self.init(key: set.key, call: set.call, condition: set.condition, requestID: set.requestID)
    }
}

package enum WriteEnd: Hashable {
    /// With the version, if the request asked for it.
    case done(Version)
    /// With the version that was in place; `.none` = there was no value.
    case conditionFailed(Version)
    case unknown
    case failed
}
