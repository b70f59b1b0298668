import KVCore
import ShardKV

/// A syntax error in a line of shell input. The user sees it as `ERROR INVALID_ARGUMENT message`.
struct ShellSyntaxError: Error, Equatable {
    let message: String
}

/// Reads operations and transactions from words: those of a line of the shell, or the arguments of `shardkv transact`.
///
/// Keys and values are recognized by position, so they may be any word, even `and`.
struct ShellWords {
    private var rest: ArraySlice<[UInt8]>
    /// The command that is being parsed, whose usage is shown in errors.
    private var current = "transact"
    /// A hint about the first parsed TTL that has no unit, if any.
    private(set) var unitHint: String?

    init(_ words: [[UInt8]]) { rest = words[...] }

    /// Consumes the next word as a command name. Returns nil if no word is left.
    mutating func command() -> String? {
        guard let word = upcoming else { return nil }
        rest.removeFirst()
        current = word
        return word
    }

    mutating func next() throws(ShellSyntaxError) -> [UInt8] {
        guard let word = rest.popFirst() else { throw usage() }
        return word
    }

    /// Throws if any word has not been consumed.
    func end() throws(ShellSyntaxError) {
        if let upcoming { throw usage("unexpected '\(upcoming)'") }
    }

    /// Parses `[if KEY TEST [and …]] [then COMMAND [and …]] [else COMMAND [and …]]`.
    mutating func transaction() throws(ShellSyntaxError) -> Transaction {
        var transaction = Transaction()
        if take("if") {
            repeat { transaction.checks.append(Transaction.Check(try next(), try test())) } while take("and")
        }
        if take("then") { transaction.then = try operations() }
        if take("else") { transaction.otherwise = try operations() }
        if transaction == Transaction() { throw usage() }
        return transaction
    }

    /// Parses the arguments of a single-key command, whose name has already been consumed.
    mutating func operation(_ command: String) throws(ShellSyntaxError) -> KeyOperation {
        let returnsValue = command.hasPrefix("get")
        var operation: KeyOperation
        switch command {
        case "get": return .get(try next())
        case "add": operation = .set(try next(), try next(), ttl: optionalTTL()?.duration, if: .absent)
        case "set", "getset":
            operation = .set(try next(), try next(), ttl: optionalTTL()?.duration, keepsTTL: take("keep-ttl"))
        case "delete", "getdelete": operation = .delete(try next())
        case "touch", "gettouch":
            operation = .touch(try next(), ttl: try ttl(), slack: take("slack") ? try ttl() ?? .zero : .zero)
        case "incr": return try increment()
        default: throw unknown(command)
        }
        if command != "add", take("if") { operation.condition = try test() }
        operation.returnsValue = returnsValue
        operation.returnsVersion = false
        return operation
    }

    private mutating func operations() throws(ShellSyntaxError) -> [KeyOperation] {
        var operations: [KeyOperation] = []
        repeat {
            current = "transact"
            guard let command = command() else { throw usage() }
            operations.append(try operation(command))
        } while take("and")
        return operations
    }

    private mutating func increment() throws(ShellSyntaxError) -> KeyOperation {
        let key = try next()
        let amount: Int64 = (try? number()) ?? 1
        var ttl: Duration? = nil
        var limit: Int64? = nil
        while true {
            if take("ttl") {
                ttl = try self.ttl()
            } else if take("limit") {
                limit = try number() as Int64
            } else {
                return .increment(key, by: amount, limit: limit, ttl: ttl)
            }
        }
    }

    private mutating func test() throws(ShellSyntaxError) -> WriteOptions.Condition {
        if take("absent") { return .absent }
        if take("present") { return .present }
        if take("value") { return .value(try next()) }
        if take("version") { return .version(try number()) }
        throw usage("a test is absent, present, value VALUE, or version NUMBER")
    }

    mutating func ttl() throws(ShellSyntaxError) -> Duration? {
        guard let ttl = optionalTTL() else { throw usage("a TTL is 250ms, 60s, 7d, a number of milliseconds, or none") }
        return ttl.duration
    }

    private mutating func optionalTTL() -> TTLArgument? {
        guard let word = upcoming, let ttl = TTLArgument(milliseconds: word) ?? TTLArgument(parsing: word) else {
            return nil
        }
        rest.removeFirst()
        unitHint = unitHint ?? TTLArgument.unitHint(for: word)
        return ttl
    }

    private mutating func number<Number: FixedWidthInteger>() throws(ShellSyntaxError) -> Number {
        guard let number = upcoming.flatMap({ Number($0) }) else { throw usage("a whole number is missing") }
        rest.removeFirst()
        return number
    }

    /// The first 32 bytes of the next word, in lower case, for matching keywords. The word is not consumed.
    private var upcoming: String? { rest.first.map { String(decoding: $0.prefix(32), as: UTF8.self).lowercased() } }

    private mutating func take(_ keyword: String) -> Bool {
        guard upcoming == keyword else { return false }
        rest.removeFirst()
        return true
    }

    private func usage(_ fault: String? = nil) -> ShellSyntaxError {
        let form = ShellRequest.commands.first { $0.usage.prefix { $0 != " " } == current }?.usage ?? current
        return ShellSyntaxError(message: (fault.map { "\($0); " } ?? "") + "usage: \(form)")
    }

    private func unknown(_ command: String) -> ShellSyntaxError {
        let names = ShellRequest.commands.map { String($0.usage.prefix { $0 != " " }) } + ["exit"]
        if names.contains(command) { return ShellSyntaxError(message: "\(command) cannot be part of a transaction") }
        if command.unicodeScalars.contains(where: { $0 == "\0" || $0 == "\u{fffd}" }) {
            return ShellSyntaxError(message: "the line is UTF-16 or binary: save the file as UTF-8")
        }
        let near = Spelling.nearest(to: command, in: names)
        return ShellSyntaxError(message: "unknown command; \(near.map { "did you mean \($0)?" } ?? "try help")")
    }
}
