import ArgumentParser
import KVMetadata
import KVOperations

struct TokenListCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "list",
        abstract: "List the tokens in a file, and report hosts that do not have this file.",
        discussion: """
            Each token is identified by the start of its SHA-256 hash. The exit code is 1 unless all nodes confirm \
            that they have exactly these tokens.

            EXAMPLES
              shardkv token list --file tokens
            """
    )

    private struct Row: Encodable {
        let name: String
        let permissions: String
        let proof: String
        let prefixes: [String]

        init(_ credential: AccessList.Credential) {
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
        let rows = tokens.credentials.map(Row.init)
        var table = TextTable(header: ["name", "permissions", "proof", "keys"])
        for row in rows {
            let keys = row.prefixes.isEmpty ? "all" : row.prefixes.joined(separator: " ")
            table.append([row.name, row.permissions, row.proof, keys])
        }
        try json.print(Document(tokens: rows, rollout: rollout), or: "\(table.text)\n\(rollout.text)")
        if !rollout.complete { throw CommandFailure("", exitCode: 1) }
    }
}
