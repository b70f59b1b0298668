internal import KVMetadata
internal import KVRedisCommands
import KVRedisKeys

/// A value of Redis' setting `notify-keyspace-events`: which events go to which of their two channels.
struct EventClasses {
    static let all = EventClasses(letters: "AKE")
    static let none = EventClasses(letters: "")
    /// The events that Redis would send, and the port does not. Those of missing commands and of eviction never happen.
    static let missingEvents = ["new", "keymiss"]
    static let unsupported = "ShardKV does not support the events 'new' and 'keymiss'"
    /// What `A` stands for, in Redis' order.
    private static let classLetters = "g$lshzxetd"

    /// The value as CONFIG GET shows it.
    let letters: String

    /// The start of the channels that are named after a key, and carry the event.
    func keyspace(_ database: Int) -> [UInt8]? {
        letters.contains("K") ? Array("__keyspace@\(database)__:".utf8) : nil
    }

    /// The start of the channels that are named after an event, and carry the key.
    func keyevent(_ database: Int) -> [UInt8]? {
        letters.contains("E") ? Array("__keyevent@\(database)__:".utf8) : nil
    }

    func contains(_ event: KeyEvent) -> Bool { letters.contains("A") || letters.contains(event.letter) }
}

extension EventClasses {
    init(parsing bytes: Bytes) throws(ErrorReply) {
        let given = Set(Set(bytes).map { Character(Unicode.Scalar($0)) })
        guard given.isSubset(of: "AKE" + Self.classLetters) else {
            let code = given.isSubset(of: "AKEnm" + Self.classLetters) ? "LIMIT" : "ERR"
            throw ErrorReply("\(code) \(Self.unsupported): use letters of 'AKE\(Self.classLetters)'")
        }
        let hasAll = given.contains("A") || given.isSuperset(of: Self.classLetters)
        letters = (hasAll ? "A" : Self.classLetters.filter(given.contains)) + "KE".filter(given.contains)
    }
}

extension Client {
    /// What CONFIG SET has last chosen for a database with this client's token, at any node. So one application's
    /// choice neither silences nor floods another.
    func requestedEvents(in database: Int) -> EventClasses? {
        port.host.subscribers.eventLetters(of: grant.name, in: database).map(EventClasses.init(letters:))
    }
}
