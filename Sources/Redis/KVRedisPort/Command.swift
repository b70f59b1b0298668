internal import KVRedisCommands
import KVRedisKeys
internal import KVWire

/// A Redis command with its own copy of its name and arguments, so that it can outlive the connection's input buffer.
struct Command {
    let info: CommandInfo
    /// The name, then the arguments.
    let words: [[UInt8]]

    init(_ info: CommandInfo, _ arguments: Arguments) {
        self.info = info
        words = arguments.map(Array.init)
    }

    /// - Parameter name: must be listed in `CommandTable`.
    init(_ name: String, _ arguments: [[UInt8]] = []) {
        words = [Array(name.utf8)] + arguments
        info = words[0].withUnsafeBytes(CommandTable.find)!
    }

    /// An estimate of the command's memory, in bytes.
    var heldBytes: Int { Self.heldBytes(of: words) }
    /// Its length as RESP, in bytes.
    var encodedBytes: Int { words.reduce(3 + String(words.count).count) { $0 + 5 + String($1.count).count + $1.count } }

    static func heldBytes(of words: some Sequence<some Collection<UInt8>>) -> Int {
        words.reduce(64) { $0 + 48 + $1.count }
    }

    /// Lends `body` a copy of the words, which is on the stack if they are short.
    func withArguments<Result>(_ body: (Arguments) -> Result) -> Result {
        withUnsafeTemporaryAllocation(of: UInt8.self, capacity: words.reduce(0) { $0 + $1.count }) { text in
            withUnsafeTemporaryAllocation(of: Bytes.self, capacity: words.count) { arguments in
                var next = text.baseAddress!
                for (index, word) in words.enumerated() {
                    next.initialize(from: word, count: word.count)
                    arguments.initializeElement(at: index, to: Bytes(start: next, count: word.count))
                    next += word.count
                }
                return body(Arguments(UnsafeBufferPointer(rebasing: arguments[..<words.count])))
            }
        }
    }

    /// Returns a RESP array of bulk strings.
    static func encode(_ words: [[UInt8]]) -> [UInt8] { encode(each: [words]) }

    /// Returns one RESP array of bulk strings for each command.
    static func encode(each commands: some Sequence<[[UInt8]]>) -> [UInt8] {
        let writer = ReplyWriter(OutputBuffer(capacity: OutputBuffer.sessionBytes), resp3: false)
        for words in commands {
            writer.array(words.count)
            for word in words { writer.bulk(word) }
        }
        return withExtendedLifetime(writer.output) { Array($0.bytes) }
    }
}

/// Whether some keys fall into no, one or several Redis Cluster hash slots.
enum Slots: Equatable {
    case none
    case one(Int)
    case several

    init(of info: CommandInfo, _ arguments: Arguments) {
        self = info.keyIndices(in: arguments).reduce(.none) { $0.union(.one(HashSlot.of(key: arguments[$1]))) }
    }

    var only: Int? { if case .one(let slot) = self { slot } else { nil } }

    func union(_ other: Slots) -> Slots { self == .none ? other : other == .none || other == self ? self : .several }
}

extension [UInt8] {
    var hashSlot: Int { withUnsafeBytes(HashSlot.of) }
}
