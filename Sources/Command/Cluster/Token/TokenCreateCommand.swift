import ArgumentParser
import KVMetadata
import KVOperations
import KVShardMap
import KVWire

struct TokenCreateCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "create",
        abstract: "Create an access token, and add it to the tokens file.",
        discussion: """
            Prints a new token, and appends its SHA-256 hash to the file. If the output is a file, only you can read \
            it afterward. Servers reload their --tokens file within one second. You can omit the word create.

            A name can have two tokens, so that you can rotate tokens without downtime. Creating a third token revokes \
            the oldest, so the command asks for confirmation first. A name has one set of rights: --allow, --prefix \
            and --all-keys also change its other token and its certificate.

            EXAMPLES
              shardkv token web --allow read,write --file tokens > web.token
              shardkv token shop --allow read,write --prefix shop: --prefix '{shop:' --file tokens > shop.token
              shardkv token web --file tokens > web.new && mv web.new web.token     # begins a rotation
              shardkv get color --token-file web.token
            """
    )

    @Argument(help: "The name of the application or user.")
    var name: String

    @Option(
        help: """
            Comma-separated permissions: read, write, administer, backup. (default: the permissions of the newest \
            token with this name)
            """
    )
    var allow: Permissions?

    @Option(
        help: ArgumentHelp(
            "Restrict the token to keys with this prefix. May be repeated.",
            discussion: """
                Write any byte as %XX. By default, the token inherits the prefixes of the newest token with this name.
                """
        ),
        transform: { text in
            if let prefix = KeyPrefix(text), !text.hasSuffix("*") { return prefix }
            throw ValidationError("give a literal key prefix, without a wildcard; write %25 for % and %2A for *")
        }
    )
    var prefix: [KeyPrefix] = []

    @Flag(help: "Allow all keys instead of inheriting the prefixes of the newest token with this name.")
    var allKeys = false

    @OptionGroup var confirmation: Confirmation

    @OptionGroup var json: JSONOption

    @Option(help: "The servers' tokens file. It is created if it does not exist.", completion: .file())
    var file: String

    func validate() throws {
        if allKeys, !prefix.isEmpty { throw ValidationError("Give either --prefix or --all-keys") }
        if name.isEmpty || name.contains(where: { $0.isWhitespace || $0 == "#" }) {
            throw ValidationError("a name must not contain spaces or #")
        }
    }

    func run() throws {
        try StandardStream.output.makePrivate()
        let token = AccessToken.random()
        let prefixes = prefix.isEmpty && !allKeys ? nil : prefix
        // Ask before taking the lock, so that an unanswered prompt cannot block a revocation.
        var preview = try TokenFile(path: file)
        let confirmed = entries(in: preview)
        if try preview.add(token.digest, for: name, allow: allow, prefixes: prefixes) { try confirmRevocation() }
        try FollowedFile.withLock(file) {
            var list = try TokenFile(path: file)
            let mayRevoke = confirmation.isGiven || entries(in: list) == confirmed
            if try list.add(token.digest, for: name, allow: allow, prefixes: prefixes), !mayRevoke {
                throw CommandFailure("nothing was changed: another command has just changed the tokens of \(name)")
            }
            try list.write()
        }
        try json.print(["name": name, "token": token.text], or: "\(token.text)\n")
    }

    private func entries(in list: TokenFile) -> [String] { list.credentials.filter { $0.name == name }.map(\.line) }

    private func confirmRevocation() throws(CommandFailure) {
        if !confirmation.isGiven, StandardStream.output.isEmptyFile {
            StandardStream.note(
                "warning: if the output file held a token, the shell has already erased it; "
                    + "unless you confirm, the file stays empty, and clients cannot start with it"
            )
        }
        let loss = "revoke the older of the two tokens of \(name), and lock out the clients that still use it"
        try confirmation.require(toAccept: [loss], isJSON: json.isOn)
    }
}

extension Permissions: ExpressibleByArgument {
    package init?(argument: String) { self.init(argument) }
}
