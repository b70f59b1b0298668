internal import KVMetadata
internal import KVShardMap
internal import KVWire

/// A connection on which any request can be sent. It reads while it writes, as a client has to.
final class FuzzConnection {
    private let socket: FuzzSocket
    private var reader = AnswerReader()

    /// - Parameter token: with one, the connection uses TLS.
    init(_ port: Int, token: AccessToken? = nil) throws {
        socket = try FuzzSocket(port, tls: token == nil ? nil : .init())
        socket.write(Preface.bytes)
        guard let token else { return }
        let answer = try call(.authenticate, AuthenticateRequest(token: token.text).encoded())
        guard answer.status == .ok else { throw FuzzError("the server at port \(port) refused a right token") }
    }

    /// Proves to belong to the cluster, so that the server answers what only servers may ask.
    func introduce(as node: String, of cluster: ClusterIdentity) -> Bool {
        while reader.hello == nil {
            guard socket.wait(), advance() != nil else { return false }
        }
        let claim = ClusterSecret.Claim(
            cluster: cluster.name,
            node: node,
            process: 1,
            server: reader.hello?.node ?? "",
            serverChallenge: reader.hello?.challenge ?? [],
            clientChallenge: []
        )
        let request = IntroduceRequest(
            cluster: cluster.name,
            node: node,
            process: 1,
            challenge: [],
            proof: ClusterSecret(cluster.secret).proof(of: claim, by: .client)
        )
        return exchange([Self.frame(.introduce, 1, request.encoded())])?.first?.status == .ok
    }

    static func frame(
        _ method: Method,
        _ requestID: UInt32,
        _ payload: [UInt8],
        type: FrameType = .request,
        isRouted: Bool = false
    ) -> [UInt8] {
        let header = FrameHeader(
            type: type,
            flags: isRouted ? FrameFlags.routed : 0,
            code: method.rawValue,
            requestID: requestID,
            payloadLength: payload.count
        )
        var bytes = [UInt8](repeating: 0, count: FrameHeader.byteCount)
        bytes.withUnsafeMutableBytes { header.write(to: $0.baseAddress!) }
        return bytes + payload
    }

    /// Sends requests and returns their answers, fewer where some do not come in time, or nil if the server ended the
    /// connection.
    func exchange(_ frames: [[UInt8]]) -> [AnswerReader.Answer]? {
        socket.write(frames.flatMap(\.self))
        var answers: [AnswerReader.Answer] = []
        while answers.count < frames.count, socket.wait() {
            guard let more = advance() else { return nil }
            answers += more
        }
        return answers
    }

    /// Sends one request, and returns its answer.
    /// - Throws: `FuzzError` with the server's reason, if the connection ends or no answer comes.
    func call(_ method: Method, _ payload: [UInt8]) throws -> AnswerReader.Answer {
        guard let answers = exchange([Self.frame(method, 1, payload)]) else {
            throw FuzzError("the server closed the connection: \(reader.goAway?.message ?? "no reason")")
        }
        guard let answer = answers.first else { throw FuzzError("no answer came") }
        return answer
    }

    private func advance() -> [AnswerReader.Answer]? {
        guard socket.flush(), let arrived = socket.receive() else { return nil }
        return reader.read(arrived)
    }
}

/// Finds the answers in what a server sends.
struct AnswerReader {
    struct Answer {
        var requestID: UInt32
        var status: StatusCode?
        var payload: [UInt8]
        var error: RPCError?
    }

    private(set) var hello: Hello?
    /// Why the server is closing the connection.
    private(set) var goAway: RPCError?
    private var input: [UInt8] = []

    mutating func read(_ arrived: [UInt8]) -> [Answer] {
        input += arrived
        var answers: [Answer] = []
        var taken = 0
        input.withUnsafeBytes { bytes in
            while case .frame(let header, let payload) = FrameParser.next(
                UnsafeRawBufferPointer(rebasing: bytes[taken...]),
                maxPayloadBytes: .max
            ) {
                if header.type == FrameType.response.rawValue {
                    let status = StatusCode(rawValue: UInt8(truncatingIfNeeded: header.code))
                    let error = status == .ok ? nil : RPCError(header: header, payload: payload)
                    answers.append(
                        Answer(requestID: header.requestID, status: status, payload: Array(payload), error: error)
                    )
                }
                if header.type == FrameType.hello.rawValue { hello = try? Hello(decoding: payload) }
                if header.type == FrameType.goAway.rawValue { goAway = RPCError(header: header, payload: payload) }
                taken += FrameHeader.byteCount + payload.count
            }
        }
        input.removeFirst(taken)
        return answers
    }
}
