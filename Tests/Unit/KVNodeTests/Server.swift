import KVCore
import KVDiskLog
import KVMembership
import KVMetadata
import KVRedisCommands
import KVRegistry
import KVServerProtocol
import KVShardMap
import KVStorage
import KVWire
import Synchronization

@testable import KVNode
@testable import KVReplica

/// One node behind one connection, in memory: frames in, frames out. By default it is n1 of a map in which n2, which is
/// not there, owns what `owned` leaves.
final class Server {
    typealias Frame = (header: FrameHeader, payload: [UInt8])

    let node: Node
    let handler: NodeHandler
    let limits: Limits
    var now: MonotonicTime {
        get { world.now }
        set { world.clock.store(newValue, ordering: .relaxed) }
    }
    private let output = OutputBuffer()
    /// Of the last answer to a request that was not short.
    private(set) var steps = 0
    private var connection: ServerConnection
    private var lastRequestID: UInt32 = 0
    /// The answers to what `submit` has sent.
    private var answers: [UInt32: Frame] = [:]

    let world = World()

    /// - Parameter name: of a node that reads no registry, so that the test gives it its views.
    init(
        name: String? = nil,
        shardCount: Int = 4,
        owned: Set<Int>? = nil,
        limits: Limits = Limits(maxKeyBytes: 100, maxValueBytes: 1 << 20),
        memoryLimitBytes: Int = 0,
        durableLog: WriteAheadLog? = nil,
        ablations: Ablations = [],
        rules: AccessRules? = nil,
        secret: String = "secret",
        scripts: RedisSupport.ScriptRunnerFactory? = nil
    ) {
        self.limits = limits
        node = Node(
            name: name ?? "n1",
            process: name.map { UInt64($0.utf8.last!) } ?? 42,
            cluster: ClusterIdentity(name: "test", shardCount: shardCount, secret: secret),
            settings: ClusterSettings(durability: durableLog == nil ? .memory : .durable, limits: limits),
            pool: MemoryPool(limitBytes: memoryLimitBytes, hashSeed: 7),
            serverVersion: "test",
            ablations: ablations,
            log: durableLog,
            environment: world
        )
        node.redis.configure(shape: .standard, makeScriptRunner: scripts)
        handler = node.makeHandler(sink: world, rules: rules)
        connection = ServerConnection(limit: node.settings.requestLimit, number: 1)
        handler.accepted(connection: 1, from: "")
        let hello = exchange(Preface.bytes)
        precondition(hello.count == 1, "a server says HELLO")
        if name != nil { return }
        let map = Self.map(shardCount, owned: owned ?? Set(1...shardCount))
        let registration = NodeRegistration(
            address: NodeAddress(host: "127.0.0.1", port: 9001),
            process: 42,
            disk: node.log?.label.id
        )
        world.publish(map)
        world.write([RegistryChange(key: "node/n1", expected: 0, value: registration.json)])
        node.registryChanged(world.entries)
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

    /// Changes the settings in this node's registry, and lets the node read them.
    func change(_ change: SettingsChange) {
        let revision = world.entries.first { $0.key == ClusterSettings.key }?.revision ?? 0
        let value = node.settings.value.applying(change).json
        world.write([RegistryChange(key: ClusterSettings.key, expected: revision, value: value)])
        node.settings.take(world.entries)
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

    /// Sends a request whose answer may come late.
    func submit<Request: RequestMessage>(_ request: Request) -> Pending<Request.Response> {
        Pending(server: self, requestID: submit(Request.method, request.encoded()))
    }

    /// Sends a request with a timeout, whose bytes reached the machine `age` milliseconds ago.
    func submit<Request: RequestMessage>(_ request: Request, timeout: UInt32, age: UInt64 = 0) -> Pending<
        Request.Response
    > {
        connection.arrivedAt = StopwatchTime(nanoseconds: (now.milliseconds - age) * 1_000_000)
        defer { connection.arrivedAt = ClientCall.undated }
        lastRequestID += 1
        run(Self.frame(Request.method, lastRequestID, request.encoded(), timeout: timeout))
        return Pending(server: self, requestID: lastRequestID)
    }

    func submit(_ method: Method, _ payload: [UInt8]) -> UInt32 {
        lastRequestID += 1
        run(Self.frame(method, lastRequestID, payload))
        return lastRequestID
    }

    /// Asks for a page as the gRPC port does.
    func route(_ request: GetShardContentsRequest) -> Pending<GetShardContentsResponse> {
        lastRequestID += 1
        let lateCount = handler.lateCount
        output.clear()
        request.encoded().withUnsafeBytes { payload in
            var frame = RequestFrame(
                method: .getShardContents,
                requestID: lastRequestID,
                timeoutMilliseconds: 0,
                payload: payload
            )
            frame.isRouted = true
            let rest = handler.begin(frame, now: now, output: output)
            while rest?.step(now: now, output: output) == false {}
        }
        connection.owedCount += handler.lateCount - lateCount
        answers[lastRequestID] = Self.frames(output.bytes).first
        return Pending(server: self, requestID: lastRequestID)
    }

    /// Returns a request's answer, or nil if it has not arrived yet.
    func answer(to requestID: UInt32) -> Frame? {
        run()
        return answers[requestID]
    }

    /// Runs passes of the event loop until it would sleep.
    func run(_ input: [UInt8] = []) {
        for frame in exchange(input) {
            precondition(answers.updateValue(frame, forKey: frame.header.requestID) == nil, "one request, one response")
        }
    }

    /// Calls `maintain` as often as it wants, and ticks; returns how often that was.
    @discardableResult
    func maintain(milliseconds: UInt64) -> Int {
        let end = now + milliseconds
        var calls = 0
        while now < end {
            now += UInt64(max(1, handler.maintain(now: now)))
            node.runHousekeeping()
            calls += 1
        }
        return calls
    }

    static func decode<Response: Message>(_ frame: Frame) throws(RPCError) -> Response {
        if frame.header.code & 0xFF != 0 {
            throw frame.payload.withUnsafeBytes { RPCError(header: frame.header, payload: $0) }
        }
        return try Response(decoding: frame.payload)
    }

    static func frame(_ method: Method, _ requestID: UInt32, _ payload: [UInt8], flags: UInt8 = 0, timeout: UInt32 = 0)
        -> [UInt8]
    {
        var bytes = [UInt8](repeating: 0, count: FrameHeader.byteCount)
        let header = FrameHeader(
            type: .request,
            flags: flags,
            code: method.rawValue,
            requestID: requestID,
            auxiliary: timeout,
            payloadLength: payload.count
        )
        bytes.withUnsafeMutableBytes { header.write(to: $0.baseAddress!) }
        return bytes + payload
    }

    /// Sends requests as if each came alone on a connection of its own, and returns the frames that come back on each.
    func exchangeEach(_ requests: [[UInt8]]) -> [[Frame]] {
        let lengths = requests.map(\.count)
        return requests.flatMap(\.self).withUnsafeBytes { bytes in
            var rest = bytes[...]
            let frames = lengths.compactMap { length in
                defer { rest = rest.dropFirst(length) }
                return connection.loneRequest(UnsafeRawBufferPointer(rebasing: rest.prefix(length)))
            }
            precondition(frames.count == requests.count, "they are requests")
            var answers: [[Frame]] = []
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
    func exchange(_ bytes: [UInt8], outputLimit: Int = 1 << 20) -> [Frame] {
        var rest = bytes[...]
        var frames: [Frame] = []
        while !rest.isEmpty {
            output.clear()
            connection.lateBytes = 0
            let progress = rest.withUnsafeBytes {
                connection.receive($0, handler: handler, now: now, outputLimit: outputLimit, output: output)
            }
            precondition(progress.consumed > 0 || progress.awaitsTurn, "whole frames are consumed")
            rest = rest.dropFirst(progress.consumed)
            frames += Self.frames(output.bytes)
            if progress.awaitsTurn { frames += takeTurn(&rest) }
        }
        while handler.endPass(now: now) == 0 || world.isWoken.exchange(false, ordering: .relaxed) {}
        let answers = world.takeAnswers()
        connection.owedCount -= answers.count
        precondition(connection.owedCount >= 0, "what is answered later is counted")
        for answer in answers { frames += answer.frames.withUnsafeBytes(Self.frames) }
        return frames
    }

    /// The answer to the request that `rest` begins with, one that is not short.
    private func takeTurn(_ rest: inout ArraySlice<UInt8>) -> [Frame] {
        output.clear()
        let lateCount = handler.lateCount
        let begun = rest.withUnsafeBytes { connection.begin($0, handler: handler, now: now, output: output) }
        rest = rest.dropFirst(begun.consumed)
        steps = 1
        while let answer = begun.rest, !answer.step(now: now, output: output) { steps += 1 }
        connection.owedCount += handler.lateCount - lateCount
        return Self.frames(output.bytes)
    }

    private static func frames(_ bytes: UnsafeRawBufferPointer) -> [Frame] {
        var rest = bytes[...]
        var frames: [Frame] = []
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

/// An answer that may not have come yet.
struct Pending<Response: Message> {
    let server: Server
    let requestID: UInt32

    var isWaiting: Bool { server.answer(to: requestID) == nil }
    var response: Response? { try? result?.get() }
    var error: RPCError? { if case .failure(let error) = result { error } else { nil } }

    private var result: Result<Response, RPCError>? {
        server.answer(to: requestID).map { frame in Result { () throws(RPCError) in try Server.decode(frame) } }
    }
}

/// A world with a registry. The test moves its clock, and answers what the node asks of other nodes.
final class World: NodeEnvironment, DeferredResponseSink {
    private let registry = Mutex(RegistryTable())
    private let timers = Mutex<[@Sendable () -> Void]>([])
    private let answers = Mutex<[DeferredResponse]>([])

    /// A request to another node.
    struct Sent: Sendable {
        let node: String
        let method: Method
        let payload: [UInt8]
        let complete: @Sendable (Result<Server.Frame, RPCError>) -> Void

        func answer(_ response: some Message) {
            let header = FrameHeader(type: .response, code: 0, requestID: 0, payloadLength: 0)
            complete(.success((header, response.encoded())))
        }
    }

    private let sent = Mutex<[Sent]>([])
    let isWoken = Atomic(false)
    let clock = Atomic(MonotonicTime(milliseconds: 1_000_000))

    var now: MonotonicTime { clock.load(ordering: .relaxed) }
    var wall: WallTime { WallTime(milliseconds: now.milliseconds) }

    /// What the node has sent since the last call, to some nodes or to all.
    func takeSent(to nodes: [String]? = nil) -> [Sent] {
        sent.withLock { sent in
            let isTaken = { (request: Sent) in nodes?.contains(request.node) ?? true }
            defer { sent.removeAll(where: isTaken) }
            return sent.filter(isTaken)
        }
    }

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
        if request is HeartbeatRequest { return completion(.failure(.refused)) }
        let request = Sent(node: node, method: Request.method, payload: request.encoded()) { result in
            completion(Result { () throws(RPCError) in try Server.decode(result.get()) })
        }
        sent.withLock { $0.append(request) }
    }

    func send(
        _ request: EncodedRequest,
        to node: String,
        timeoutMilliseconds: UInt32,
        _ completion: @escaping EncodedRequest.Completion
    ) {
        let request = Sent(node: node, method: request.method, payload: request.payload) { result in
            switch result {
            case .failure(let error): completion(.failure(error))
            case .success((let header, let payload)):
                payload.withUnsafeBytes {
                    completion(header.code == 0 ? .success($0) : .failure(RPCError(header: header, payload: $0)))
                }
            }
        }
        sent.withLock { $0.append(request) }
    }

    func replace(
        _ changes: [RegistryChange],
        _ completion: @escaping @Sendable (Result<[RegistryOutcome], RegistryError>) -> Void
    ) {
        completion(.success(registry.withLock { $0.replace(changes) }))
    }

    func readRegistry(_ completion: @escaping @Sendable ([RegistryEntry]) -> Void) { completion(entries) }

    func findEnded(_ processes: [UInt64], _ completion: @escaping @Sendable (Set<UInt64>) -> Void) { completion([]) }

    func send(_ answer: DeferredResponse) { answers.withLock { $0.append(answer) } }

    func wake() { isWoken.store(true, ordering: .relaxed) }

    /// What was answered later.
    func takeAnswers() -> [DeferredResponse] {
        answers.withLock { answers in
            defer { answers = [] }
            return answers
        }
    }
}

extension RPCError {
    /// The request has not left.
    static let refused = RPCError(.unavailable, "refused", reason: .refused)
    /// The request may have arrived.
    static let connectionLost = RPCError(.unavailable, "the connection has ended", reason: .indeterminate)
}

extension RequestFrame {
    /// A request of the native port that has no age.
    init(
        method: Method,
        requestID: UInt32,
        timeoutMilliseconds: UInt32,
        payload: UnsafeRawBufferPointer,
        connection: UInt64 = 0
    ) {
        let call = ClientCall(
            port: .native,
            command: method.rawValue,
            connection: connection,
            timeoutMilliseconds: timeoutMilliseconds
        )
        self.init(method: method, requestID: requestID, payload: payload, call: call, isRouted: false)
    }
}
