import ArgumentParser
import KVSecurity
import KVSharding

struct TokenCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "token",
        abstract: "Make a token for a client, and list it in the servers' file.",
        discussion: """
            Prints a new token, and adds its SHA-256 to the end of the file. Servers reload their --tokens FILE \
            within a second.

            A name has at most two tokens: a third one revokes the oldest. So clients can switch without an outage. \
            To revoke a leaked token, delete its line.

            EXAMPLES
              shardkv token web --allow read,write --file tokens > web.token
              shardkv get color --token-file web.token
            """
    )

    @Argument(help: "Whose token it is.")
    var name: String

    @Option(help: "read, write, administer, or several with commas; without it, what the name's newest token allows.")
    var allow: Permissions?

    @Option(help: "The servers' file of tokens, which is made if it is not there.", completion: .file())
    var file: String

    func validate() throws {
        if name.isEmpty || name.contains(where: { $0.isWhitespace || $0 == "#" }) {
            throw ValidationError("a name has neither spaces nor #")
        }
    }

    func run() throws {
        let token = AccessToken.random()
        try FollowedFile.withLock(file) {
            var list = try TokenFile(path: file)
            let hasRevoked = try list.add(token.digest, for: name, allow: allow)
            try list.write()
            if hasRevoked { StandardStream.note("warning: the oldest token of \(name) is revoked; a name has two") }
        }
        try StandardStream.output.write("\(token.text)\n")
    }
}

extension Permissions: ExpressibleByArgument {
    package init?(argument: String) { self.init(argument) }
}
