internal import KVHistory
internal import KVShardMap

/// Sends a pipeline of commands about the connection itself, each time on a new one. A counter in each database shows
/// where its data commands have run, and how often.
final class RedisSessionCaller {
    /// Builds a pipeline with the replies that it must get, unless a fault refuses a command.
    private struct Dialogue {
        private static let databases = [0, SimulatedToken.tenantScope.database, 15]

        private(set) var commands: [[String]] = []
        private(set) var replies: [[String]] = []
        private let id: UInt64
        private let needsToken: Bool
        private var random: SeededRandom
        private var isKnown: Bool
        private var database = 0
        private var name = "_"
        private var version = 2
        private var counters: [Int: Int] = [:]

        private var key: String { "\(SimulatedToken.tenantScope.prefix)\(id % (1 << 32))" }

        init(id: UInt64, needsToken: Bool, seed: UInt64) {
            self.id = id
            self.needsToken = needsToken
            random = SeededRandom(seed: seed)
            isKnown = !needsToken
            for _ in 1...random.number(2...10) { isKnown && random.chance(0.7) ? work() : identify() }
        }

        private mutating func add(_ command: String, _ reply: String) {
            commands.append(command.asCommand)
            replies.append(reply.asCommand)
        }

        private mutating func add(_ exchanges: KeyValuePairs<String, String>) {
            for (command, reply) in exchanges { add(command, reply) }
        }

        /// The reply to the next INCR that takes effect.
        private mutating func increment() -> String {
            counters[database, default: 0] += 1
            return ":\(counters[database]!)"
        }

        private mutating func reset() {
            add("RESET", "+RESET")
            isKnown = !needsToken
            database = 0
            name = "_"
            version = 2
        }

        private mutating func identify() {
            let token = SimulatedToken.application.rawValue
            switch random.number(1...9) {
            case 1, 2:
                add(random.chance(0.5) ? "AUTH \(token)" : "AUTH anybody \(token)", "+OK")
                isKnown = true
            case 3: add("AUTH guessed", needsToken ? "-WRONGPASS" : "+OK")
            case 4...6:
                let (next, logsIn, renames) = (random.number(2...3), random.chance(0.6), random.chance(0.5))
                let hello = "HELLO \(next)\(logsIn ? " AUTH default \(token)" : "")\(renames ? " SETNAME hello" : "")"
                guard isKnown || logsIn else { return add(hello, "-NOAUTH") }
                isKnown = true
                version = next
                if renames { name = "hello" }
                add(hello, "server redis version 7.0.15 proto :\(next) id :\(id) mode standalone role master modules")
            case 7: add(["HELLO 3 SETNAME", "HELLO three", "AUTH a b c"].randomElement(using: &random)!, "-ERR")
            case 8: reset()
            default: add("INCR \(key)", isKnown ? increment() : "-NOAUTH")
            }
        }

        private mutating func work() {
            let other = Self.databases.filter { [database] in $0 != database }.randomElement(using: &random)!
            let count = "INCR \(key)"
            switch random.number(1...14) {
            case 1:
                add("CLIENT GETNAME", name)
                name = "caller\(commands.count)"
                add(["CLIENT SETNAME \(name)": "+OK", "CLIENT SETNAME a\tb": "-ERR", "CLIENT GETNAME": name])
            case 2: add(["CLIENT ID": ":\(id)", "CLIENT GETNAME": name, "EXEC": "-ERR", "DISCARD": "-ERR"])
            case 3, 4:
                add("SELECT \(other)", "+OK")
                database = other
            case 5: add(["MULTI": "+OK", "MULTI": "-ERR", "WATCH k": "-ERR", count: "+QUEUED", "EXEC": increment()])
            case 6:
                database = other
                add(["MULTI": "+OK", "SELECT \(other)": "+QUEUED", count: "+QUEUED", "EXEC": "+OK \(increment())"])
            case 7:
                let refused = ["SELECT \(other)", "KEYS *", "SUBSCRIBE c", "INCR"].randomElement(using: &random)!
                let code = refused == "INCR" ? "-ERR" : "-LIMIT"
                add(["MULTI": "+OK", count: "+QUEUED", refused: code, "EXEC": "-EXECABORT"])
            case 8:
                add(["WATCH \(key)": "+OK", "SELECT \(other)": "+OK"])
                add(["MULTI": "+OK", count: "+QUEUED", "EXEC": "-LIMIT"])
                database = other
            case 9:
                add(["MULTI": "+OK", count: "+QUEUED"])
                return reset()
            case 10: add(["MULTI": "+OK", "EXEC": ""])
            case 11:
                add("SUBSCRIBE quiet", "subscribe quiet :1")
                add(["PING": version == 2 ? "pong" : "+PONG", count: version == 2 ? "-ERR" : increment()])
                add(["UNSUBSCRIBE": "unsubscribe quiet :0", "PUNSUBSCRIBE": "punsubscribe _ :0"])
            case 12, 13: if needsToken { workAsTenant() }
            default: break
            }
            add(count, increment())
        }

        /// A token with a prefix must not reach another key, not even beside one of its own.
        private mutating func workAsTenant() {
            let home = SimulatedToken.tenantScope.database
            add("AUTH \(SimulatedToken.tenant.rawValue)", "+OK")
            add("INCR \(key)", database == home ? increment() : "-NOPERM")
            add("SELECT \(home)", "+OK")
            database = home
            let forbidden = [
                "GET k0", "MGET \(key) k0", "DEL \(key) k0", "RENAME \(key) k0", "MSET \(key) 0 k0 0", "KEYS *",
                "DBSIZE",
                "ZUNIONSTORE \(key) 1 k0", "EVAL run 0 GET k0", "PUBLISH news.a forged", "SUBSCRIBE news.a", "FLUSHDB",
            ]
            for command in forbidden.shuffled(using: &random).prefix(3) { add(command, "-NOPERM") }
            add("AUTH \(SimulatedToken.application.rawValue)", "+OK")
        }
    }

    /// Bytes after which the port must reply with an error, and close the connection.
    private static let longCommand = "*1\r\n$100000000\r\n"
    private static let garbage = [
        "*1\r\n+PING\r\n", "*x\r\n", "*1\r\n$-2\r\n", "*1\r\n$4\r\nPINGPONG\r\n", "ECHO \"open\r\n", "ECHO 'a'b\r\n",
        longCommand, "POST / HTTP/1.1\r\n",
    ]

    private let clients: RedisClients

    private var cluster: SimulatedCluster { clients.cluster }

    init(_ clients: RedisClients) {
        self.clients = clients
    }

    func round(_ done: @escaping () -> Void) {
        let rest = UInt64(clients.random.number(0...1500))
        let finish = { [cluster] in cluster.after(rest, done) }
        clients.random.chance(0.2) ? race(finish) : converse(finish)
    }

    private func converse(_ done: @escaping () -> Void) {
        let connection = clients.connect(database: 0, token: nil)
        let dialogue = Dialogue(id: connection.number, needsToken: cluster.hasTokens, seed: clients.random.next())
        var (commands, expected) = (dialogue.commands, dialogue.replies)
        let garbage = clients.random.chance(0.3) ? Self.garbage.randomElement(using: &clients.random) : nil
        if garbage != nil {
            expected.append([garbage == Self.longCommand ? "-LIMIT" : "-ERR"])
        } else if clients.random.chance(0.3) {
            commands += [["QUIT"], ["PING"]]
            expected += [["+OK"], RedisReply.lost.words]
        }
        let begin = cluster.instant()
        connection.send(commands, garbage: garbage) { [self] replies in
            defer { done() }
            connection.close()
            for (index, reply) in replies.enumerated() {
                if reply.isRefusal || reply.isInDoubt { return }
                // A subscriber may be disconnected at any time.
                if case .error(let text) = reply, text.hasPrefix("LIMIT this subscriber") { return }
                clients.count(.redis)
                if reply.words.filter({ !$0.isEmpty }) == expected[index] { continue }
                // Before AUTH, a command that is too long gets this error instead.
                if index == commands.count, reply.words == ["-NOAUTH"] { continue }
                let text =
                    "\(commands.prefix(index + 1)) \(garbage ?? "") end with \(reply), and not \(expected[index])"
                return clients.doubt(text, since: begin)
            }
        }
    }

    /// One pipeline writes a key in each of two databases. Another one reads them in the opposite order, and must not
    /// find only the later write.
    private func race(_ done: @escaping () -> Void) {
        let (writer, reader) = (clients.connect(database: 15), clients.connect(database: 15))
        let key = "race\(writer.number % (1 << 32))"
        let write = clients.random.chance(0.5) ? [["SET", key, "1"]] : [["MULTI"], ["SET", key, "1"], ["EXEC"]]
        let reads = [["SELECT", "14"], ["GET", key], ["SELECT", "15"], ["GET", key]]
        let begin = cluster.instant()
        var written: [RedisReply]?
        var read: [RedisReply]?
        func compare() {
            guard let written, let read else { return }
            defer { done() }
            writer.close()
            reader.close()
            guard written[write.count - 1].words == ["+OK"] else { return }
            clients.count(.redis)
            for index in stride(from: 1, to: read.count, by: reads.count)
            where read[index].text != nil && read[index + 2] == .null {
                clients.doubt("a write overtakes an earlier one to another database", since: begin)
            }
        }
        writer.send(write + [["SELECT", "14"]] + write) { replies in
            written = replies
            compare()
        }
        reader.send(Array(repeatElement(reads, count: 4).joined())) { replies in
            read = replies
            compare()
        }
    }
}
