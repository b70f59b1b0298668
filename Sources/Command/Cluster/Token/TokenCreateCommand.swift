import ArgumentParser
import KVMetadata
import KVOperations
import KVShardMap
import KVWire

struct TokenCreateCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "create",
        abstract: "Make a token for a client, and list it in the servers' file.",
        discussion: """
            Prints a new token, and adds its SHA-256 to the end of the file. Servers reload their --tokens FILE \
            within a second.

            A name has at most two tokens, so that clients can switch without an outage. A third token revokes the \
            oldest, so the command asks for confirmation first. The word create can be left out.

            EXAMPLES
              shardkv token web --allow read,write --file tokens > web.token
              shardkv token shop --allow read,write --prefix shop: --prefix '{shop:' --file tokens > shop.token
              shardkv get color --token-file web.token
            """
    )

    @Argument(help: "Whose token it is.")
    var name: String

    @Option(help: "read, write, administer, backup, or several with commas. (default: as the name's newest token)")
    var allow: Permissions?

    @Option(
        help: ArgumentHelp(
            "Limit the token to the keys that begin with this text; repeat it for more prefixes.",
            discussion: "%XX stands for any byte. The default is the limit of the name's newest token."
        ),
        transform: { text in
            if let prefix = KeyPrefix(text), !text.hasSuffix("*") { return prefix }
            throw ValidationError("give the keys' first bytes, without a wildcard; write %25 for % and %2A for *")
        }
    )
    var prefix: [KeyPrefix] = []

    @Flag(help: "Allow all keys, although the name's newest token is limited to prefixes.")
    var allKeys = false

    @OptionGroup var confirmation: Confirmation

    @OptionGroup var json: JSONOption

    @Option(help: "The servers' tokens file. It is created if it does not exist.", completion: .file())
    var file: String

    func validate() throws {
        if allKeys, !prefix.isEmpty { throw ValidationError("Give either --prefix or --all-keys") }
        if name.isEmpty || name.contains(where: { $0.isWhitespace || $0 == "#" }) {
            throw ValidationError("a name has neither spaces nor #")
        }
    }

    func run() throws {
        let token = AccessToken.random()
        try FollowedFile.withLock(file) {
            var list = try TokenFile(path: file)
            let prefixes = prefix.isEmpty && !allKeys ? nil : prefix
            let hasRevoked = try list.add(token.digest, for: name, allow: allow, prefixes: prefixes)
            if hasRevoked {
                let loss = "revoke the older of the two tokens of \(name), and lock out the clients that still use it"
                try confirmation.require(toAccept: [loss], isJSON: json.isOn)
            }
            try list.write()
        }
        try json.print(["name": name, "token": token.text], or: "\(token.text)\n")
    }
}

extension Permissions: ExpressibleByArgument {
    package init?(argument: String) { self.init(argument) }
}
