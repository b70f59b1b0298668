import ArgumentParser

struct TokenCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "token",
        abstract: "Make, list and revoke the tokens of clients.",
        discussion: """
            Each server follows its own --tokens FILE. After a change, run shardkv setup install, or copy the file to \
            all hosts.

            EXAMPLES
              shardkv token web --allow read,write --file tokens > web.token
              shardkv token list --file tokens
              shardkv token revoke web --file tokens
            """,
        subcommands: [TokenCreateCommand.self, TokenListCommand.self, TokenRevokeCommand.self],
        defaultSubcommand: TokenCreateCommand.self
    )
}
