import ArgumentParser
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
        let lines = try TokenFile.read(path).split(whereSeparator: \.isNewline)
        let secrets = lines.map { line -> String in line.filter { !$0.isWhitespace } }.filter { !$0.isEmpty }
        let shortest = secrets.map(\.utf8.count).min() ?? 0
        guard shortest >= Self.leastBytes else {
            throw CommandFailure(
                "a secret in \(path) is too short: \(shortest) bytes (at least \(Self.leastBytes) in each line); "
                    + "make one with openssl rand -hex 32"
            )
        }
        return secrets.joined(separator: "\n")
    }
}
