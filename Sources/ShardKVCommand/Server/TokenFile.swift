import Glibc
import KVSecurity
import KVSharding

/// The servers' file of tokens, as the command changes it: other lines stay as they are.
struct TokenFile {
    private let path: String
    private var lines: [Substring]

    /// A file that is not there is empty.
    init(path: String) throws(CommandFailure) {
        self.path = path
        guard access(path, F_OK) == 0 else {
            lines = []
            return
        }
        lines = try Self.read(path).split(whereSeparator: \.isNewline)
    }

    static func read(_ path: String) throws(CommandFailure) -> String {
        do throws(ShardMapError) { return String(decoding: try FileSnapshot(path: path).content, as: UTF8.self) } catch
        {
            throw CommandFailure(error.summary)
        }
    }

    /// Adds a token, in the place of the name's oldest one if there are two.
    /// For `allow` and `prefixes`, nil means those of the newest one.
    /// - Returns: whether it took that place.
    mutating func add(_ token: TokenDigest, for name: String, allow: Permissions?, prefixes: [KeyPrefix]? = nil)
        throws(CommandFailure) -> Bool
    {
        var known: [(line: Int, entry: AccessList.Credential)] = []
        do throws(AccessList.Fault) {
            for (index, line) in lines.enumerated() {
                guard let entry = try AccessList.entry(line, number: index + 1), entry.name == name,
                    case .token = entry.proof
                else { continue }
                known.append((index, entry))
            }
        } catch { throw CommandFailure("\(path): \(error)") }
        guard let permissions = allow ?? known.last?.entry.permissions else {
            throw CommandFailure("\(name) has no token yet: say what it may do, such as --allow read,write")
        }
        var credential = AccessList.Credential(name: name, permissions: permissions, proof: .token(token))
        credential.prefixes = prefixes ?? known.last?.entry.prefixes ?? []
        if permissions.contains(.administer), !credential.prefixes.isEmpty {
            throw CommandFailure(AccessList.limitedAdministrator)
        }
        lines.append(Substring(credential.line))
        guard known.count >= AccessList.maxTokensPerName else { return false }
        lines.remove(at: known[0].line)
        return true
    }

    /// Lists the name of a client's certificate. A name that is listed keeps its line, with any limits in it.
    /// - Parameter allow: nil = the name must be listed already.
    mutating func listCertificate(_ name: String, allow: Permissions?) throws(CommandFailure) {
        let entries = lines.compactMap { try? AccessList.entry($0, number: 0) }
        if let listed = entries.first(where: { $0.name == name && $0.proof == .certificate }) {
            if allow == nil || allow == listed.permissions { return }
            throw CommandFailure("\(name) has the permissions \(listed.permissions): to change them, edit \(path)")
        }
        guard let allow else { throw CommandFailure("\(name) is new: say what it may do, such as --allow read,write") }
        lines.append(Substring(AccessList.Credential(name: name, permissions: allow, proof: .certificate).line))
    }

    /// Servers see the file before or after the change.
    func write() throws(CommandFailure) {
        try FollowedFile.replace(path, with: lines.joined(separator: "\n") + "\n", mode: 0o600)
    }
}
