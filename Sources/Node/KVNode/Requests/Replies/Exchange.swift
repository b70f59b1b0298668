import KVCore
import KVWire

/// A request that is being answered, and the buffer that takes its response.
struct Exchange {
    let request: UnsafePointer<NodeRequest>
    /// The time of the event loop's current iteration.
    let now: MonotonicTime
    unowned(unsafe) let output: OutputBuffer

    var id: UInt32 { request.pointee.requestID }
}
