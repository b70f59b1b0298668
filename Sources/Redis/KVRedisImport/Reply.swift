import KVOperations
import KVRedisCommands

typealias Command = RedisKey.Command

/// A reply in RESP2, from a Redis server or from the cluster.
enum Reply: Sendable {
    case string([UInt8])
    case integer(Int)
    case null
    case error(String)
    case array([Reply])

    /// - Parameter next: returns the next element, whose bytes must stay valid until it is called again.
    init(reading next: () throws -> ReplyReader.Element) rethrows {
        switch try next() {
        case .bulk(let bytes), .status(let bytes): self = .string(Array(bytes))
        case .integer(let number): self = .integer(number)
        case .error(let bytes): self = .error(bytes.text)
        case .array(let count): self = .array(try (0..<count).map { _ in try Reply(reading: next) })
        default: self = .null
        }
    }

    var bytes: [UInt8] { if case .string(let bytes) = self { bytes } else { [] } }
    var text: String { String(decoding: bytes, as: UTF8.self) }
    var integer: Int? { if case .integer(let number) = self { number } else { nil } }
    var error: String? { if case .error(let text) = self { text } else { nil } }
    var elements: [Reply] { if case .array(let elements) = self { elements } else { [] } }

    /// The fields of an array in which each name is followed by its value.
    var pairs: [String: String] {
        Dictionary(elements.batches(of: 2).map { ($0[0].text, $0[$0.count - 1].text) }) { first, _ in first }
    }
}

func command(_ words: String...) -> Command { words.map { Array($0.utf8) } }
