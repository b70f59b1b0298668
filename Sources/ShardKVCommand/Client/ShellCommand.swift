import ArgumentParser
import ShardKV
import ShardKVServer

struct ShellCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "shell",
        abstract: "Read commands, a line each, and print a line for each.",
        discussion: """
            COMMANDS
              get KEY                  prints the value, or (nil)
              set KEY VALUE [TTL_MS]   prints OK; the value lives TTL_MS milliseconds, or for ever without it or with none
              add KEY VALUE            sets a key that has no value; prints OK, or (exists)
              delete KEY               prints OK
              help, quit
            A KEY or VALUE is bare, or in double quotes with the escapes \\n \\" \\\\ and \\xNN for any byte. Values are \
            printed in quotes where they would be ambiguous bare. An error is a line too: ERROR CODE message; the shell \
            goes on. Lines may be 100 MiB long.

            On a terminal lines are edited with the usual keys, and the last 1000 are kept in ~/.shardkv_history, or in \
            the file that SHARDKV_HISTORY names (empty = none). ~/.editrc may change the keys.

            EXIT CODE
              0 · 2 if a command from a file or a pipe failed · 141 if nobody reads the replies

            EXAMPLES
              shardkv shell
              printf 'set a "two words"\\nget a\\n' | shardkv shell
            """
    )

    @OptionGroup var durability: DurabilityOption

    @OptionGroup var options: ClientOptions

    func run() async throws {
        // Before the client: a terminal that no editor has taken yet cuts long lines.
        let editor = LineEditor()
        defer { editor?.close() }
        let input: any LineSource = editor ?? LineReader()
        try await options.withClient(durability.apply) { client throws(CommandFailure) in
            let access = KeyValueAccess(client, options)
            var failures = 0
            reading: while let line = try await input.next() {
                switch await perform(line, access) {
                case .reply(let bytes):
                    try StandardStream.output.writeReply(bytes)
                case .failure(let code, let message):
                    failures += 1
                    try StandardStream.output.writeReply(Array("ERROR \(code) \(message.onOneLine)\n".utf8))
                case .quit:
                    break reading
                }
            }
            // On a terminal, the user has already seen the failures.
            if editor == nil, failures > 0 { throw CommandFailure("commands that failed: \(failures)") }
        }
    }

    private enum Outcome {
        case reply([UInt8])
        case failure(code: String, message: String)
        case quit

        static let ok = reply(Array("OK\n".utf8))
    }

    private func perform(_ line: LineSplitter.Line, _ access: KeyValueAccess) async -> Outcome {
        guard case .text(let bytes) = line else {
            return .failure(code: "INVALID_ARGUMENT", message: "the line is longer than 100 MiB")
        }
        do {
            switch try ShellRequest(line: bytes) {
            case .nothing: return .reply([])
            case .quit: return .quit
            case .help: return .reply(Array(ShellRequest.helpText.utf8))
            case .get(let key):
                let value = try await access.get(key)
                return .reply((value.map(Quoting.reply) ?? Array("(nil)".utf8)) + [UInt8(ascii: "\n")])
            case .set(let key, let value, let ttl):
                try await access.set(key, value, ttl: ttl)
                return .ok
            case .add(let key, let value):
                let version = try await access.set(key, value, ttl: nil, if: .absent)
                return version == nil ? .reply(Array("(exists)\n".utf8)) : .ok
            case .delete(let key):
                try await access.delete(key)
                return .ok
            }
        } catch let error as ShellSyntaxError {
            return .failure(code: "INVALID_ARGUMENT", message: error.message)
        } catch let error as ShardKVError {
            return .failure(code: "\(error.code)", message: error.message)
        } catch {
            return .failure(code: "INTERNAL", message: "\(error)")
        }
    }
}
