internal import CKeyValueProto

/// The first request of a server to another one: proves that both know the cluster's secret.
package struct IntroduceRequest: RequestMessage, ConvertedMessage, Hashable {
    package typealias Response = IntroduceResponse
    package static let method = Method.introduce

    package var cluster: String
    package var node: String
    package var process: UInt64
    /// The challenge that the recipient must answer.
    package var challenge: [UInt8]
    package var proof: [UInt8]

    package init(cluster: String, node: String, process: UInt64, challenge: [UInt8], proof: [UInt8]) {
        self.cluster = cluster
        self.node = node
        self.process = process
        self.challenge = challenge
        self.proof = proof
    }

    static var unpackC: UnpackFunction<Kv__IntroduceRequest> { kv__introduce_request__unpack }

    init(_ message: Kv__IntroduceRequest) {
        self.init(
            cluster: String(cString: message.cluster),
            node: String(cString: message.node),
            process: message.process,
            challenge: Array(message.challenge.view),
            proof: Array(message.proof.view)
        )
    }

    func message(in builder: MessageBuilder) -> UnsafeMutablePointer<Kv__IntroduceRequest> {
        let message = builder.make(kv__introduce_request__init)
        message.pointee.cluster = builder.text(cluster)
        message.pointee.node = builder.text(node)
        message.pointee.process = process
        message.pointee.challenge = builder.bytes(challenge)
        message.pointee.proof = builder.bytes(proof)
        return message
    }
}

package struct IntroduceResponse: ConvertedMessage, Hashable {
    package var proof: [UInt8]

    package init(proof: [UInt8]) { self.proof = proof }

    static var unpackC: UnpackFunction<Kv__IntroduceResponse> { kv__introduce_response__unpack }
    init(_ message: Kv__IntroduceResponse) { self.init(proof: Array(message.proof.view)) }
    func message(in builder: MessageBuilder) -> UnsafeMutablePointer<Kv__IntroduceResponse> {
        let message = builder.make(kv__introduce_response__init)
        message.pointee.proof = builder.bytes(proof)
        return message
    }
}
