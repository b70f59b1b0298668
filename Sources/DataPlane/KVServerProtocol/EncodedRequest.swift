package import KVCore
package import KVWire

/// A request that a node sends to another node on behalf of a caller, with its payload already encoded.
package struct EncodedRequest: Sendable {
    /// Gets the payload of the response, which is valid only during the call, or the error.
    package typealias Completion = @Sendable (Result<UnsafeRawBufferPointer, RPCError>) -> Void

    package let method: Method
    package let onBehalfOf: CallerID
    package let payload: [UInt8]

    package init(method: Method, onBehalfOf: CallerID, payload: [UInt8]) {
        self.method = method
        self.onBehalfOf = onBehalfOf
        self.payload = payload
    }
}
