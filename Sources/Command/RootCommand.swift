import ArgumentParser
import Glibc
import KVOperations
import KVRevision
import KVTLS

/// The entry point of `shardkv`. It parses the arguments, runs a subcommand, and maps its errors to exit codes.
@main
struct RootCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "shardkv",
        abstract: "A sharded, replicated key-value store.",
        discussion: """
            Select a cluster with --url or the SHARDKV_URL environment variable. Alternatively, pass a shard map file \
            with --shardmap or SHARDKV_SHARDMAP. By default, commands connect to 127.0.0.1:9000.

            EXAMPLES
              export SHARDKV_URL=shardkv://10.0.0.1:9000,10.0.0.2:9000
              shardkv set greeting hello --ttl 60s
              shardkv get greeting
              shardkv status

            SHELL COMPLETION (bash, zsh or fish)
              source <(shardkv --generate-completion-script bash)

            EXIT CODE
              0   success
              1   a negative answer: no value, a refused condition or limit, a node is down
              2   an error, such as an unreachable cluster; see standard error
              3   a critical problem in the cluster
              64  invalid arguments
              docs/reference/command-line.md has the full table.
            """,
        version: "shardkv \(Version.ofThisBuild)",
        groupedSubcommands: [
            CommandGroup(
                name: "Key",
                subcommands: [
                    GetCommand.self, SetCommand.self, DeleteCommand.self, IncrementCommand.self, TouchCommand.self,
                    TTLCommand.self, KeysCommand.self, WatchCommand.self, TransactCommand.self, LockCommand.self,
                    ShellCommand.self,
                ]
            ),
            CommandGroup(
                name: "Cluster",
                subcommands: [
                    SetupCommand.self, InitCommand.self, ServerCommand.self, StatusCommand.self, TopCommand.self,
                    NodeCommand.self, PlanCommand.self, PolicyCommand.self, SettingsCommand.self, TokenCommand.self,
                    RegistryCommand.self, RedisCommand.self,
                ]
            ),
            CommandGroup(
                name: "Data",
                subcommands: [
                    BackupCommand.self, RestoreCommand.self, ExportCommand.self, RecoverCommand.self,
                    ContentsCommand.self, LogCommand.self,
                ]
            ),
            CommandGroup(name: "Tool", subcommands: [ExplainCommand.self, ShardMapCommand.self, StressCommand.self]),
        ]
    )

    /// The package's release number.
    enum Version {
        static let current = "0.6.0"
        static let debugMark = "+debug"

        /// The version that --version and a server's status report, such as `0.6.0+04cf513f`. It has the revision,
        /// and marks a build without optimization.
        static var ofThisBuild: String {
            #if DEBUG
                "\(current)\(debugMark).\(sourceRevision())"
            #else
                "\(current)+\(sourceRevision())"
            #endif
        }
    }

    static func main() async {
        StandardStream.fillClosed()
        // Ignore SIGPIPE, so that a write to a closed pipe fails with EPIPE instead of killing the process.
        signal(SIGPIPE, SIG_IGN)
        OpenSSL.disableCleanupAtExit()
        var words = RawArgument.words
        ServerCommand.becomeScriptWorker(ifAskedBy: words)
        let variables = words.first == ServerCommand.configuration.commandName ? ServerVariables() : nil
        if let variables { words.insert(contentsOf: variables.options, at: 1) }
        VariableAdvice.warnings(about: ServerVariables.environment, isServer: variables != nil)
            .forEach(StandardStream.note)
        do {
            if words.first == LockSupervisor.word { try LockSupervisor.run(Array(words.dropFirst())) }
            if let fault = variables?.fault ?? UsageAdvice.unknownCommand(in: words) {
                throw CommandFailure(fault, exitCode: ExitCode.validationFailure.rawValue)
            }
            var command = try await asyncParseAsRoot(words)
            if var asyncCommand = command as? any AsyncParsableCommand {
                try await asyncCommand.run()
            } else {
                try command.run()
            }
        } catch let failure as CommandFailure {
            if !failure.message.isEmpty { StandardStream.note(failure.line) }
            Glibc.exit(failure.exitCode)
        } catch {
            end(with: error, words, variables)
        }
    }

    /// Exits after an error, or after a request for help.
    private static func end(with error: any Error, _ words: [String], _ variables: ServerVariables?) -> Never {
        switch exitCode(for: error) {
        case .failure:
            // The error is not from the argument parser. Exit with 2, because 1 means "not found".
            StandardStream.note(CommandFailure("\(error)").line)
            Glibc.exit(2)
        case .validationFailure:
            let message = fullMessage(for: error)
            let advice = UsageAdvice.takeExpectedForm() ?? UsageAdvice.dash(in: words)
            StandardStream.note([message, advice, variables?.advice].compactMap(\.self).joined(separator: "\n"))
            Glibc.exit(ExitCode.validationFailure.rawValue)
        default:
            exit(withError: error)
        }
    }
}
