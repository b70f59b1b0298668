import ArgumentParser
import KVMetadata
import KVOperations

struct TokenRevokeCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "revoke",
        abstract: "Remove a name from the tokens file, and say which hosts still lack the change.",
        discussion: """
            It removes the name's tokens and its certificate, but never the last administrator. They keep working at \
            each node that lacks the new file. The exit code is 0 once the file is written; that of shardkv token list \
            says whether all nodes have it.

            EXAMPLES
              shardkv token revoke web --file tokens
              shardkv token revoke web --older --file tokens     # ends a rotation
            """
    )

    private struct Document: Encodable {
        let name: String
        let rollout: TokenRollout
    }

    @Argument(help: "Whose tokens to revoke.")
    var name: String

    @Flag(help: "Only the older of the name's two tokens.")
    var older = false

    @Option(help: "The servers' tokens file.", completion: .file())
    var file: String

    @OptionGroup var json: JSONOption

    @OptionGroup var options: ClientOptions

    func run() async throws {
        var list = AccessList()
        try FollowedFile.withLock(file) {
            var tokens = try TokenFile(existing: file)
            try tokens.revoke(name, onlyOlder: older)
            list = try tokens.accessList()
            try tokens.write()
        }
        let rollout = await TokenRollout(of: list, options)
        let removed = older ? "the older token of \(name)" : name
        try json.print(Document(name: name, rollout: rollout), or: "removed \(removed) from \(file)\n\(rollout.text)")
    }
}
