import KVCore
import KVMetadata
import KVShardMap

/// The ACLs from the server's token file, reloaded when the file changes. If it becomes invalid or empty, the last
/// valid rules stay, but its revocations still apply.
struct FollowedRules {
    enum Change {
        case none
        case loaded(changes: [String])
        case refused(String, changes: [String])
    }

    /// How long the nodes need to notice a file that has reached all of them at once.
    private static let settlingTime = Duration.seconds(3)

    private let path: String
    let rules: AccessRules
    private var seen: FileSnapshot.Identity?
    private var fingerprint: String
    private var settlesAt = ContinuousClock.now

    init(path: String) throws(StartFailure) {
        self.path = path
        seen = FileSnapshot.Identity(path: path)
        rules = AccessRules(try Self.read(path))
        fingerprint = rules.listed.fingerprint
    }

    var inForce: TokensInForce { TokensInForce(fingerprint: fingerprint, isNew: .now < settlesAt) }

    /// Reloads the file if it has changed. Each version of the file is reported only once.
    mutating func poll() -> Change {
        let identity = FileSnapshot.Identity(path: path)
        if identity == seen { return .none }
        seen = identity
        do throws(StartFailure) {
            let list = try Self.read(path)
            let old = rules.listed
            if list.isEmpty, !old.isEmpty { throw StartFailure("\(path) lists no token") }
            // A revocation does not wait for the comparison of two long lists.
            rules.replace(with: list)
            let changes = list.changes(since: old)
            if !changes.isEmpty {
                fingerprint = list.fingerprint
                settlesAt = .now + Self.settlingTime
            }
            return .loaded(changes: changes)
        } catch {
            // Neither a bad line nor a bad byte elsewhere in the file may void a revocation.
            let content = TextFile.droppingMark(from: (try? FileSnapshot(path: path))?.content ?? [])
            let before = rules.revoke(AccessList.revocations(in: String(decoding: content, as: UTF8.self)))
            return .refused(error.message, changes: before.map(rules.current.changes) ?? [])
        }
    }

    /// Makes the next `poll` read the file even if it seems unchanged.
    mutating func forgetFile() { seen = nil }

    private static func read(_ path: String) throws(StartFailure) -> AccessList {
        let text: String
        do throws(ShardMapError) { text = try TextFile.read(path) } catch { throw StartFailure(error.summary) }
        do throws(AccessList.Fault) { return try AccessList(text) } catch { throw StartFailure("\(path): \(error)") }
    }
}
