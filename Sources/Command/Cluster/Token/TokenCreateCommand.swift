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
            and --all-keys also change its other token and its certificate. The command lists those changes, and asks \
            first if they add rights.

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
        if name.isEmpty || name.contains(where: { $0.isWhitespace || $0 == "#" }) || !AccessList.isValid(name: name) {
            throw ValidationError("a name must not contain spaces, control characters or #")
        }
    }

    func run() throws {
        try StandardStream.output.makePrivate()
        let token = AccessToken.random()
        let prefixes = prefix.isEmpty && !allKeys ? nil : prefix
        // Ask before taking the lock, so that an unanswered prompt cannot block a revocation.
        var preview = try TokenFile(path: file)
        let confirmed = entries(in: preview)
        try confirm(try add(token, prefixes: prefixes, to: &preview).losses)
        var changes: [RightsChange] = []
        try FollowedFile.withLock(file) {
            var list = try TokenFile(path: file)
            let isConfirmed = confirmation.isGiven || entries(in: list) == confirmed
            let effects = try add(token, prefixes: prefixes, to: &list)
            if !effects.losses.isEmpty, !isConfirmed {
                throw CommandFailure("nothing was changed: another command has just changed the tokens of \(name)")
            }
            try list.write()
            changes = effects.changes
        }
        for change in changes { StandardStream.note("changed \(change.text)") }
        try json.print(["name": name, "token": token.text], or: "\(token.text)\n")
    }

    private func entries(in list: TokenFile) -> [AccessList.Credential] { list.credentials.filter { $0.name == name } }

    /// Adds the token. Returns how that changes the name's other credentials, and what needs a confirmation.
    private func add(_ token: AccessToken, prefixes: [KeyPrefix]?, to list: inout TokenFile)
        throws(CommandFailure) -> (changes: [RightsChange], losses: [String])
    {
        let before = entries(in: list)
        let revokes = try list.add(token.digest, for: name, allow: allow, prefixes: prefixes)
        let after = entries(in: list)
        let changes = before.filter { !after.contains($0) }.compactMap { old in
            after.first { $0.proof == old.proof }.map { RightsChange(old: old, new: $0) }
        }
        var losses = changes.filter { $0.new.exceeds($0.old) }.map { "widen \($0.text)" }
        if revokes {
            losses.append("revoke the older of the two tokens of \(name), and lock out the clients that still use it")
        }
        return (changes, losses)
    }

    private func confirm(_ losses: [String]) throws(CommandFailure) {
        if losses.isEmpty { return }
        if !confirmation.isGiven, StandardStream.output.isEmptyFile {
            StandardStream.note(
                "warning: if the output file held a token, the shell has already erased it; "
                    + "unless you confirm, the file stays empty, and clients cannot start with it"
            )
        }
        try confirmation.require(toAccept: losses, isJSON: json.isOn)
    }
}

/// An existing credential before and after it has taken the rights of its name's new token.
private struct RightsChange {
    let old: AccessList.Credential
    let new: AccessList.Credential

    var text: String {
        let proof = old.proof == .certificate ? "certificate" : "token \(old.digest.description.prefix(8))"
        return "the \(proof) of \(old.name) from \(Self.rights(of: old)) to \(Self.rights(of: new))"
    }

    private static func rights(of credential: AccessList.Credential) -> String {
        let prefixes = credential.prefixes.map { "prefix \($0)" }.joined(separator: ", ")
        return "\(credential.permissions) (\(prefixes.isEmpty ? "all keys" : prefixes))"
    }
}

extension Permissions: ExpressibleByArgument {
    package init?(argument: String) {
        let form = "Write read, write, administer or backup, or several of them with commas, such as read,write"
        guard let permissions = Permissions(argument) ?? UsageAdvice.refuseValue(expecting: form) else { return nil }
        self = permissions
    }
}
