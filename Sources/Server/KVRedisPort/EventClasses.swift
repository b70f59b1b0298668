internal import KVRedis
internal import Synchronization

/// A value of Redis' setting `notify-keyspace-events`: which events go to which of their two channels.
struct EventClasses {
    /// All that the port has.
    static let allLetters = "gxKE"
    static let all = EventClasses(letters: Set(allLetters.utf8))
    static let none = EventClasses(letters: [])
    static let unsupported = "ShardKV has only the events 'del' and 'expired'"

    private let letters: Set<UInt8>

    /// The start of the channels that are named after a key, and carry the event.
    func keyspace(_ database: Int) -> [UInt8]? { has("K") ? Array("__keyspace@\(database)__:".utf8) : nil }
    /// The start of the channels that are named after an event, and carry the key.
    func keyevent(_ database: Int) -> [UInt8]? { has("E") ? Array("__keyevent@\(database)__:".utf8) : nil }
    var events: [[UInt8]] {
        Feed.Removal.allCases.filter { has($0 == .expired ? "x" : "g") }.map { Array($0.rawValue.utf8) }
    }

    private func has(_ letter: Unicode.Scalar) -> Bool { letters.contains(UInt8(ascii: letter)) }
}

extension EventClasses {
    init(parsing text: Bytes) throws(ErrorReply) {
        letters = Set(text)
        guard letters.isSubset(of: Self.all.letters) else {
            throw ErrorReply("ERR \(Self.unsupported): use letters of '\(Self.allLetters)'")
        }
    }
}

/// The events that CONFIG SET has turned on at this node. Only patterns such as `*`, which do not ask for events by
/// name, depend on it. So a Sentinel client's `*` does not get every expiry of the cluster.
final class RequestedEvents: Sendable {
    let classes = Mutex(EventClasses.none)
}
