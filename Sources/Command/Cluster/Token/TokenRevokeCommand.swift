import ArgumentParser
import KVMetadata
import KVOperations

struct TokenRevokeCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "revoke",
        abstract: "Remove a name from the tokens file, and report hosts that still need the change.",
        discussion: """
            Removes the tokens and the certificate with this name. You cannot remove the last administrator. Revoked \
            credentials remain valid on a node until the node has the new file. The command exits with code 0 once the \
            file is written. To verify that all nodes have the file, check the exit code of shardkv token list.

            EXAMPLES
              shardkv token revoke web --file tokens
              shardkv token revoke web --older --file tokens     # ends a rotation
            """
    )

    private struct Document: Encodable {
        let name: String
        let rollout: TokenRollout
    }

    @Argument(help: "The name whose tokens to revoke.")
    var name: String

    @Flag(help: "Revoke only the older of the two tokens with this name.")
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
