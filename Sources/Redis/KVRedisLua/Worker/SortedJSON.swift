import KVRedisCommands
import KVWire

/// Sorts the members of each object in the text that `cjson.encode` has written, which is valid and has no spaces.
struct SortedJSON {
    private let text: OutputBuffer
    private var position = 0

    /// Implements `sort_json(text)`.
    static func sort(_ stack: LuaStack) -> Int32 {
        try? stack.pushString { output in
            output.append(stack.bytes(at: 1))
            var json = SortedJSON(text: output)
            json.sortList(isObject: false)
        }
        return 1
    }

    /// Moves to the end of an object, an array or the text.
    private mutating func sortList(isObject: Bool) {
        let bytes = text.bytes
        var members: [Range<Int>] = []
        var start = position
        while position < bytes.count {
            let character = bytes[position]
            position += 1
            switch character {
            case UInt8(ascii: "\""):
                while position < bytes.count, bytes[position] != UInt8(ascii: "\"") {
                    position += bytes[position] == UInt8(ascii: "\\") ? 2 : 1
                }
                position += 1
            case UInt8(ascii: "{"), UInt8(ascii: "["): sortList(isObject: character == UInt8(ascii: "{"))
            case UInt8(ascii: ",") where isObject:
                if members.isEmpty { members.reserveCapacity(8) }
                members.append(start..<position - 1)
                start = position
            case UInt8(ascii: "}"), UInt8(ascii: "]"):
                if members.isEmpty { return }
                members.append(start..<position - 1)
                return text.sort(parts: members, gap: 1)
            default: break
            }
        }
    }
}
