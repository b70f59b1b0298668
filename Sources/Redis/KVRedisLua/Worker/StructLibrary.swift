import CLuaJIT
import Glibc
import KVRedisCommands
import KVWire

/// Redis' library `struct`, with the sizes and the byte order of x86-64.
enum StructLibrary {
    /// Reads the options of a format one by one.
    private struct Format {
        enum Option {
            case number(NumberFormat.Kind)
            /// `c`: a string of a fixed size. With the size 0 it is packed whole, and unpacked by the preceding number.
            case characters
            /// `s`: a string that ends with a zero byte.
            case terminated
            /// `x`
            case zero
            /// Any other character, which `apply` must get.
            case control(UInt8)
        }

        private let text: Bytes
        private var position = 0
        private var alignment = 1
        private(set) var isBigEndian = false

        init(_ text: Bytes) { self.text = text }

        /// Returns the next option and its size, or nil at the end.
        @inline(__always)
        mutating func next() throws(LibraryError) -> (option: Option, size: Int)? {
            guard position < text.count, case let character = text[position], character != 0 else { return nil }
            position += 1
            switch character {
            case UInt8(ascii: "b"): return (.number(.signed), 1)
            case UInt8(ascii: "B"): return (.number(.unsigned), 1)
            case UInt8(ascii: "h"): return (.number(.signed), 2)
            case UInt8(ascii: "H"): return (.number(.unsigned), 2)
            case UInt8(ascii: "i"): return (.number(.signed), try integerSize())
            case UInt8(ascii: "I"): return (.number(.unsigned), try integerSize())
            case UInt8(ascii: "l"): return (.number(.signed), 8)
            case UInt8(ascii: "L"), UInt8(ascii: "T"): return (.number(.unsigned), 8)
            case UInt8(ascii: "f"): return (.number(.float), 4)
            case UInt8(ascii: "d"): return (.number(.float), 8)
            case UInt8(ascii: "c"): return (.characters, try number(or: 1))
            case UInt8(ascii: "s"): return (.terminated, 0)
            case UInt8(ascii: "x"): return (.zero, 1)
            default: return (.control(character), 0)
            }
        }

        /// The number of zeros before an option that follows `offset` bytes.
        @inline(__always)
        func padding(before option: Option, size: Int, at offset: Int) -> Int {
            guard alignment > 1, size > 0, case .number = option else { return 0 }
            let mask = min(size, alignment) - 1
            return (mask + 1 - (offset & mask)) & mask
        }

        mutating func apply(control: UInt8) throws(LibraryError) {
            switch control {
            case UInt8(ascii: " "): break
            case UInt8(ascii: "<"): isBigEndian = false
            case UInt8(ascii: ">"): isBigEndian = true
            case UInt8(ascii: "!"):
                alignment = try number(or: 8)
                if alignment.nonzeroBitCount != 1 { throw LibraryError("alignment \(alignment) is not a power of 2") }
            default: throw LibraryError("invalid format option '\(Unicode.Scalar(control))'", argument: 1)
            }
        }

        @inline(__always)
        private mutating func integerSize() throws(LibraryError) -> Int {
            let size = try number(or: 4)
            if size > 32 { throw LibraryError("integral size \(size) is larger than limit of 32") }
            return size
        }

        @inline(__always)
        private mutating func number(or fallback: Int) throws(LibraryError) -> Int {
            let start = position
            var number = 0
            while position < text.count, case let digit = text[position] &- UInt8(ascii: "0"), digit < 10 {
                number = 10 * number + Int(digit)
                if number > Int32.max { throw LibraryError("integral size overflow") }
                position += 1
            }
            return position == start ? fallback : number
        }
    }

    private static var shortData: LibraryError { LibraryError("data string too short", argument: 2) }

    static func push(onto stack: LuaStack) {
        stack.pushLibrary([
            "pack": { LuaStack(state: $0).run("pack", StructLibrary.pack) },
            "unpack": { LuaStack(state: $0).run("unpack", StructLibrary.unpack) },
            "size": { LuaStack(state: $0).run("size", StructLibrary.size) },
        ])
    }

    private static func pack(_ stack: LuaStack) throws(LibraryError) -> Int32 {
        var format = Format(try stack.string(argument: 1))
        var argument: Int32 = 1
        // Redis reports the first missing value as nil.
        lua_pushnil(stack.state)
        try stack.pushString { output throws(LibraryError) in
            while let (option, size) = try format.next() {
                for _ in 0..<format.padding(before: option, size: size, at: output.count) { output.append(byte: 0) }
                switch option {
                case .number(let kind):
                    argument += 1
                    NumberFormat(kind: kind, size: size, isBigEndian: format.isBigEndian)
                        .write(try stack.number(argument: argument), to: output)
                case .characters, .terminated:
                    argument += 1
                    let text = try stack.string(argument: argument)
                    // Redis names the next argument.
                    if text.count < size { throw LibraryError("string too short", argument: argument + 1) }
                    output.append(size == 0 ? text : text.part(0..<size))
                    if case .terminated = option { output.append(byte: 0) }
                case .zero: output.append(byte: 0)
                case .control(let character): try format.apply(control: character)
                }
            }
        }
        return 1
    }

    private static func unpack(_ stack: LuaStack) throws(LibraryError) -> Int32 {
        let state = stack.state
        var format = Format(try stack.string(argument: 1))
        let data = try stack.string(argument: 2)
        var offset = try stack.integer(argument: 3, or: 1) - 1
        if offset == -1 { throw LibraryError("offset must be 1 or greater", argument: 3) }
        var count: Int32 = 0
        while let field = try format.next() {
            var size = field.size
            offset += format.padding(before: field.option, size: size, at: offset)
            guard offset >= 0, offset + size <= data.count else { throw shortData }
            // Lua guarantees a few free slots to each function.
            if count > LUA_MINSTACK - 3 { try stack.requireRoom(for: 2, orElse: "too many results") }
            switch field.option {
            case .number(let kind):
                let number = NumberFormat(kind: kind, size: size, isBigEndian: format.isBigEndian)
                lua_pushnumber(state, number.read(from: data, at: offset))
                count += 1
            case .characters:
                if size == 0 {
                    guard count > 0, lua_isnumber(state, -1) != 0 else {
                        throw LibraryError("format 'c0' needs a previous size")
                    }
                    size = lua_tonumber(state, -1).asSize
                    guard size >= 0, offset + size <= data.count else { throw shortData }
                    stack.pop()
                    count -= 1
                }
                stack.push(data.part(offset..<offset + size))
                count += 1
            case .terminated:
                guard let end = data[offset...].firstIndex(of: 0) else {
                    throw LibraryError("unfinished string in data")
                }
                stack.push(data.part(offset..<end))
                size = end + 1 - offset
                count += 1
            case .zero: break
            case .control(let character): try format.apply(control: character)
            }
            offset += size
        }
        lua_pushnumber(state, Double(offset + 1))
        return count + 1
    }

    private static func size(_ stack: LuaStack) throws(LibraryError) -> Int32 {
        var format = Format(try stack.string(argument: 1))
        var offset = 0
        while let (option, size) = try format.next() {
            switch option {
            case .terminated: throw LibraryError("option 's' has no fixed size", argument: 1)
            case .characters where size == 0: throw LibraryError("option 'c0' has no fixed size", argument: 1)
            case .control(let character) where isalnum(Int32(character)) == 0: try format.apply(control: character)
            default: offset += format.padding(before: option, size: size, at: offset) + size
            }
        }
        lua_pushnumber(stack.state, Double(offset))
        return 1
    }
}
