internal import KVRedis

/// A command that owns its words, for use off the fast path.
struct Command {
    let info: CommandInfo
    /// The name, then the arguments.
    let words: [[UInt8]]

    init(_ info: CommandInfo, _ arguments: Arguments) {
        self.info = info
        words = arguments.map(Array.init)
    }

    /// - Parameter name: of a command in the table.
    init(_ name: String, _ arguments: [[UInt8]] = []) {
        words = [Array(name.utf8)] + arguments
        info = words[0].withUnsafeBytes(CommandTable.find)!
    }

    /// Its memory, by estimate.
    var heldBytes: Int { words.reduce(64) { $0 + 48 + $1.count } }
    var slots: Slots { withArguments { Slots(of: info, $0) } }

    func withArguments<Result>(_ body: (Arguments) -> Result) -> Result {
        defer { withExtendedLifetime(words) {} }
        return words.map(\.stableBytes).withUnsafeBufferPointer { body(Arguments($0)) }
    }

    /// Returns a RESP array of bulk strings.
    static func encode(_ words: [[UInt8]]) -> [UInt8] {
        words.reduce(into: Array("*\(words.count)\r\n".utf8)) { bytes, word in
            bytes += "$\(word.count)\r\n".utf8
            bytes += word
            bytes += "\r\n".utf8
        }
    }
}

/// The hash slots of some keys.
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
    /// The array's storage, which stays in its place while the array lives unchanged.
    var stableBytes: Bytes { withUnsafeBytes { $0 } }
    var hashSlot: Int { withUnsafeBytes(HashSlot.of) }
}
