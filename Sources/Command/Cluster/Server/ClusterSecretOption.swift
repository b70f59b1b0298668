import ArgumentParser
import KVOperations

/// The option that reads the cluster's secret from a file, so that the registry (the metadata store) holds only its
/// fingerprint.
struct ClusterSecretOption: ParsableArguments {
    private static let leastBytes = 32

    @Option(
        help: ArgumentHelp(
            """
            A file with the secret by which servers authenticate each other. All nodes need the same one, from the \
            cluster's first start. During a rotation it has two lines: the first is used, and both are accepted. \
            (default: a random secret in the registry)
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
