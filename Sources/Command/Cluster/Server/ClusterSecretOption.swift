import ArgumentParser

/// The option that reads the cluster's secret from a file, so that the registry (the metadata store) holds only its
/// fingerprint.
struct ClusterSecretOption: ParsableArguments {
    private static let leastBytes = 32

    @Option(
        help: ArgumentHelp(
            """
            A file with the secret by which servers authenticate each other. All nodes need the same one, from the \
            cluster's first start. (default: a random secret in the registry)
            """,
            valueName: "file"
        ),
        completion: .file()
    )
    var clusterSecretFile: String?

    /// Reads the secret, or returns nil if the option is not given.
    func read() throws(CommandFailure) -> String? {
        guard let path = clusterSecretFile else { return nil }
        let secret = try TokenFile.read(path).filter { !$0.isWhitespace }
        guard secret.utf8.count >= Self.leastBytes else {
            throw CommandFailure(
                "the secret in \(path) is too short: \(secret.utf8.count) bytes (at least \(Self.leastBytes)); "
                    + "make one with openssl rand -hex 32"
            )
        }
        return secret
    }
}
