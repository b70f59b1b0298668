internal import KVRedisCommands

/// A nested reply as a value, so that it can be written as a literal.
enum Reply: ExpressibleByStringInterpolation, ExpressibleByIntegerLiteral, ExpressibleByArrayLiteral,
    ExpressibleByDictionaryLiteral
{
    case null
    case text(String)
    case status(String)
    case verbatim(String)
    case integer(Int)
    case array([Reply])
    case map([(String, Reply)])

    init(stringLiteral text: String) { self = .text(text) }
    init(integerLiteral number: Int) { self = .integer(number) }
    init(arrayLiteral elements: Reply...) { self = .array(elements) }
    init(dictionaryLiteral pairs: (String, Reply)...) { self = .map(pairs) }

    func write(to writer: ReplyWriter) {
        switch self {
        case .null: writer.nullArray()
        case .text(let text): writer.bulk(text)
        case .status(let text): writer.status(text)
        case .verbatim(let text): writer.verbatim(text)
        case .integer(let number): writer.integer(number)
        case .array(let elements):
            writer.array(elements.count)
            for element in elements { element.write(to: writer) }
        case .map(let pairs):
            writer.map(pairs.count)
            for (name, value) in pairs {
                writer.bulk(name)
                value.write(to: writer)
            }
        }
    }
}
