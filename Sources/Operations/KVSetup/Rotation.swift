import KVMetadata
import KVOperations
import KVShardMap

/// The replacement of both CAs and of the cluster's secret, in stages that are installed one after the other. Hosts in
/// neighbouring stages accept each other, so there is no outage.
///
/// Meanwhile `operator/rotation/old` and `new` have the two sets of files, and those in `operator/` are derived.
package struct Rotation: Codable, Equatable {
    package enum Stage: Int, Codable {
        /// The new CAs and the new secret are accepted, and the old ones are used.
        case trust = 1
        /// The new ones are used, and the old ones are still accepted.
        case use
        /// Only the new ones are accepted.
        case revoke
    }

    private static let folder = "rotation"
    private static let authorities = ["ca", "etcd-ca"]
    /// The files that list all that is accepted. Their first entry is the one in use.
    private static let lists = authorities.map { "\($0).pem" } + ["secret"]
    private static let keys = authorities.map { "\($0).key" }

    package private(set) var stage = Stage.trust
    /// Whether all hosts run with this stage.
    var isInstalled = false
    /// The labels of the hosts that have left since the rotation began. They may know the new keys too.
    var departedHosts: [String] = []

    /// Begins a rotation, and generates the new files.
    /// - Parameter own: the folder `operator/`.
    init(in own: PrivateFolder) throws {
        try Self.deleteFiles(in: own)
        let (old, new) = try Self.sets(in: own)
        for name in Self.lists + Self.keys { try old.write(name, own.read(name)) }
        for name in Self.authorities { _ = try CertificateAuthority(name, in: new, creates: true) }
        try new.write("secret", ClusterSecret.random() + "\n")
    }

    mutating func advance() throws(CommandFailure) {
        guard isInstalled, let next = Stage(rawValue: stage.rawValue + 1) else {
            throw CommandFailure(
                "stage \(stage.rawValue) of the rotation is not on all hosts yet: "
                    + "run shardkv setup install FOLDER first"
            )
        }
        stage = next
        isInstalled = false
    }

    /// Writes the CAs and the secret of this stage into `operator/`.
    func apply(to own: PrivateFolder) throws {
        let (old, new) = try Self.sets(in: own)
        let accepted =
            switch stage {
            case .trust: [old, new]
            case .use: [new, old]
            case .revoke: [new]
            }
        for name in Self.lists {
            let lines = try accepted.flatMap { try $0.read(name).split(whereSeparator: \.isNewline) }
            try own.write(name, lines.joined(separator: "\n") + "\n")
        }
        for name in Self.keys { try own.write(name, accepted[0].read(name)) }
    }

    /// What the operator does once this stage is installed.
    var advice: String {
        let next = "then run shardkv setup rotate FOLDER again"
        return switch stage {
        case .trust: "stage 1 of 3 is installed. Give all clients operator/ca.pem, which has both CAs; \(next)"
        case .use:
            "stage 2 of 3 is installed. Give each client that uses a certificate its new certificate from clients/; "
                + "\(next)"
        case .revoke where !departedHosts.isEmpty:
            "stage 3 of 3 is installed, but \(departedHosts.listed) left during the rotation, and may have the new "
                + "keys. Give all clients operator/ca.pem; \(next), through all three stages"
        case .revoke: "the old keys are revoked. Give all clients operator/ca.pem, which has only the new CA"
        }
    }

    static func deleteFiles(in own: PrivateFolder) throws(CommandFailure) { try own.delete(folder) }

    private static func sets(in own: PrivateFolder) throws(CommandFailure) -> (old: PrivateFolder, new: PrivateFolder) {
        (try PrivateFolder(own["\(folder)/old"]), try PrivateFolder(own["\(folder)/new"]))
    }
}
