internal import KVHistory
internal import KVSharding
internal import KVWire

/// A connection to the Redis port of one process, over the simulated network. Like TCP it keeps the order of its
/// bytes, so a lost packet holds up all later ones, until the client gives up.
final class RedisConnection: PortPeer {
    /// One direction of the connection.
    private final class Stream {
        let packet: Network.Packet
        var sentCount = 0
        var deliveredCount = 0
        var arrived: [Int: () -> Void] = [:]

        init(_ link: Link, isAnswer: Bool) { packet = .init(link: link, request: RunRequest(), isAnswer: isAnswer) }
    }

    private struct Exchange {
        let count: Int
        let done: ([RedisReply]) -> Void
    }

    /// The read timeout that docs/redis.md recommends.
    private static let timeoutMilliseconds: UInt64 = 5000

    /// Gets the channel and the text of each message, if the client is a subscriber.
    var onMessage: ((_ channel: String, _ message: String) -> Void)?
    private(set) var isOpen: Bool

    private unowned let clients: RedisClients
    private let number: UInt64
    private let outbound: Stream
    private let inbound: Stream
    /// The process's number. The connection must not keep a process that has ended in memory.
    private var process: UInt64 = 0
    private var loop = 0
    private var registration = 0
    private var input: ArraySlice<UInt8> = []
    /// The commands that precede the caller's first ones.
    private var handshake: [[String]]
    private var pending: Exchange?
    private var exchangeCount = 0
    private var replies: [RedisReply] = []
    /// When the node took each request of the port, and the entry that it appended for it.
    private var requests: [UInt32: (takenAt: UInt64, entry: Checkers.AppendedCall?)] = [:]

    private var cluster: SimulatedCluster { clients.cluster }

    init(_ clients: RedisClients, number: UInt64, to node: String, handshake: [[String]]) {
        self.clients = clients
        self.number = number
        self.handshake = handshake
        outbound = Stream(Link("caller", node), isAnswer: false)
        inbound = Stream(Link(node, "caller"), isAnswer: true)
        isOpen = false
        guard let server = cluster.process(of: node, reachedFrom: "caller"),
            !cluster.network.refused.contains(outbound.packet.link)
        else { return }
        isOpen = true
        process = server.number
        loop = clients.random.number(0...server.loops.count - 1)
        registration = server.begin { self.serverCloses() }
        toServer { [self] in $0.loops[loop].accept(self, as: number, at: $0.redisPort) }
    }

    // MARK: The client's end

    /// Sends commands as one pipeline, in random pieces. `done` gets one reply for each.
    /// - Parameter waitMilliseconds: for how long the commands may block.
    func send(_ commands: [[String]], waitMilliseconds: UInt64 = 0, _ done: @escaping ([RedisReply]) -> Void) {
        clients.openCalls += 1
        cluster.log("caller sends \(commands.map { $0.joined(separator: " ") }) to \(outbound.packet.link.to)")
        func end(after milliseconds: UInt64, with replies: [RedisReply]) {
            cluster.after(milliseconds) { [clients] in
                clients.openCalls -= 1
                done(replies)
            }
        }
        guard isOpen else { return end(after: 20, with: commands.map { _ in .unsent }) }
        precondition(pending == nil, "a connection has one caller")
        let handshake = exchange(&handshake, with: [])
        let finish = cluster.steps.bind { [self] (replies: [RedisReply]) in
            cluster.log("\(outbound.packet.link.to) replies to \(handshake + commands) with \(replies)")
            for case .error(let text) in replies.prefix(handshake.count) { clients.fail("a handshake fails: \(text)") }
            end(after: 0, with: Array(replies.dropFirst(handshake.count)))
        }
        pending = Exchange(count: handshake.count + commands.count, done: finish)
        var bytes = (handshake + commands).flatMap { encode($0).utf8 }[...]
        while !bytes.isEmpty {
            let piece = Array(bytes.prefix(clients.random.chance(0.4) ? clients.random.number(1...bytes.count) : .max))
            bytes = bytes.dropFirst(piece.count)
            toServer { [self] in $0.loops[loop].receive(piece, on: number) }
        }
        exchangeCount += 1
        cluster.after(Self.timeoutMilliseconds + waitMilliseconds) { [self, count = exchangeCount] in
            if count == exchangeCount, pending != nil { close() }
        }
    }

    func close() {
        guard exchange(&isOpen, with: false) else { return }
        onMessage = nil
        func end(at server: SimulatedProcess) {
            server.end(registration)
            server.loops[loop].close(number)
        }
        toServer(end)
        // TCP's keepalive ends a connection whose last packets were lost.
        cluster.after(Self.timeoutMilliseconds) { [self] in withServer(end) }
        guard let pending = pending.take() else { return }
        pending.done(replies + repeatElement(.lost, count: pending.count - replies.count))
    }

    /// Most commands are RESP arrays, and some are lines as a person types them.
    private func encode(_ words: [String]) -> String {
        guard clients.random.chance(0.05) else {
            return "*\(words.count)\r\n" + words.map { "$\($0.utf8.count)\r\n\($0)\r\n" }.joined()
        }
        let quoted = words.dropFirst().map { word in
            guard let first = word.utf8.first, clients.random.chance(0.3) else { return " '\(word)'" }
            return " \"\\x\(String(first, radix: 16))\(word.dropFirst())\""
        }
        return words[0] + quoted.joined() + "\r\n"
    }

    private func read(_ bytes: [UInt8]) {
        input += bytes
        do {
            while isOpen, let reply = try RedisReply.take(from: &input) { take(reply) }
        } catch {
            clients.fail("a reply is not RESP: \(String(decoding: input.prefix(100), as: UTF8.self).debugDescription)")
            close()
        }
    }

    private func take(_ reply: RedisReply) {
        if let onMessage, case let words = reply.words, words.first == "message" || words.first == "pmessage" {
            return onMessage(words[words.count - 2], words[words.count - 1])
        }
        guard let count = pending?.count else {
            // A subscriber is told why it is disconnected.
            if case .error = reply, onMessage != nil { return }
            return clients.fail("no command has asked for the reply \(reply)")
        }
        replies.append(reply)
        if replies.count == count { pending.take()?.done(exchange(&replies, with: [])) }
    }

    // MARK: The network

    private func withServer(_ body: @escaping (SimulatedProcess) -> Void) {
        guard let server = cluster.living(process) else { return }
        server.whenAwake { [cluster] in if cluster.lives(server) { body(server) } }
    }

    private func toServer(_ body: @escaping (SimulatedProcess) -> Void) { carry(outbound) { self.withServer(body) } }

    private func carry(_ stream: Stream, _ deliver: @escaping () -> Void) {
        stream.sentCount += 1
        cluster.transmit(stream.packet) { [index = stream.sentCount - 1] in
            stream.arrived[index] = deliver
            while let next = stream.arrived.removeValue(forKey: stream.deliveredCount) {
                stream.deliveredCount += 1
                next()
            }
        }
    }

    /// The history is over. Packets that wait for a lost one refer to the connection.
    func forget() {
        outbound.arrived = [:]
        inbound.arrived = [:]
        onMessage = nil
        pending = nil
    }

    // MARK: The server's end

    func serverSends(_ bytes: [UInt8]) { carry(inbound) { self.read(bytes) } }

    func serverCloses() { carry(inbound) { self.close() } }

    func nodeTakes(_ requestID: UInt32, handle: () -> Void) {
        cluster.checkers?.lastAppended = nil
        handle()
        requests[requestID] = (cluster.now, cluster.checkers?.lastAppended)
    }

    /// Shows the checkers the writes that this node has executed itself. They see the others on their way.
    func nodeAnswers(_ header: FrameHeader, _ payload: UnsafeRawBufferPointer) {
        guard let request = requests.removeValue(forKey: header.requestID), let checkers = cluster.checkers else {
            return
        }
        if header.code != 0 {
            let error = RPCError(header: header, payload: payload)
            checkers.memory?.noteAnswer(Result<Void, RPCError>.failure(error))
        } else if let entry = request.entry {
            checkers[entry.shard].noteAnswer(to: entry.call, by: process)
            cluster.onMoment?(.answer, outbound.packet.link.to)
        }
    }
}
