import KVClient
import KVCore
import KVWire
import NIOCore
import NIOPosix
import Synchronization

/// A node that keeps what it is told in a dictionary, on a port of its own: the wire as a client meets it, without the
/// server.
final class TestNode: Sendable {
    struct Record: Sendable {
        var version = Version.none
        /// The value, or nil for a tombstone.
        var value: [UInt8]?
        var ttlMilliseconds: Int64
    }

    let name: String
    private let channel: any Channel
    private let records: Records

    var port: Int { channel.localAddress!.port! }
    var requestCount: Int { records.state.withLock { $0.requestCount } }

    /// How many requests a client has left.
    var cancelCount: Int { records.state.withLock { $0.cancelCount } }

    /// From now on requests arrive, and are not answered.
    func hang() { records.state.withLock { $0.hangs = true } }

    func record(_ key: String) -> Record? { records.contents.records.withLock { $0[Array(key.utf8)] } }

    /// - Parameters:
    ///   - other: a replica of the same records.
    ///   - hello: the name and the cluster that it says it is of.
    static func start(
        _ name: String,
        with other: TestNode? = nil,
        hello: (name: String, cluster: String)? = nil
    ) async throws -> TestNode {
        let records = Records(other?.records.contents ?? Contents())
        let hello = hello ?? (name, "test")
        let channel = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .childChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.addHandler(Handler(hello, records: records))
                }
            }
            .bind(host: "127.0.0.1", port: 0)
            .get()
        return TestNode(name: name, channel: channel, records: records)
    }

    private init(name: String, channel: any Channel, records: Records) {
        self.name = name
        self.channel = channel
        self.records = records
    }

    /// Takes no more connections; those that are open stay.
    func stop() async throws { try await channel.close() }

    /// What replicas have in common.
    fileprivate final class Contents: Sendable {
        let records = Mutex<[[UInt8]: Record]>([:])

        func merge(_ record: Record, _ request: some MutationRequest) -> MutationResponse {
            records.withLock { records in
                let present = records[request.key]
                let condition = (request as? SetRequest)?.condition ?? (request as? DeleteRequest)?.condition
                if condition?.holds(value: present?.value, version: present?.version ?? .none) == false {
                    return MutationResponse(isConditionFailed: true, version: present?.version ?? .none)
                }
                var record = record
                record.version.rawValue = (present?.version.rawValue ?? 0) + 1
                records[request.key] = record
                return MutationResponse(version: (request as? SetRequest)?.withVersion == true ? record.version : .none)
            }
        }
    }

    fileprivate final class Records: Sendable {
        struct State {
            var requestCount = 0
            var cancelCount = 0
            var hangs = false
        }

        let contents: Contents
        let state = Mutex(State())

        init(_ contents: Contents) { self.contents = contents }
    }

    private final class Handler: ChannelInboundHandler {
        typealias InboundIn = ByteBuffer
        typealias OutboundOut = ByteBuffer

        private let hello: (name: String, cluster: String)
        private let records: Records
        private var input: [UInt8] = []
        private var hasPreface = false

        init(_ hello: (name: String, cluster: String), records: Records) {
            self.hello = hello
            self.records = records
        }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            input += Array(unwrapInboundIn(data).readableBytesView)
            if !hasPreface, input.count >= Preface.bytes.count {
                input.removeFirst(Preface.bytes.count)
                hasPreface = true
                let hello = Hello(
                    serverTimeMilliseconds: 1,
                    limits: Limits(),
                    node: hello.name,
                    serverVersion: "test",
                    mapEpoch: 1,
                    cluster: hello.cluster
                )
                send(.hello, id: 0, hello.encoded(), context)
            }
            while let (header, payload) = nextFrame() {
                if header.type == FrameType.cancel.rawValue { records.state.withLock { $0.cancelCount += 1 } }
                guard header.type == FrameType.request.rawValue else { continue }
                let response = answer(header, payload)
                if records.state.withLock({ $0.hangs }) { continue }
                send(.response, id: header.requestID, response, context)
            }
        }

        private func answer(_ header: FrameHeader, _ payload: [UInt8]) -> [UInt8] {
            records.state.withLock { $0.requestCount += 1 }
            switch Method(rawValue: header.code) {
            case .get:
                let request = try! GetRequest(decoding: payload)
                let record = records.contents.records.withLock { $0[request.key] }
                return GetResponse(
                    value: record?.value ?? [],
                    wasFound: record?.value != nil,
                    ttlMillisecondsRemaining: record?.ttlMilliseconds ?? 0,
                    version: record?.version ?? .none
                ).encoded()
            case .set:
                let request = try! SetRequest(decoding: payload)
                let record = Record(value: request.value, ttlMilliseconds: request.ttlMilliseconds)
                return records.contents.merge(record, request).encoded()
            case .delete:
                let request = try! DeleteRequest(decoding: payload)
                let record = Record(ttlMilliseconds: 0)
                return records.contents.merge(record, request).encoded()
            default: return View(shard: 1, number: 0, members: []).encoded()
            }
        }

        private func send(_ type: FrameType, id: UInt32, _ payload: [UInt8], _ context: ChannelHandlerContext) {
            var header = [UInt8](repeating: 0, count: FrameHeader.byteCount)
            header.withUnsafeMutableBytes { bytes in
                FrameHeader(type: type, requestID: id, payloadLength: payload.count).write(to: bytes.baseAddress!)
            }
            context.writeAndFlush(wrapOutboundOut(ByteBuffer(bytes: header + payload)), promise: nil)
        }

        private func nextFrame() -> (FrameHeader, [UInt8])? {
            let found = input.withUnsafeBytes { bytes -> (FrameHeader, [UInt8])? in
                guard case .frame(let header, let payload) = FrameParser.next(bytes, maxPayloadBytes: 1 << 24) else {
                    return nil
                }
                return (header, Array(payload))
            }
            if let found { input.removeFirst(FrameHeader.byteCount + found.1.count) }
            return found
        }
    }
}
