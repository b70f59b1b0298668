import KVCore
import KVLog
import KVRegistry
import KVSharding
import KVStorage
import KVWire
import Synchronization

@testable import KVService

/// One node behind one connection, in memory: frames in, frames out. It is n1 of a map in which n2, which is not there,
/// owns what `owned` leaves.
final class Server {
    let node: Node
    let handler: NodeHandler
    let limits: Limits
    var now: UInt64 = 1_000_000
    private let output = OutputBuffer()
    /// Of the last answer to a request that was not short.
    private(set) var steps = 0
    private var connection: ServerConnection
    /// Requests that are to be answered later.
    var owedCount: Int { connection.owedCount }

    let world = World()

    init(
        shardCount: Int = 4,
        owned: Set<Int>? = nil,
        limits: Limits = Limits(maxKeyBytes: 100, maxValueBytes: 1 << 20),
        memoryLimitBytes: Int = 0,
        durableLog: RecordLog? = nil
    ) {
        self.limits = limits
        node = Node(
            name: "n1",
            process: 42,
            cluster: ClusterIdentity(name: "test", shardCount: shardCount, secret: "secret"),
            limits: limits,
            pool: MemoryPool(limitBytes: memoryLimitBytes, hashSeed: 7),
            serverVersion: "test",
            log: durableLog,
            isDurableByDefault: durableLog != nil,
            surroundings: world
        )
        handler = node.makeHandler(answers: world)
        connection = ServerConnection(limits: limits, number: 1)
        let map = Self.map(shardCount, owned: owned ?? Set(1...shardCount))
        let registration = NodeRegistration(address: NodeAddress(host: "127.0.0.1", port: 9001), process: 42)
        world.publish(map)
        world.write([RegistryChange(key: "node/n1", expected: 0, value: registration.json)])
        node.registryChanged(world.entries)
        let hello = exchange(Preface.bytes)
        precondition(hello.count == 1, "a server says HELLO")
    }

    /// - Parameter isDropped: no node has the shards that n1 does not own.
    static func map(_ shardCount: Int, owned: Set<Int>, isDropped: Bool = false) -> ShardMap {
        let nodes = [
            "n1": NodeAddress(host: "127.0.0.1", port: 9001), "n2": NodeAddress(host: "127.0.0.1", port: 9002),
        ]
        let members = Dictionary(
            uniqueKeysWithValues: (1...shardCount).map { ($0, owned.contains($0) ? ["n1"] : isDropped ? [] : ["n2"]) }
        )
        return try! ShardMap(numShards: shardCount, nodes: nodes, members: members)
    }

    /// A key of a shard.
    func key(shard: Int = 1, _ name: String = "key") -> [UInt8] {
        for number in 0... {
            let key = Array("\(name) \(number)".utf8)
            if Int(key.withUnsafeBytes { RoutingHash.fnv1($0) } % UInt32(node.shardCount)) + 1 == shard { return key }
        }
        preconditionFailure("every shard has keys")
    }

    /// The answer to one request.
    func call<Request: RequestMessage>(_ request: Request) throws(RPCError) -> Request.Response {
        let frames = exchange(Self.frame(Request.method, 1, request.encoded()))
        precondition(frames.count == 1, "one request, one response")
        return try Self.decode(frames[0])
    }

    static func decode<Response: Message>(_ frame: (header: FrameHeader, payload: [UInt8])) throws(RPCError) -> Response
    {
        if frame.header.code & 0xFF != 0 {
            throw frame.payload.withUnsafeBytes { RPCError(header: frame.header, payload: $0) }
        }
        return try Response(decoding: frame.payload)
    }

    static func frame(_ method: Method, _ requestID: UInt32, _ payload: [UInt8]) -> [UInt8] {
        var bytes = [UInt8](repeating: 0, count: FrameHeader.byteCount)
        let header = FrameHeader(
            type: .request,
            code: method.rawValue,
            requestID: requestID,
            payloadLength: payload.count
        )
        bytes.withUnsafeMutableBytes { header.write(to: $0.baseAddress!) }
        return bytes + payload
    }

    /// Sends requests as if each came alone on a connection of its own, and returns the frames that come back on each.
    func exchangeEach(_ requests: [[UInt8]]) -> [[(header: FrameHeader, payload: [UInt8])]] {
        let lengths = requests.map(\.count)
        return requests.flatMap(\.self).withUnsafeBytes { bytes in
            var rest = bytes[...]
            let frames = lengths.compactMap { length in
                defer { rest = rest.dropFirst(length) }
                return connection.loneRequest(UnsafeRawBufferPointer(rebasing: rest.prefix(length)))
            }
            precondition(frames.count == requests.count, "they are requests")
            var answers: [[(header: FrameHeader, payload: [UInt8])]] = []
            output.clear()
            frames.withUnsafeBufferPointer {
                handler.handleEach($0, now: now, output: output) { index, _ in
                    precondition(index == answers.count, "in order, each once")
                    answers.append(Self.frames(output.bytes))
                    output.clear()
                }
            }
            precondition(answers.count == requests.count, "all are answered")
            return answers
        }
    }

    /// Sends bytes and returns the frames that come back.
    func exchange(_ bytes: [UInt8], outputLimit: Int = 1 << 20) -> [(header: FrameHeader, payload: [UInt8])] {
        var rest = bytes[...]
        var frames: [(header: FrameHeader, payload: [UInt8])] = []
        while !rest.isEmpty {
            output.clear()
            let progress = rest.withUnsafeBytes {
                connection.receive($0, handler: handler, now: now, outputLimit: outputLimit, output: output)
            }
            precondition(progress.consumed > 0 || progress.awaitsTurn, "whole frames are consumed")
            rest = rest.dropFirst(progress.consumed)
            frames += Self.frames(output.bytes)
            if progress.awaitsTurn { frames += takeTurn(&rest) }
        }
        let answers = world.takeAnswers()
        connection.owedCount -= answers.reduce(0) { $0 + $1.count }
        precondition(connection.owedCount >= 0, "what is answered later is counted")
        for answer in answers { frames += answer.frames.withUnsafeBytes(Self.frames) }
        return frames
    }

    /// The answer to the request that `rest` begins with, one that is not short.
    private func takeTurn(_ rest: inout ArraySlice<UInt8>) -> [(header: FrameHeader, payload: [UInt8])] {
        output.clear()
        let begun = rest.withUnsafeBytes { connection.begin($0, handler: handler, now: now, output: output) }
        rest = rest.dropFirst(begun.consumed)
        steps = 1
        while let answer = begun.rest, !answer.step(now: now, output: output) { steps += 1 }
        return Self.frames(output.bytes)
    }

    private static func frames(_ bytes: UnsafeRawBufferPointer) -> [(header: FrameHeader, payload: [UInt8])] {
        var rest = bytes[...]
        var frames: [(header: FrameHeader, payload: [UInt8])] = []
        while case .frame(let header, let payload) = FrameParser.next(
            UnsafeRawBufferPointer(rebasing: rest),
            maxPayloadBytes: 1 << 30
        ) {
            frames.append((header, Array(payload)))
            rest = rest.dropFirst(FrameHeader.byteCount + payload.count)
        }
        return frames
    }
}

/// A world with a registry, a clock that stands, and no other node.
final class World: Surroundings, LateAnswers {
    private let registry = Mutex(RegistryTable())
    private let timers = Mutex<[@Sendable () -> Void]>([])
    private let answers = Mutex<[LateAnswer]>([])

    typealias Question = @Sendable (Result<ResolveResponse, RPCError>) -> Void
    /// What the node has asked a primary, for a test to answer.
    let questions = Mutex<[Question]>([])
    let lastRequest = Mutex<ResolveRequest?>(nil)
    /// The nodes to which it has forwarded a Set; none answers.
    let forwardedTo = Mutex<[String]>([])
    let lastTimeout = Atomic<UInt32>(0)

    /// By how much a test has advanced the steady clock.
    let elapsed = Atomic<UInt64>(0)

    var now: UInt64 { 1_000_000 + elapsed.load(ordering: .relaxed) }
    let wall: UInt64 = 1_000_000

    var entries: [RegistryEntry] { registry.withLock { $0.entries(since: 0) } }

    func write(_ changes: [RegistryChange]) { registry.withLock { _ = $0.replace(changes) } }

    func publish(_ map: ShardMap) {
        let current = entries.first { $0.key == "map" }?.revision ?? 0
        write([RegistryChange(key: "map", expected: current, value: Array(map.json().utf8))])
    }

    func after(milliseconds: UInt64, _ body: @escaping @Sendable () -> Void) { timers.withLock { $0.append(body) } }

    /// What was planned since the last call.
    func takeTimers() -> [@Sendable () -> Void] { timers.withLock { exchange(&$0, with: []) } }

    func send<Request: RequestMessage>(
        _ request: Request,
        to node: String,
        timeoutMilliseconds: UInt32,
        _ completion: @escaping @Sendable (Result<Request.Response, RPCError>) -> Void
    ) {
        if let completion = completion as? Question {
            lastRequest.withLock { $0 = request as? ResolveRequest }
            lastTimeout.store(timeoutMilliseconds, ordering: .relaxed)
            return questions.withLock { $0.append(completion) }
        }
        if request is SetRequest { return forwardedTo.withLock { $0.append(node) } }
        completion(.failure(RPCError(.unavailable, "refused", reason: .refused)))
    }

    func replace(
        _ changes: [RegistryChange],
        _ completion: @escaping @Sendable (Result<[RegistryOutcome], RegistryError>) -> Void
    ) {
        completion(.success(registry.withLock { $0.replace(changes) }))
    }

    func readRegistry(_ completion: @escaping @Sendable ([RegistryEntry]) -> Void) { completion(entries) }

    func findEnded(_ processes: [UInt64], _ completion: @escaping @Sendable (Set<UInt64>) -> Void) { completion([]) }

    func send(_ answer: LateAnswer) { answers.withLock { $0.append(answer) } }

    /// What was answered later.
    func takeAnswers() -> [LateAnswer] {
        answers.withLock { answers in
            defer { answers = [] }
            return answers
        }
    }
}
