import CLuaJIT
import KVRedisCommands
import KVWire

/// Redis' library `cmsgpack`: MessagePack without its binary and extension types.
enum MessagePackLibrary {
    static func push(onto stack: LuaStack) {
        stack.pushLibrary([
            "pack": { LuaStack(state: $0).run("pack", MessagePackLibrary.pack) },
            "unpack": { LuaStack(state: $0).run("unpack", MessagePackLibrary.unpackAll) },
            "unpack_one": { LuaStack(state: $0).run("unpack_one", MessagePackLibrary.unpackOne) },
            "unpack_limit": { LuaStack(state: $0).run("unpack_limit", MessagePackLibrary.unpackSome) },
        ])
    }

    private static func pack(_ stack: LuaStack) throws(LibraryError) -> Int32 {
        let count = lua_gettop(stack.state)
        if count == 0 { throw LibraryError("MessagePack pack needs input.", argument: 0) }
        try stack.requireRoom(for: 3 * Packer.maxDepth + 2, orElse: "too many arguments")
        try stack.pushString { output in
            for argument in 1...count { Packer(stack: stack, output: output).pack(at: argument, depth: 0) }
        }
        return 1
    }

    private static func unpackAll(_ stack: LuaStack) throws(LibraryError) -> Int32 {
        try unpack(stack, limit: 0, offset: 0)
    }

    private static func unpackOne(_ stack: LuaStack) throws(LibraryError) -> Int32 {
        try unpack(stack, limit: 1, offset: stack.integer(argument: 2, or: 0))
    }

    private static func unpackSome(_ stack: LuaStack) throws(LibraryError) -> Int32 {
        try unpack(stack, limit: stack.integer(argument: 2), offset: stack.integer(argument: 3, or: 0))
    }

    /// Returns up to `limit` values, after the offset of the rest or -1. With 0 and 0, it returns only all the values.
    private static func unpack(_ stack: LuaStack, limit: Int, offset: Int) throws(LibraryError) -> Int32 {
        let data = try stack.string(argument: 1)
        if offset < 0 || limit < 0 {
            throw LibraryError("Invalid request to unpack with offset of \(offset) and limit of \(data.count).")
        }
        if offset > data.count { throw LibraryError("Start offset \(offset) greater than input length \(data.count).") }
        let readsAll = limit == 0 && offset == 0
        var unpacker = Unpacker(stack: stack, data: data, offset: offset)
        var count: Int32 = 0
        while unpacker.offset < data.count, readsAll || count < limit {
            try unpacker.pushValue(depth: 0)
            count += 1
        }
        if readsAll { return count }
        lua_pushnumber(stack.state, unpacker.offset == data.count ? -1 : Double(unpacker.offset))
        lua_insert(stack.state, -count - 1)
        return count + 1
    }
}

private struct Packer {
    /// Tables that are nested more deeply are packed as nil, which also ends a cycle.
    static var maxDepth: Int32 { 16 }

    let stack: LuaStack
    let output: OutputBuffer
    private var state: OpaquePointer? { stack.state }

    /// - Parameter index: counts from the bottom of the stack.
    func pack(at index: Int32, depth: Int32) {
        switch lua_type(state, index) {
        case LUA_TNUMBER: pack(lua_tonumber(state, index))
        case LUA_TBOOLEAN: output.append(byte: lua_toboolean(state, index) != 0 ? 0xC3 : 0xC2)
        case LUA_TSTRING:
            let text = stack.bytes(at: index)
            if (32..<256).contains(text.count) {
                write(0xD9, Double(text.count), .unsigned, size: 1)
            } else {
                writeHeader(text.count, shortTag: 0xA0, shortLimit: 32, tag16: 0xDA)
            }
            output.append(text)
        case LUA_TTABLE where depth < Self.maxDepth: pack(table: index, depth: depth)
        default: output.append(byte: 0xC0)
        }
    }

    private func pack(_ number: Double) {
        guard let whole = Int64(exactly: number) else {
            let fitsFloat = Double(Float(number)) == number
            return write(fitsFloat ? 0xCA : 0xCB, number, .float, size: fitsFloat ? 4 : 8)
        }
        if (-32..<128).contains(whole) { return output.append(byte: UInt8(truncatingIfNeeded: whole)) }
        let bits = whole >= 0 ? 64 - whole.leadingZeroBitCount : 65 - (~whole).leadingZeroBitCount
        let power: UInt8 = bits <= 8 ? 0 : bits <= 16 ? 1 : bits <= 32 ? 2 : 3
        write((whole >= 0 ? 0xCC : 0xD0) + power, number, .signed, size: 1 << Int(power))
    }

    private func pack(table: Int32, depth: Int32) {
        let top = lua_gettop(state)
        let (count, isArray) = shape(of: table)
        guard !isArray else {
            writeHeader(count, shortTag: 0x90, shortLimit: 16, tag16: 0xDC)
            for index in 0..<Int32(count) {
                lua_rawgeti(state, table, index + 1)
                pack(at: top + 1, depth: depth + 1)
                stack.pop()
            }
            return
        }
        writeHeader(count, shortTag: 0x80, shortLimit: 16, tag16: 0xDE)
        var pairs: [Range<Int>] = []
        pairs.reserveCapacity(count)
        lua_pushnil(state)
        while lua_next(state, table) != 0 {
            let start = output.count
            pack(at: top + 1, depth: depth + 1)
            pack(at: top + 2, depth: depth + 1)
            pairs.append(start..<output.count)
            stack.pop()
        }
        output.sort(parts: pairs, gap: 0)
    }

    /// The number of a table's keys, and whether those are 1 to N.
    private func shape(of table: Int32) -> (count: Int, isArray: Bool) {
        var count = 0
        var greatest = 0
        lua_pushnil(state)
        while lua_next(state, table) != 0 {
            stack.pop()
            let index = lua_type(state, -1) == LUA_TNUMBER ? Int(exactly: lua_tonumber(state, -1)) ?? 0 : 0
            greatest = index < 1 ? .max : max(greatest, index)
            count += 1
        }
        return (count, count == greatest)
    }

    /// The tags of a type with a length of 16 and of 32 bits are neighbours.
    private func writeHeader(_ length: Int, shortTag: UInt8, shortLimit: Int, tag16: UInt8) {
        if length < shortLimit { return output.append(byte: shortTag + UInt8(length)) }
        write(length <= 0xFFFF ? tag16 : tag16 + 1, Double(length), .unsigned, size: length <= 0xFFFF ? 2 : 4)
    }

    private func write(_ tag: UInt8, _ number: Double, _ kind: NumberFormat.Kind, size: Int) {
        output.append(byte: tag)
        NumberFormat(kind: kind, size: size).write(number, to: output)
    }
}

private struct Unpacker {
    /// It bounds the recursion, and is the same as that of `cjson`.
    private static var maxDepth: Int { 1000 }

    let stack: LuaStack
    let data: Bytes
    var offset: Int
    private var state: OpaquePointer? { stack.state }

    mutating func pushValue(depth: Int) throws(LibraryError) {
        if depth > Self.maxDepth { throw LibraryError("stack overflow (too many nested tables)") }
        try stack.requireRoom(for: 2, orElse: "too many return values at once; use unpack_one or unpack_limit instead.")
        let tag = Int(data[try take(1).lowerBound])
        switch tag {
        case ..<0x80: lua_pushnumber(state, Double(tag))
        case ..<0x90: try pushMap(count: tag - 0x80, depth: depth)
        case ..<0xA0: try pushArray(count: tag - 0x90, depth: depth)
        case ..<0xC0: stack.push(data.part(try take(tag - 0xA0)))
        case 0xC0: lua_pushnil(state)
        case 0xC2, 0xC3: lua_pushboolean(state, Int32(tag - 0xC2))
        case 0xCA, 0xCB: lua_pushnumber(state, try number(.float, size: 4 << (tag - 0xCA)))
        case 0xCC...0xCE: lua_pushnumber(state, try number(.unsigned, size: 1 << (tag - 0xCC)))
        // Redis reads an unsigned number of 64 bits as a signed one.
        case 0xCF: lua_pushnumber(state, try number(.signed, size: 8))
        case 0xD0...0xD3: lua_pushnumber(state, try number(.signed, size: 1 << (tag - 0xD0)))
        case 0xD9...0xDB:
            let count = try length(size: 1 << (tag - 0xD9))
            stack.push(data.part(try take(count)))
        case 0xDC, 0xDD: try pushArray(count: length(size: 2 << (tag - 0xDC)), depth: depth)
        case 0xDE, 0xDF: try pushMap(count: length(size: 2 << (tag - 0xDE)), depth: depth)
        case 0xE0...: lua_pushnumber(state, Double(tag - 256))
        default: throw LibraryError("Bad data format in input.")
        }
    }

    private mutating func pushArray(count: Int, depth: Int) throws(LibraryError) {
        lua_createtable(state, Int32(min(count, 64)), 0)
        for index in 0..<count {
            try pushValue(depth: depth + 1)
            lua_rawseti(state, -2, Int32(index + 1))
        }
    }

    private mutating func pushMap(count: Int, depth: Int) throws(LibraryError) {
        lua_createtable(state, 0, Int32(min(count, 64)))
        for _ in 0..<count {
            try pushValue(depth: depth + 1)
            try pushValue(depth: depth + 1)
            // In Redis these errors come from Lua itself, and have no line.
            let type = lua_type(state, -2)
            if type == LUA_TNIL { throw LibraryError("table index is nil", hasLine: false) }
            if type == LUA_TNUMBER, lua_tonumber(state, -2).isNaN {
                throw LibraryError("table index is NaN", hasLine: false)
            }
            lua_rawset(state, -3)
        }
    }

    private mutating func take(_ count: Int) throws(LibraryError) -> Range<Int> {
        guard count <= data.count - offset else { throw LibraryError("Missing bytes in input.") }
        offset += count
        return offset - count..<offset
    }

    private mutating func number(_ kind: NumberFormat.Kind, size: Int) throws(LibraryError) -> Double {
        NumberFormat(kind: kind, size: size).read(from: data, at: try take(size).lowerBound)
    }

    private mutating func length(size: Int) throws(LibraryError) -> Int { Int(try number(.unsigned, size: size)) }
}
