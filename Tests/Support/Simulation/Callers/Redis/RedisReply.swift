/// A reply in RESP2 or RESP3, as a client sees it. The parser shares no code with the server.
enum RedisReply: Equatable {
    case status(String)
    case error(String)
    case integer(Int)
    /// A bulk string, a verbatim string or a double.
    case text(String)
    case null
    /// An array, a set, a push, or the keys and values of a map.
    case list([RedisReply])
    /// The connection has ended, or the client has given up, before the reply came.
    case lost

    struct Malformed: Error {}

    /// What a client without a connection answers itself.
    static let unsent = RedisReply.error("TRYAGAIN no connection")

    /// The command may have happened, or may still happen.
    var isInDoubt: Bool { self == .lost || words == ["-INDETERMINATE"] }
    /// The command has certainly not happened, for a reason that faults explain.
    var isRefusal: Bool { words == ["-TRYAGAIN"] || words == ["-OOM"] }
    /// The node has not reached the command's shard in time.
    var isOutage: Bool {
        guard case .error(let text) = self, words == ["-TRYAGAIN"] || isInDoubt else { return false }
        return !["not executed, because", "only in part"].contains { text.firstRange(of: $0) != nil }
    }
    var elements: [RedisReply] { if case .list(let elements) = self { elements } else { [] } }
    var text: String? { if case .text(let text) = self { text } else { nil } }

    /// The reply without its nesting, in which the two protocols differ. An error keeps only its code.
    var words: [String] {
        switch self {
        case .status(let text): ["+" + text]
        case .error(let text): ["-" + text.prefix { $0 != " " }]
        case .integer(let number): [":\(number)"]
        case .text(let text): [text]
        case .null: ["_"]
        case .list(let elements): elements.flatMap(\.words)
        case .lost: ["?"]
        }
    }

    /// Removes the first reply from `input`. Returns nil, and removes nothing, if that reply is incomplete.
    /// - Returns: with the reply, each version of the protocol that alone has one of its types.
    static func take(from input: inout ArraySlice<UInt8>) throws(Malformed) -> (RedisReply, versions: Set<Int>)? {
        var rest = input
        var versions: Set<Int> = []
        guard let reply = try read(&rest, &versions) else { return nil }
        input = rest
        return (reply, versions)
    }

    private static func read(_ rest: inout ArraySlice<UInt8>, _ versions: inout Set<Int>) throws(Malformed)
        -> RedisReply?
    {
        guard let end = rest.firstIndex(of: UInt8(ascii: "\n")) else { return nil }
        guard end >= rest.startIndex + 2, rest[end - 1] == UInt8(ascii: "\r") else { throw Malformed() }
        let kind = Unicode.Scalar(rest[rest.startIndex])
        let line = String(decoding: rest[rest.startIndex + 1..<end - 1], as: UTF8.self)
        rest = rest[(end + 1)...]
        if "_,=~>%".unicodeScalars.contains(kind) { versions.insert(3) }
        if line == "-1", kind == "$" || kind == "*" { versions.insert(2) }
        switch (kind, Int(line)) {
        case ("+", _): return .status(line)
        case ("-", _): return .error(line)
        case (",", _): return .text(line)
        case (":", let number?): return .integer(number)
        case ("_", nil), ("$", -1), ("*", -1): return .null
        case ("$", let count?) where count >= 0, ("=", let count?) where count >= 0:
            guard rest.count >= count + 2 else { return nil }
            guard rest.dropFirst(count).starts(with: "\r\n".utf8) else { throw Malformed() }
            defer { rest = rest.dropFirst(count + 2) }
            return .text(String(latin1: rest.prefix(count)))
        case (_, let count?) where count >= 0 && "*~>%".unicodeScalars.contains(kind):
            var elements: [RedisReply] = []
            for _ in 0..<(kind == "%" ? 2 * count : count) {
                guard let element = try read(&rest, &versions) else { return nil }
                elements.append(element)
            }
            return .list(elements)
        default: throw Malformed()
        }
    }
}

/// The callers' words have one character for each byte, so that they can hold any bytes.
extension String {
    init(latin1 bytes: ArraySlice<UInt8>) {
        let isASCII = bytes.allSatisfy { $0 < 128 }
        self = isASCII ? String(decoding: bytes, as: UTF8.self) : String(bytes.map { Character(Unicode.Scalar($0)) })
    }

    var latin1: [UInt8] { unicodeScalars.map { UInt8($0.value) } }
}
