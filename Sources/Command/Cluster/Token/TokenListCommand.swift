import ArgumentParser
import KVMetadata
import KVOperations

struct TokenListCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "list",
        abstract: "List the tokens in a file with their last use, and report hosts that lack this file.",
        discussion: """
            Each token is identified by the start of its SHA-256 hash. The last use is known only to \
            administrators, and only since each node's start. The exit code is 1 unless all nodes confirm that they \
            have exactly these tokens.

            EXAMPLES
              shardkv token list --file tokens
            """
    )

    private struct Row: Encodable {
        enum CodingKeys: String, CodingKey {
            case name, permissions, proof, prefixes, connections, revoked
            case lastUseAgeMilliseconds = "last_use_age_ms"
        }

        let name: String
        let permissions: String
        let proof: String
        let prefixes: [String]
        let lastUseAgeMilliseconds: UInt64?
        let connections: Int?
        let revoked: Bool?

        init(_ credential: AccessList.Credential, _ usage: TokenUsage?) {
            lastUseAgeMilliseconds = usage?.ageMilliseconds
            connections = usage?.connections
            revoked = usage?.isRevoked
            name = credential.name
            permissions = "\(credential.permissions)"
            proof =
                if case .token(let digest) = credential.proof { String("\(digest)".prefix(8)) } else { "certificate" }
            prefixes = credential.prefixes.map(\.description)
        }
    }

    private struct Document: Encodable {
        let tokens: [Row]
        let rollout: TokenRollout
    }

    @Option(help: "The servers' tokens file.", completion: .file())
    var file: String

    @OptionGroup var json: JSONOption

    @OptionGroup var options: ClientOptions

    func run() async throws {
        let tokens = try TokenFile(existing: file)
        let rollout = await TokenRollout(of: try tokens.accessList(), options)
        let rows = tokens.credentials.map { Row($0, rollout.usage(of: $0)) }
        var table = TextTable(header: ["name", "permissions", "proof", "keys", "last use"])
        for (row, credential) in zip(rows, tokens.credentials) {
            let keys = row.prefixes.isEmpty ? "all" : row.prefixes.joined(separator: " ")
            table.append([row.name, row.permissions, row.proof, keys, rollout.usage(of: credential)?.text ?? "unknown"])
        }
        try json.print(Document(tokens: rows, rollout: rollout), or: "\(table.text)\n\(rollout.text)")
        if !rollout.complete { throw CommandFailure("", exitCode: 1) }
    }
}
