import ArgumentParser
import KVCore
import KVOperations

/// The option that reads the cluster's secret from a file, so that the registry (the metadata store) holds only its
/// fingerprint.
struct ClusterSecretOption: ParsableArguments {
    private static let leastBytes = 32

    @Option(
        help: ArgumentHelp(
            """
            The file that contains the secret with which servers authenticate each other. All nodes must use the same \
            secret, beginning with the cluster's first start. During a rotation, the file has two lines: servers use \
            the first secret and accept both. (default: a random secret in the registry)
            """,
            valueName: "file"
        ),
        completion: .file()
    )
    var clusterSecretFile: String?

    /// Reads the secrets, one in each line, or returns nil if the option is not given.
    func read() throws(CommandFailure) -> String? {
        guard let path = clusterSecretFile else { return nil }
        let lines = try TokenFile.read(path).split(omittingEmptySubsequences: false, whereSeparator: \.isNewline)
        let advice = "make one with openssl rand -hex 32"
        var secrets: [String] = []
        for (number, line) in zip(1..., lines) {
            let secret = String(line.filter { !$0.isWhitespace })
            if secret.isEmpty { continue }
            if line.trimmed.hasPrefix("# ") {
                throw CommandFailure("\(path): line \(number) is a comment, but each line is a secret: delete it")
            }
            guard secret.utf8.count >= Self.leastBytes else {
                throw CommandFailure(
                    "\(path): the secret in line \(number) is too short: \(secret.utf8.count) bytes (at least "
                        + "\(Self.leastBytes) in each line); \(advice)"
                )
            }
            secrets.append(secret)
        }
        if secrets.isEmpty { throw CommandFailure("\(path) has no secret: \(advice)") }
        return secrets.joined(separator: "\n")
    }
}
