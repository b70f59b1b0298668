import KVCore
import KVEventLoop
import KVMetadata
import KVRedisKeys
import KVServerProtocol
import KVWire

@testable import KVRedisPort

/// An event loop with subscribers of the channel `news`, and a node that has its messages in two shards. The test
/// decides when the errands run, when the node answers, and which clients read.
final class SubscriberLoop {
    final class Subscriber {
        let number: UInt64
        /// Nil once the connection is closed.
        fileprivate(set) var session: (any PortSession)?
        /// Whether the socket is full, so that the loop lets the session neither write nor run commands.
        var isBlocked = false
        fileprivate(set) var lines: [String] = []

        fileprivate init(number: UInt64, session: any PortSession) {
            self.number = number
            self.session = session
        }

        var messages: [Int] { lines.compactMap { $0.hasPrefix("m") ? Int($0.dropFirst()) : nil } }
    }

    struct Poll {
        let connection: UInt64
        fileprivate let id: UInt32
        let cursor: WatchCursor
        fileprivate let token: String
    }

    /// Each token is its own name. The token `narrow` may read only database 0.
    private final class Tokens: Authenticator {
        var presented: [UInt64: String] = [:]

        func present(token: [UInt8]?, on connection: UInt64) {
            presented[connection] = token.map { String(decoding: $0, as: UTF8.self) }
        }

        func isKnown(_ connection: UInt64) -> Bool { presented[connection] != nil }

        func grant(of connection: UInt64) -> CallerGrant? {
            presented[connection].map {
                CallerGrant(name: $0, readPrefixes: [$0 == "narrow" ? Array("{db0}:".utf8) : []])
            }
        }

        func count(calls: Int, on connection: UInt64) {}
        func refuse(_ method: Method, on connection: UInt64) -> RPCError { RPCError(.unauthenticated, "no token") }
    }

    private let loop = SessionLoop()
    private let port = RedisPort(host: SessionDriver.Host())
    private let tokens = Tokens()
    private var subscribers: [Subscriber] = []
    /// The newest version of each database's shard.
    private var versions: [UInt64] = [1, 1]
    /// A message's text is its place in this list.
    private(set) var published: [(database: Int, version: UInt64)] = []
    /// The polls that wait at the node.
    private(set) var polls: [Poll] = []

    deinit { for subscriber in subscribers { close(subscriber) } }

    // MARK: Clients

    /// Returns a connection whose subscription is confirmed.
    @discardableResult
    func subscribe(token: String = "wide", resp3: Bool = false) -> Subscriber {
        let number = UInt64(subscribers.count)
        let meter = CallMeter { .zero }
        let context = SessionContext(connection: number, address: "", authenticator: tokens, meter: meter, loop: loop)
        let session = port.makeSession(context, configuration: ServerConfiguration(listeners: [], threadCount: 1))
        let subscriber = Subscriber(number: number, session: session)
        subscribers.append(subscriber)
        send("AUTH \(token)", from: subscriber)
        if resp3 { send("HELLO 3", from: subscriber) }
        send("SUBSCRIBE news", from: subscriber)
        return subscriber
    }

    func send(_ command: String, from subscriber: Subscriber) {
        guard let session = subscriber.session else { return }
        Array("\(command)\r\n".utf8).withUnsafeBytes { session.receive($0, Arrival(time: .zero), now: .zero) }
        withUnsafeTemporaryAllocation(of: RequestFrame.self, capacity: 1) { requests in
            while session.peekRequests(into: requests, now: .zero, turn: .endless) == 1 {
                session.removeRequests(1)
                take(requests[0])
            }
        }
        write(subscriber)
    }

    func close(_ subscriber: Subscriber) {
        subscriber.session = nil
        polls.removeAll { $0.connection == subscriber.number }
    }

    func revokeToken(of subscriber: Subscriber) { tokens.presented[subscriber.number] = nil }

    func write(_ subscriber: Subscriber) {
        guard let session = subscriber.session else { return }
        for id in session.takeCancelled() { polls.removeAll { $0.connection == subscriber.number && $0.id == id } }
        if subscriber.isBlocked { return }
        let output = OutputBuffer(capacity: 1024)
        _ = session.write(to: output, limit: .max)
        let text = withExtendedLifetime(output) { String(decoding: output.bytes, as: UTF8.self) }
        subscriber.lines += text.split(whereSeparator: \.isNewline).map(String.init)
        if session.isOver { close(subscriber) }
    }

    // MARK: The loop

    /// Returns false if there was none.
    @discardableResult
    func runErrand() -> Bool {
        switch loop.takeErrand() {
        case nil: return false
        case .run(let work): work()
        case .wake(let connection):
            let subscriber = subscribers[Int(connection)]
            if let request = subscriber.session?.takeSharedRequest() { take(request) }
            write(subscriber)
        }
        return true
    }

    /// Runs until only polls without changes wait. Returns the number of answers.
    @discardableResult
    func settle() -> Int {
        for count in 0... {
            for subscriber in subscribers where subscriber.session?.needsTimer == true {
                _ = subscriber.session?.endStalledCalls(now: .zero)
            }
            while runErrand() {}
            guard let index = polls.firstIndex(where: { !changes(for: $0, in: [0, 1]).isEmpty }) else { return count }
            answerPoll(at: index)
        }
        preconditionFailure("the range has no end")
    }

    // MARK: The node

    /// A write that is no message also advances the cursors.
    func writeKey(in database: Int) { versions[database] += 1 }

    func publish(in database: Int = 0) {
        writeKey(in: database)
        published.append((database, versions[database]))
    }

    /// - Parameter databases: those whose shards the node has read.
    func answerPoll(at index: Int, from databases: [Int] = [0, 1]) {
        let poll = polls.remove(at: index)
        var cursor = poll.cursor
        for database in databases { cursor.shards[database].position.since = Version(rawValue: versions[database]) }
        let changes = changes(for: poll, in: databases)
        respond(.success(WatchResponse(changes: changes, cursor: cursor.bytes, isExistingComplete: true)), to: poll)
    }

    func failPoll(at index: Int, _ code: StatusCode) {
        respond(.failure(RPCError(code, "")), to: polls.remove(at: index))
    }

    func losePoll(at index: Int) { respond(.success(WatchResponse(beginAgain: true)), to: polls.remove(at: index)) }

    private func changes(for poll: Poll, in databases: [Int]) -> [WatchResponse.Change] {
        published.enumerated().compactMap { number, message in
            let version = Version(rawValue: message.version)
            guard databases.contains(message.database), poll.token != "narrow" || message.database == 0,
                version > poll.cursor.shards[message.database].position.since
            else { return nil }
            let key = Array("{db\(message.database)}!mnews".utf8) + [UInt8](repeating: 0, count: 13)
            return WatchResponse.Change(key: key, value: Array("m\(number)".utf8), version: version)
        }
    }

    private func take(_ frame: RequestFrame) {
        let connection = frame.connection
        guard let token = tokens.presented[connection] else {
            return respond(.failure(RPCError(.unauthenticated, "")), to: frame.requestID, of: connection)
        }
        if let request = try? WatchRequest(decoding: frame.payload), let cursor = WatchCursor(request.cursor) {
            return polls.append(Poll(connection: connection, id: frame.requestID, cursor: cursor, token: token))
        }
        let shards = versions.enumerated().map {
            WatchCursor.Shard(number: $0 + 1, position: WatchPosition(since: Version(rawValue: $1)))
        }
        let cursor = WatchCursor(WatchCursor.Header(id: connection, check: 0), shards: shards)
        respond(.success(WatchResponse(cursor: cursor.bytes)), to: frame.requestID, of: connection)
    }

    private func respond(_ result: Result<WatchResponse, RPCError>, to poll: Poll) {
        respond(result, to: poll.id, of: poll.connection)
        write(subscribers[Int(poll.connection)])
    }

    private func respond(_ result: Result<WatchResponse, RPCError>, to id: UInt32, of connection: UInt64) {
        guard let session = subscribers[Int(connection)].session else { return }
        switch result {
        case .success(let response): SessionDriver.deliver(response.encoded(), code: 0, to: id, of: session)
        case .failure(let error): SessionDriver.deliver([], code: error.headerCode, to: id, of: session)
        }
    }
}
