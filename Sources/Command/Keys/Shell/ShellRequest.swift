import KVOperations
import KVRedisCommands
import ShardKV

/// A parsed line of shell input.
enum ShellRequest: Equatable {
    /// A blank line: no reply.
    case nothing
    case operation(KeyOperation)
    case transact(Transaction)
    case ttl(key: [UInt8])
    case keys(prefix: [UInt8])
    case watch(key: [UInt8])
    case lock(key: [UInt8], owner: [UInt8], ttl: Duration)
    case help
    case quit

    /// Parses a line. Command names are case-insensitive.
    /// - Parameter hint: receives a hint if a TTL has no unit.
    init(line: [UInt8], hint: (String) -> Void = { _ in }) throws(ShellSyntaxError) {
        guard let tokens = InlineCommand.words(of: line) else {
            throw ShellSyntaxError(
                message: #"a quote is not closed, or text follows it; quote the whole word, as in '{"a":1}' or "it's""#
            )
        }
        var words = ShellWords(tokens)
        guard let command = words.command() else {
            self = .nothing
            return
        }
        switch command {
        case "transact": self = .transact(try words.transaction())
        case "ttl": self = .ttl(key: try words.next())
        case "keys": self = .keys(prefix: (try? words.next()) ?? [])
        case "watch": self = .watch(key: try words.next())
        case "lock": self = .lock(key: try words.next(), owner: try words.next(), ttl: try words.ttl() ?? .zero)
        case "help": self = .help
        case "quit", "exit": self = .quit
        default: self = .operation(try words.operation(command))
        }
        try words.end()
        if let text = words.unitHint { hint(text) }
    }

    /// Each command's form, and what it does.
    static let commands: [(usage: String, effect: String)] = [
        ("get KEY", "prints the value, or (nil)"),
        ("set KEY VALUE [TTL] [keep-ttl] [if TEST]", "stores a value; without a TTL it never expires"),
        ("add KEY VALUE [TTL]", "stores a value if the key does not exist, or prints (exists)"),
        ("getset KEY VALUE [TTL] [keep-ttl] [if TEST]", "like set, but prints the previous value"),
        ("delete KEY [if TEST]", "deletes a key if it exists"),
        ("getdelete KEY [if TEST]", "like delete, but prints the previous value, or (nil)"),
        ("touch KEY TTL [slack TIME] [if TEST]", "gives a value a new TTL, or prints (nil)"),
        ("gettouch KEY TTL [slack TIME] [if TEST]", "like touch, but prints the value"),
        ("incr KEY [AMOUNT] [ttl TTL] [limit NUMBER]", "adds to a counter, and prints the sum"),
        ("ttl KEY", "prints the remaining TTL, none, or (nil)"),
        ("keys [PREFIX]", "prints the keys"),
        ("watch KEY", "waits for a change, and prints the value, or (nil)"),
        ("lock KEY OWNER TTL", "waits up to 10 seconds for a lock, and prints its token, or (refused)"),
        ("transact [if KEY TEST] then … [else …]", "runs commands atomically; 'and' joins tests or commands"),
        ("help", "prints this help"),
        ("quit", "exits the shell"),
    ]

    static let helpText =
        commands.map { "\($0.usage)\(String(repeating: " ", count: 45 - $0.usage.count))\($0.effect)\n" }.joined() + """
            A TTL is 250ms, 60s, 7d, a number of milliseconds, or none. A TEST is absent, present, value VALUE, or version
            NUMBER. If a test or a limit does not allow a write, the reply is (refused), or an error for a transaction.
            As in redis-cli, a KEY or VALUE with spaces or quotes goes in '…', or in "…" with \\n \\" \\\\ and \\xNN (any byte).

            """
}

extension KeyOperation {
    /// The result as one word of a reply.
    func reply(_ result: Outcome) -> [UInt8] {
        if returnsValue { return Quoting.reply(result.value) }
        let word =
            switch action {
            case .set where result.isRefused && condition == .absent: "(exists)"
            case _ where result.isRefused: "(refused)"
            case .increment: "\(result.counter)"
            case .touch where !result.wasFound: "(nil)"
            default: "OK"
            }
        return Array(word.utf8)
    }
}

extension Transaction {
    /// `then` or `else`, and the result of each operation that ran.
    func replies(_ outcome: Outcome) -> [[UInt8]] {
        let replies = zip(outcome.succeeded ? then : otherwise, outcome.results).map { $0.reply($1) }
        return [Array((outcome.succeeded ? "then" : "else").utf8)] + replies
    }
}
