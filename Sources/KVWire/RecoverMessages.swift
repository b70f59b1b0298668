internal import CKeyValueProto

/// An operator's statement that a node's copy of a shard is lost for good.
package struct RecoverRequest: RequestMessage, ConvertedMessage, Hashable {
    package typealias Response = RecoverResponse
    package static let method = Method.recover

    package var shard: Int
    package var node: String
    /// False = only tell what would happen.
    package var isConfirmed: Bool

    package init(shard: Int, without node: String, isConfirmed: Bool) {
        self.shard = shard
        self.node = node
        self.isConfirmed = isConfirmed
    }

    static var unpackC: UnpackFunction<Kv__RecoverRequest> { kv__recover_request__unpack }

    init(_ message: Kv__RecoverRequest) {
        self.init(
            shard: Int(message.shard),
            without: String(cString: message.without),
            isConfirmed: message.confirmed != 0
        )
    }

    func message(in builder: MessageBuilder) -> UnsafeMutablePointer<Kv__RecoverRequest> {
        let message = builder.make(kv__recover_request__init)
        message.pointee.shard = Int32(truncatingIfNeeded: shard)
        message.pointee.without = builder.text(node)
        message.pointee.confirmed = isConfirmed ? 1 : 0
        return message
    }
}

package struct RecoverResponse: ConvertedMessage, Hashable {
    /// What happens, or would, in words.
    package var text: String
    /// It changes something.
    package var applies: Bool

    package init(text: String, applies: Bool) {
        self.text = text
        self.applies = applies
    }

    static var unpackC: UnpackFunction<Kv__RecoverResponse> { kv__recover_response__unpack }

    init(_ message: Kv__RecoverResponse) {
        self.init(text: String(cString: message.message), applies: message.applies != 0)
    }

    func message(in builder: MessageBuilder) -> UnsafeMutablePointer<Kv__RecoverResponse> {
        let message = builder.make(kv__recover_response__init)
        message.pointee.message = builder.text(text)
        message.pointee.applies = applies ? 1 : 0
        return message
    }
}
