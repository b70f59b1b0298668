import ArgumentParser
import KVOperations
import KVShardMap
import KVStatus
import ShardKV

struct ShellCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "shell",
        abstract: "Run commands interactively or from standard input, one per line.",
        discussion: """
            COMMANDS
            \(ShellRequest.commands.map { "  \($0.usage)\n      \($0.effect)" }.joined(separator: "\n"))

            A TTL is a duration such as 250ms, 60s or 7d, a number of milliseconds, or none. A TEST is absent, \
            present, value VALUE, or version NUMBER. A write prints OK, or (refused) if its test or limit fails. For \
            example, 'delete KEY if present' shows whether the key existed. A transaction prints the branch that it \
            took (then or else), and one result per executed command. To renew a lock, use 'touch KEY TTL if value \
            OWNER'. To release it, use 'delete KEY if value OWNER'.

            Quotes work as in redis-cli: put a KEY or VALUE in single quotes, or in double quotes with escapes such as \
            \\n \\" \\\\ and \\xNN (any byte). Values are printed in quotes if they would otherwise be ambiguous. After an \
            error, the shell prints 'ERROR CODE message' and continues. A line longer than 100 MiB ends the shell.

            On a terminal, the shell supports line editing, which you can configure in ~/.editrc. The last 1000 lines \
            are saved in ~/.shardkv_history. Set SHARDKV_HISTORY to use another file, or to an empty value to disable \
            the history.

            EXIT CODE
              0    success
              2    a command from a file or pipe failed
              141  standard output was closed

            EXAMPLES
              shardkv shell
              printf 'set a "two words"\\nget a\\n' | shardkv shell
            """
    )

    @OptionGroup var replicate: ReplicateOption

    @OptionGroup var database: DatabaseOption

    @OptionGroup var options: ClientOptions

    func validate() throws { try replicate.check(options) }

    func run() async throws {
        // Start the editor before the client, because the terminal truncates long typed-ahead lines until the editor
        // controls it.
        let editor = LineEditor()
        defer { editor?.close() }
        let input: any LineSource = editor ?? LineReader()
        try await options.withSession(replicate.apply) { session throws(CommandFailure) in
            var lineNumber = 0
            var failures = 0
            var firstFailedLine: Int?
            reading: while let line = try await input.next() {
                lineNumber += 1
                switch await perform(lineNumber == 1 ? Array(TextFile.droppingMark(from: line)) : line, session) {
                case .reply(let bytes):
                    try StandardStream.output.writeReply(bytes)
                case .failure(let code, let message):
                    failures += 1
                    firstFailedLine = firstFailedLine ?? lineNumber
                    try StandardStream.output.writeReply(Array("ERROR \(code) \(message.onOneLine)\n".utf8))
                case .quit:
                    break reading
                }
            }
            // Fail only if the input is not interactive. On a terminal, the user has already seen the failures.
            if editor == nil, let firstFailedLine {
                throw CommandFailure("commands that failed: \(failures), the first in line \(firstFailedLine)")
            }
        }
    }

    private enum Outcome {
        case reply([UInt8])
        case failure(code: String, message: String)
        case quit

        static func line(_ words: [[UInt8]]) -> Outcome { .reply(Quoting.line(words)) }
    }

    private func perform(_ line: [UInt8], _ session: ClusterSession) async -> Outcome {
        do {
            let request = try ShellRequest(line: line) { hint in
                // Piped input, such as the output of `shardkv contents`, would get a hint for every line.
                if StandardStream.input.isTerminal { StandardStream.hint(hint) }
            }
            return try await perform(request, KeyValueAccess(session, database: database.number))
        } catch let failure as CommandFailure {
            return .failure(code: "UNKNOWN", message: failure.message)
        } catch let error as ShellSyntaxError {
            let advice = line.contains(UInt8(ascii: "\r")) ? "; a line must end in LF or CRLF, and not in CR" : ""
            return .failure(code: "INVALID_ARGUMENT", message: error.message + advice)
        } catch let error as ShardKVError {
            return .failure(code: "\(error.code)", message: error.message)
        } catch {
            return .failure(code: "INTERNAL", message: "\(error)")
        }
    }

    private func perform(_ request: ShellRequest, _ access: KeyValueAccess) async throws -> Outcome {
        switch request {
        case .nothing: return .reply([])
        case .quit: return .quit
        case .help: return .reply(Array(ShellRequest.helpText.utf8))
        case .operation(let operation): return .line([operation.reply(try await access.perform(operation))])
        case .transact(let transaction): return .line(transaction.replies(try await access.commit(transaction)))
        case .ttl(let key): return .line([(try await access.ttl(of: key)?.description ?? "(nil)").bytes])
        case .keys(let prefix):
            let keys = try await access.keys(withPrefix: prefix).reduce(into: Set<[UInt8]>()) { $0.insert($1.key) }
            let words = keys.sorted { $0.lexicographicallyPrecedes($1) }.map { Quoting.reply($0) }
            return .line(words.isEmpty ? [Quoting.reply(nil)] : words)
        case .watch(let key):
            _ = try await access.store.watch(key).first { _ in true }
            return .line([Quoting.reply(try await access.get(key))])
        case .lock(let key, let owner, let ttl):
            let claim = LockClaim(key: key, owner: owner, ttl: ttl, wait: .seconds(10), ticket: 0)
            guard case .granted(let token) = try await access.store.claim(claim, options: CallOptions()) else {
                return .line([Array("(refused)".utf8)])
            }
            return .line([Array("\(token)".utf8)])
        }
    }
}
