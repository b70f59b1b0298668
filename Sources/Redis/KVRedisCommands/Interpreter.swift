import KVRedisKeys
internal import KVWire

/// Why a Run (a batch of commands sent to a shard) is dropped, with all its writes and replies.
package enum RunFailure: Error, Equatable {
    /// The commands are not a series of whole RESP arrays.
    case malformed
    case limit(ExceededLimit)
    /// No worker was available for a script. The Run can be retried.
    case scriptsBusy
}

/// Executes commands on a keyspace. It does no I/O, and belongs to one thread.
package final class Interpreter {
    private static var maxCommands: Int { 128 }
    private static var usualReplyBytes: Int { 1 << 20 }
    private static let allowedInScriptsOfRedis: [SessionCommand?] = [
        .select, .info, .command, .slowlog, .wait, .cluster, .readonly, .readwrite, .blpop,
    ]

    package var shape: TreeShape

    /// Called for a command that exceeds a limit and fails alone, because its Run is not atomic.
    package var onLimit: (ExceededLimit.Kind) -> Void = { _ in }

    /// The keys that reading commands have looked up, until the owner takes the counts.
    package var lookups = RedisStatistics.Lookups()

    /// The command that has taken the most time in the last Run, until the owner resets it.
    package var costliest: CommandSubject?
    /// Whether a script, HINCRBY, ZADD or ZINCRBY has run since the caller last reset this. Libraries use those to
    /// release and renew locks that are stored in a collection.
    package var mayUpdateLock = false

    let scripts: (any ScriptRunner)?
    package let budget: WorkBudget
    package let slots = SlotTracker()
    let clocks: RunClocks
    var publisher = Publisher()
    private var seedCount: UInt64 = 0
    private let parser = CommandParser()
    /// Nil until the Run or the script uses a large collection.
    private var pages: PageCache?

    package init(scripts: (any ScriptRunner)?, shape: TreeShape = .standard, clocks: RunClocks = .stopped) {
        self.scripts = scripts
        self.clocks = clocks
        budget = WorkBudget(clocks: clocks)
        self.shape = shape
    }

    /// Executes the commands of a Run, and writes one reply for each. A Run that is not atomic ends early if it grows
    /// large or has taken long, so that other callers get their turns.
    ///
    /// In such a Run a limit fails only its command, unless the Run has changed pages, or earlier replies have taken
    /// the room. Then the whole Run fails, and the Redis port sends its commands one by one.
    /// - Parameter transactionSizes: an atomic Run may also end early after each of these numbers of commands.
    /// - Returns: the number of commands at the end that did not run.
    package func run(
        _ commands: Bytes,
        atomic: Bool,
        transactionSizes: [Int] = [],
        maxReplyBytes: Int,
        in keyspace: any Keyspace,
        reply: ReplyWriter
    ) throws(RunFailure) -> Int {
        budget.reset()
        publisher.reset()
        defer { discardPages() }
        let start = reply.output.count
        let replyLimit = start + min(maxReplyBytes, .max - start)
        let usualLimit = start + min(maxReplyBytes / 4, Self.usualReplyBytes)
        var rest = commands
        var executed = 0
        var haveScriptsTakenLong = false
        // The next script would find no worker, and a retry of the Run would kill the new one again.
        var hasLostWorker = false
        var transactionCount = 0
        // The Run cannot end before this many commands have run.
        var nextEnd = 0
        var scriptNanoseconds: UInt64 = 0
        var greatestCost = -1
        while !rest.isEmpty {
            let isFirstOfTransaction = executed >= nextEnd
            if isFirstOfTransaction {
                if executed > 0,
                    executed >= Self.maxCommands || reply.output.count >= usualLimit || budget.isLow
                        || keyspace.isFull || haveScriptsTakenLong || hasLostWorker || pages?.isFull == true
                {
                    break
                }
                if atomic {
                    let hasSize = transactionCount < transactionSizes.count
                    nextEnd = hasSize ? executed + transactionSizes[transactionCount] : .max
                    transactionCount += 1
                }
            }
            let arguments = try takeCommand(from: &rest)
            let info = CommandTable.find(name: arguments[0])
            if isFirstOfTransaction { slots.begin(info, arguments, isTransaction: nextEnd > executed + 1) }
            do throws(RunFailure) {
                let before = budget.steps + Int(scriptNanoseconds / 10)
                defer {
                    if info?.needsScriptWorker == true { scriptNanoseconds = scripts?.nanosecondsInRun ?? 0 }
                    if let info, case let cost = budget.steps + Int(scriptNanoseconds / 10) - before,
                        cost > greatestCost
                    {
                        greatestCost = cost
                        costliest = CommandSubject(info, arguments)
                    }
                }
                try execute(info, arguments, in: keyspace, reply: reply, replyLimit: replyLimit)
            } catch {
                guard !atomic, case .limit(let limit) = error, pages?.hasChanges != true,
                    limit.kind != .reply || executed == 0
                else { throw error }
                hasLostWorker = limit.kind == .scriptMemory || limit.kind == .scriptTime
                onLimit(limit.kind)
                reply.error(limit.reply)
            }
            executed += 1
            haveScriptsTakenLong = scriptNanoseconds > WorkBudget.usualNanoseconds
            if reply.output.count > replyLimit { throw .limit(ExceededLimit(.reply)) }
        }
        if pages != nil {
            do { try flushPages(to: keyspace) } catch { throw .limit(error) }
        }
        return rest.isEmpty ? 0 : try count(rest)
    }

    /// Writes the pages of large collections that the commands have changed. Call it at the end of a script.
    package func flushPages(to keyspace: any Keyspace) throws(ExceededLimit) {
        try pages?.flush { name, value in
            guard let value else { return keyspace.delete(name, in: .tree) }
            keyspace.set(name, in: .tree, to: value, expiresAt: 0)
        }
        discardPages()
    }

    /// Forgets all pages, with their changes. Call it after a script that has failed.
    package func discardPages() { if pages != nil { pages = nil } }

    /// A seed that differs for each command, even if neither the time nor the data has changed.
    func nextSeed(at microseconds: Int) -> UInt64 {
        seedCount += 1
        return UInt64(truncatingIfNeeded: microseconds) ^ seedCount << 40
    }

    func pages(in keyspace: any Keyspace) -> PageCache {
        let cache =
            pages
            ?? PageCache(shape: shape, maxValueBytes: keyspace.maxValueBytes, budget: budget, source: keyspace) {
                keyspace.find($0, in: .tree)?.value
            }
        pages = cache
        return cache
    }

    /// Executes one command of a script, and writes its reply. If this throws, the whole script must fail.
    package func execute(_ arguments: Arguments, in keyspace: any Keyspace, reply: ReplyWriter) throws(ExceededLimit) {
        budget.reset()
        publisher.reset()
        guard let info = arguments.first.flatMap(CommandTable.find) else {
            let detail = CommandTable.unknownCommandError(arguments).dropFirst("ERR ".count)
            return reply.error("ERR Unknown Redis command called from script: \(detail)")
        }
        guard info.accepts(argumentCount: arguments.count) else {
            return reply.error("ERR Wrong number of args calling Redis command from script")
        }
        guard info.isAllowedInScripts else {
            if info.group == .scans { throw ExceededLimit(.scanInScript) }
            let code = Self.allowedInScriptsOfRedis.contains(info.session) ? "LIMIT" : "ERR"
            return reply.error("\(code) This Redis command is not allowed from script")
        }
        let replyLimit = reply.output.count + max(keyspace.maxValueBytes, Self.usualReplyBytes)
        do throws(RunFailure) {
            try execute(info, arguments, in: keyspace, reply: reply, replyLimit: replyLimit)
        } catch {
            // Only script commands fail in another way, and a script cannot call them.
            if case .limit(let limit) = error { throw limit }
        }
    }

    private func execute(
        _ info: CommandInfo?,
        _ arguments: Arguments,
        in keyspace: any Keyspace,
        reply: ReplyWriter,
        replyLimit: Int
    ) throws(RunFailure) {
        let start = reply.output.count
        do {
            try budget.spend(32 + 4 * arguments.count)
            guard let info else { throw CommandError(CommandTable.unknownCommandError(arguments)) }
            guard info.accepts(argumentCount: arguments.count) else { throw CommandError(info.arityError) }
            guard let body = info.row.pointee.body else {
                throw CommandError("ERR '\(info.name)' works only on a connection to the Redis port")
            }
            // Check a script's keys for reading only, because it may not write all of them. Each write is checked when
            // the script makes it.
            let writing = info.writes && !info.needsScriptWorker
            for index in info.keyIndices(in: arguments) {
                try budget.spend(4)
                if let obstacle = keyspace.obstacle(to: arguments[index], writing: writing) {
                    throw obstacle.error
                }
            }
            try body(
                Call(
                    info: info,
                    arguments: arguments,
                    keyspace: keyspace,
                    reply: reply,
                    replyLimit: replyLimit,
                    interpreter: self
                )
            )
        } catch {
            reply.output.truncate(to: start)
            if let failure = error as? RunFailure { throw failure }
            if let limit = error as? ExceededLimit { throw .limit(limit) }
            reply.error((error as? CommandError)?.text ?? "ERR \(error)")
        }
    }

    private func takeCommand(from rest: inout Bytes) throws(RunFailure) -> Arguments {
        guard case .complete(let arguments, let length) = parser.parse(rest), !arguments.isEmpty else {
            throw .malformed
        }
        rest = rest.part(length..<rest.count)
        return arguments
    }

    private func count(_ commands: Bytes) throws(RunFailure) -> Int {
        var rest = commands
        var count = 0
        while !rest.isEmpty {
            _ = try takeCommand(from: &rest)
            count += 1
        }
        return count
    }
}

extension KeyObstacle {
    var error: any Error {
        switch self {
        case .denied: CommandError("NOPERM this user has no permissions to access one of the keys used as arguments")
        case .otherSlot: CommandError("CROSSSLOT Keys in request don't hash to the same slot")
        case .tooLong: ExceededLimit(.key)
        case .readOnly: CommandError("ERR Write commands are not allowed from read-only scripts.")
        }
    }
}
