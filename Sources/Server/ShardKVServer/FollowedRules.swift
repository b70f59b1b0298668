import KVCluster
import KVCore
import KVSharding

/// The ACLs from the server's token file, reloaded when the file changes. If it becomes invalid, the last valid rules
/// stay.
struct FollowedRules {
    enum Change {
        case none
        case loaded
        case refused(String)
    }

    private let path: String
    let rules: AccessRules
    private var seen: FileSnapshot.Identity?

    init(path: String) throws(StartFailure) {
        self.path = path
        seen = FileSnapshot.Identity(path: path)
        rules = AccessRules(try Self.load(path))
    }

    /// Reloads the file if it has changed. Each version of the file is reported only once.
    mutating func poll() -> Change {
        let identity = FileSnapshot.Identity(path: path)
        if identity == seen { return .none }
        seen = identity
        do throws(StartFailure) {
            rules.replace(with: try Self.load(path))
            return .loaded
        } catch { return .refused(error.message) }
    }

    /// Makes the next `poll` read the file even if it seems unchanged.
    mutating func forgetFile() { seen = nil }

    private static func load(_ path: String) throws(StartFailure) -> AccessList {
        let text: String
        do throws(ShardMapError) { text = String(decoding: try FileSnapshot(path: path).content, as: UTF8.self) } catch
        {
            throw StartFailure(error.summary)
        }
        do throws(AccessList.Fault) { return try AccessList(text) } catch { throw StartFailure("\(path): \(error)") }
    }
}
