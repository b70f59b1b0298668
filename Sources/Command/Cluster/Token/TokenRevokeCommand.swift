import ArgumentParser
import KVMetadata
import KVOperations

struct TokenRevokeCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "revoke",
        abstract: "Revoke the tokens and the certificate of a name for good.",
        discussion: """
            Replaces their lines with "# revoked HASH". As soon as one node has the file, all nodes refuse them, \
            whatever their own files say. You cannot revoke the last administrator. The command exits with code 0 once \
            the file is written. To verify that all nodes have the file, check the exit code of shardkv token list.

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

    @Flag(
        help: """
            Revoke only the older of the two tokens with this name. The command asks first if that token has an open \
            connection, or was used in the last minute. It also asks unless every node reports on that, which needs \
            the permission administer.
            """
    )
    var older = false

    @OptionGroup var confirmation: Confirmation

    @Option(help: "The servers' tokens file.", completion: .file())
    var file: String

    @OptionGroup var json: JSONOption

    @OptionGroup var options: ClientOptions

    func run() async throws {
        // Ask before taking the lock, so that an unanswered prompt cannot block a revocation.
        let checked = older ? try await confirmOlderToken() : nil
        var list = AccessList()
        try FollowedFile.withLock(file) {
            var tokens = try TokenFile(existing: file)
            if older, tokens.olderToken(of: name) != checked {
                throw CommandFailure("nothing was changed: another command has just changed the tokens of \(name)")
            }
            try tokens.revoke(name, onlyOlder: older)
            list = try tokens.accessList()
            try tokens.write()
        }
        let rollout = await TokenRollout(of: list, options)
        let removed = older ? "the older token of \(name)" : name
        try json.print(Document(name: name, rollout: rollout), or: "removed \(removed) from \(file)\n\(rollout.text)")
    }

    /// Returns the name's older token, once the operator has accepted the loss of any clients that still use it.
    private func confirmOlderToken() async throws -> AccessList.Credential? {
        var tokens = try TokenFile(existing: file)
        let token = tokens.olderToken(of: name)
        let list = try tokens.accessList()
        try tokens.revoke(name, onlyOlder: true)
        guard let token, !confirmation.isGiven else { return token }
        // Wrong options must not pass for a cluster that cannot be reached.
        _ = try options.connector()
        let usage = await TokenRollout(of: list, options).usage(of: token)
        try confirmation.require(toAccept: losses(given: usage), isJSON: json.isOn)
        return token
    }

    private func losses(given usage: TokenUsage?) -> [String] {
        if let usage, usage.isInUse {
            let state = usage.connections > 0 ? "is in use" : "was used in the last minute"
            return ["lock out the clients of the older token of \(name), which \(state) (\(usage.text))"]
        }
        if let usage, usage.isComplete || usage.isRevoked { return [] }
        return [
            "lock out any clients of the older token of \(name), whose use is unknown "
                + "(every node must report it, and only administrators get those reports)"
        ]
    }
}
