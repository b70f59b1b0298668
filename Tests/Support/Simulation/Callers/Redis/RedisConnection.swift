internal import KVCore
internal import KVHistory
internal import KVNode
internal import KVRedisCommands
import KVRedisKeys
internal import KVRedisPort
internal import KVServerProtocol
internal import KVShardMap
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

    /// The read timeout that docs/guides/redis-clients.md recommends.
    private static let timeoutMilliseconds: UInt64 = 5000

    /// Gets the channel and the text of each message, if the client is a subscriber.
    var onMessage: ((_ channel: String, _ message: String) -> Void)?
    /// The shard of all commands, and a check of the replies that the node gives from its own records without an entry.
    var ownReads: (shard: Int, check: (_ replies: String, _ hadLease: Bool) -> Void)?
    private(set) var isOpen: Bool
    let number: UInt64
    let isForCluster: Bool

    private unowned let clients: RedisClients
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
    /// The version of the protocol that the server has last confirmed.
    private var version = 2
    /// How many packets the server has read.
    private var readCount = 0
    /// When the node took each request of the port, and the entry that it appended for it.
    private var requests: [UInt32: (takenAt: UInt64, entry: Checkers.AppendedCall?, hadLease: Bool)] = [:]

    private var cluster: SimulatedCluster { clients.cluster }

    init(_ clients: RedisClients, number: UInt64, to node: String, isForCluster: Bool, handshake: [[String]]) {
        self.clients = clients
        self.number = number
        self.isForCluster = isForCluster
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
        toServer { [self] server, _ in
            let port = isForCluster ? server.redisPort.forClusterClients : server.redisPort
            server.loops[loop].accept(self, as: number, at: port)
        }
    }

    // MARK: The client's end

    /// Sends commands as one pipeline, in random pieces. `done` gets one reply for each.
    /// - Parameters:
    ///   - garbage: follows the commands as it is, and gets a reply too.
    ///   - waitMilliseconds: for how long the commands may block.
    func send(
        _ commands: [[String]],
        garbage: String? = nil,
        waitMilliseconds: UInt64 = 0,
        _ done: @escaping ([RedisReply]) -> Void
    ) {
        clients.openCalls += 1
        cluster.log("caller sends \(commands.map { $0.joined(separator: " ") }) to \(outbound.packet.link.to)")
        func end(after milliseconds: UInt64, with replies: [RedisReply]) {
            cluster.after(milliseconds) { [clients] in
                clients.openCalls -= 1
                done(replies)
            }
        }
        let count = commands.count + (garbage == nil ? 0 : 1)
        guard isOpen else { return end(after: 20, with: Array(repeating: .unsent, count: count)) }
        precondition(pending == nil, "a connection has one caller")
        let handshake = exchange(&handshake, with: [])
        let pipeline = handshake + commands
        let transit = cluster.checkers?.lateWrites.beginTransit(on: outbound.packet.link)
        let wasConnected = readCount > 0
        let lastPieces = write(pipeline.map(encode) + (garbage.map { [$0.latin1] } ?? [])) { [cluster] in
            if let transit { cluster.checkers?.lateWrites.note(commands, transit, wasConnected: wasConnected) }
        }
        let finish = cluster.steps.bind { [self] (replies: [RedisReply]) in
            cluster.log("\(outbound.packet.link.to) replies to \(pipeline) with \(replies)")
            for case .error(let text) in replies.prefix(handshake.count) { clients.fail("a handshake fails: \(text)") }
            checkRefusals(among: replies, to: pipeline, lastPieces)
            end(after: 0, with: Array(replies.dropFirst(handshake.count)))
        }
        pending = Exchange(count: handshake.count + count, done: finish)
        exchangeCount += 1
        cluster.after(Self.timeoutMilliseconds + waitMilliseconds) { [self, count = exchangeCount] in
            guard count == exchangeCount, pending != nil else { return }
            if isIdle, !holdsReplies(to: pipeline) {
                clients.fail("the port waits for nothing, but replies to \(pipeline) only with \(replies)")
            }
            close()
        }
    }

    /// Returns for each command the number of the piece that completes it.
    /// - Parameter onArrival: is called when the last piece has reached the server's machine.
    private func write(_ commands: [[UInt8]], onArrival: @escaping () -> Void) -> [Int] {
        var bytes = Array(commands.joined())[...]
        var pieceEnds: [Int] = []
        while !bytes.isEmpty {
            let piece = Array(bytes.prefix(clients.random.chance(0.4) ? clients.random.number(1...bytes.count) : .max))
            bytes = bytes.dropFirst(piece.count)
            pieceEnds.append(bytes.startIndex)
            toServer(onArrival: bytes.isEmpty ? onArrival : nil) { [self] server, arrivedAt in
                server.loops[loop].receive(piece, on: number, arrivedAt: arrivedAt)
            }
        }
        var end = 0
        return commands.map { command in
            end += command.count
            return pieceEnds.count { $0 < end }
        }
    }

    /// No packet is under way, and the node has answered all requests of the port.
    private var isIdle: Bool {
        readCount == outbound.sentCount && inbound.deliveredCount == inbound.sentCount && requests.isEmpty
    }

    /// Whether the port is waiting for the rest of a long pipeline that has failed, before it sends the last replies.
    private func holdsReplies(to pipeline: [[String]]) -> Bool {
        pipeline.joined().reduce(0) { $0 + $1.utf8.count } > 16 << 10
            && cluster.living(process)?.loops[loop].awaitsTimer(number) != false
    }

    /// OOM needs a limit. And no write may overtake a command that has met an outage, if it has arrived by then. The
    /// Cluster port promises that within each slot.
    private func checkRefusals(among replies: [RedisReply], to commands: [[String]], _ lastPieces: [Int]) {
        for case .error(let text) in replies where text.hasPrefix("OOM") && !clients.mayLackMemory {
            clients.fail("without a limit, a command gets \(text)")
        }
        guard replies.contains(where: \.isOutage) else { return }
        for indices in isForCluster ? Self.indicesBySlot(of: commands) : [Array(commands.indices)] {
            checkOrder(of: indices, among: replies, to: commands, lastPieces)
        }
    }

    /// EXEC counts in the slots of its transaction.
    private static func indicesBySlot(of commands: [[String]]) -> [[Int]] {
        var indices: [Int: [Int]] = [:]
        var sinceMulti: Set<Int> = []
        for (index, command) in commands.enumerated() {
            var keys: [String] = []
            switch CommandInfo(of: command)?.keys {
            case .through: keys += command.dropFirst().prefix(1)
            case .counted where command.count > 3 && command[2] != "0": keys = [command[3]]
            default: break
            }
            let slots = Set(keys.map { $0.latin1.withUnsafeBytes(HashSlot.of) })
            sinceMulti = command == ["MULTI"] ? [] : sinceMulti.union(slots)
            for slot in command == ["EXEC"] ? sinceMulti : slots { indices[slot, default: []].append(index) }
        }
        return indices.sorted { $0.key < $1.key }.map(\.value)
    }

    private func checkOrder(
        of indices: [Int],
        among replies: [RedisReply],
        to commands: [[String]],
        _ lastPieces: [Int]
    ) {
        guard let failed = indices.first(where: { replies[$0].isOutage }) else { return }
        for index in indices where index > failed && lastPieces[index] == lastPieces[failed] {
            guard commands[index] == ["EXEC"] || CommandInfo(of: commands[index])?.writes == true else { continue }
            switch replies[index] {
            case .error, .lost, .status("QUEUED"): break
            default: clients.fail("\(commands[index]) overtakes \(commands[failed]), which gives \(replies[failed])")
            }
        }
    }

    func close() {
        guard exchange(&isOpen, with: false) else { return }
        onMessage = nil
        func end(at server: SimulatedProcess) {
            server.end(registration)
            server.loops[loop].close(number)
        }
        toServer { server, _ in end(at: server) }
        // TCP's keepalive ends a connection whose last packets were lost.
        cluster.after(Self.timeoutMilliseconds) { [self] in withServer(end) }
        guard let pending = pending.take() else { return }
        pending.done(replies + repeatElement(.lost, count: pending.count - replies.count))
    }

    /// Most commands are RESP arrays, and some are lines as a person types them. Some follow an empty command.
    private func encode(_ words: [String]) -> [UInt8] {
        var bytes = clients.random.chance(0.01) ? (clients.random.chance(0.5) ? "\r\n" : "*0\r\n").latin1 : []
        if clients.random.chance(0.05), words.count < 50, words.allSatisfy({ $0.utf8.count < 200 }) {
            return bytes + ([words[0].lowercased()] + words.dropFirst().map(quote)).joined(separator: " ").utf8
                + "\r\n".utf8
        }
        bytes += "*\(words.count)\r\n".utf8
        for word in words.lazy.map(\.latin1) {
            bytes += "$\(word.count)\r\n".utf8
            bytes += word
            bytes += "\r\n".utf8
        }
        return bytes
    }

    private func quote(_ word: String) -> String {
        func isPlain(_ byte: UInt8) -> Bool { (40...126).contains(byte) && byte != UInt8(ascii: "\\") }
        if word.utf8.allSatisfy(isPlain), clients.random.chance(0.7) {
            return word.isEmpty || clients.random.chance(0.5) ? "'\(word)'" : word
        }
        let escaped = word.latin1.enumerated().map { index, byte -> String in
            if index > 0, isPlain(byte) { return String(Unicode.Scalar(byte)) }
            return byte == UInt8(ascii: "\n") ? "\\n" : "\\x\(byte < 16 ? "0" : "")\(String(byte, radix: 16))"
        }
        return "\"\(escaped.joined())\""
    }

    private func read(_ bytes: [UInt8]) {
        input += bytes
        do {
            while isOpen, let (reply, versions) = try RedisReply.take(from: &input) {
                if reply == .status("RESET") { version = 2 }
                if reply.elements.first == .text("server") { version = reply.elements.contains(.integer(3)) ? 3 : 2 }
                if !versions.isSubset(of: [version]) { clients.fail("the reply \(reply) is not RESP\(version)") }
                take(reply)
            }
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

    private func toServer(
        onArrival: (() -> Void)? = nil,
        _ body: @escaping (SimulatedProcess, _ arrivedAt: StopwatchTime) -> Void
    ) {
        carry(outbound) { [self] in
            guard let arrivedAt = cluster.living(process)?.stopwatch else { return }
            onArrival?()
            withServer { [self] server in
                readCount += 1
                body(server, arrivedAt)
            }
        }
    }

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
        let hadLease = ownReads.flatMap { cluster.living(process)?.node.hasLease($0.shard) } ?? true
        handle()
        requests[requestID] = (cluster.now, cluster.checkers?.lastAppended, hadLease)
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
        } else if header.flags & LocalRun.repliesFlag != 0 {
            ownReads?.check(String(decoding: payload, as: UTF8.self), request.hadLease)
        }
    }
}

extension CommandInfo {
    init?(of command: [String]) {
        guard let info = command[0].latin1.withUnsafeBytes(CommandTable.find) else { return nil }
        self = info
    }
}
