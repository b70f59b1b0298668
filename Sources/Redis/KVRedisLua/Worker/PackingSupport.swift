import CLuaJIT
import KVRedisCommands
import KVWire

/// The error that a function of `struct` or `cmsgpack` raises.
struct LibraryError: Error {
    let text: String
    /// The argument that is wrong, if the text is about one.
    var argument: Int32?
    /// Whether the script's line comes before the text.
    var hasLine = true

    init(_ text: String, argument: Int32? = nil, hasLine: Bool = true) {
        self.text = text
        self.argument = argument
        self.hasLine = hasLine
    }
}

/// How a number is packed into bytes.
struct NumberFormat {
    enum Kind { case signed, unsigned, float }

    let kind: Kind
    /// In bytes. Only the low 8 bytes of an integer count, and the others are packed as zeros.
    let size: Int
    var isBigEndian = true

    func write(_ number: Double, to output: OutputBuffer) {
        let bits: UInt64
        if kind == .float {
            bits = size == 4 ? UInt64(Float(number).bitPattern) : number.bitPattern
        } else {
            // C leaves a number that does not fit undefined. These are the results of Redis on x86-64.
            let whole = number.rounded(.towardZero)
            bits = UInt64(exactly: whole) ?? (whole > 0 ? 0 : UInt64(bitPattern: Int64(exactly: whole) ?? .min))
        }
        let bytes = output.reserve(size).assumingMemoryBound(to: UInt8.self)
        var index = 0
        while index < size {
            bytes[isBigEndian ? size - 1 - index : index] = UInt8(truncatingIfNeeded: bits >> (8 * index))
            index += 1
        }
        output.commit(size)
    }

    @inline(__always)
    func read(from bytes: Bytes, at offset: Int) -> Double {
        var bits: UInt64 = 0
        var index = 0
        while index < size {
            bits = bits &<< 8 | UInt64(bytes[offset + (isBigEndian ? index : size - 1 - index)])
            index += 1
        }
        switch kind {
        case .unsigned: return Double(bits)
        case .signed:
            let unusedBits = size < 8 ? 64 - 8 * size : 0
            return Double(Int64(bitPattern: bits << unusedBits) >> unusedBits)
        case .float:
            let number = size == 4 ? Double(Float(bitPattern: UInt32(bits))) : Double(bitPattern: bits)
            // LuaJIT keeps its other types in the payloads of NaNs, so a script must not choose one.
            return number.isNaN ? .nan : number
        }
    }
}

/// What the libraries that are written in Swift share. They check their arguments as Lua's own functions do.
extension LuaStack {
    /// A worker has one thread, and no library function calls Lua code.
    private nonisolated(unsafe) static let scratch = OutputBuffer(capacity: 4 << 10)

    /// Pushes a table of functions, each of which must return the result of `run`.
    func pushLibrary(_ functions: KeyValuePairs<String, lua_CFunction>) {
        lua_createtable(state, 0, Int32(functions.count))
        for (name, function) in functions {
            lua_pushcclosure(state, function, 0)
            lua_pushcclosure(state, call_host_function, 1)
            lua_setfield(state, -2, name)
        }
    }

    /// Runs the body of a library's function, which returns its number of results.
    @inline(__always)
    func run(_ name: StaticString, _ body: (LuaStack) throws(LibraryError) -> Int32) -> Int32 {
        do { return try body(self) } catch { return push(error, of: name) }
    }

    private func push(_ error: LibraryError, of function: StaticString) -> Int32 {
        lua_settop(state, 0)
        let text = error.argument.map { "bad argument #\($0) to '\(function)' (\(error.text))" } ?? error.text
        lua_pushstring(state, text)
        return Int32(error.hasLine ? HOST_ERROR : HOST_ERROR_WITHOUT_LINE)
    }

    /// Pushes the bytes that `fill` writes, as a string.
    func pushString(_ fill: (OutputBuffer) throws(LibraryError) -> Void) throws(LibraryError) {
        let output = Self.scratch
        output.clear()
        defer { output.clear() }
        try fill(output)
        push(output.bytes)
    }

    @inline(__always)
    func requireRoom(for slots: Int32, orElse problem: StaticString) throws(LibraryError) {
        if lua_checkstack(state, slots) == 0 { throw LibraryError("stack overflow (\(problem))") }
    }

    @inline(__always)
    func string(argument: Int32) throws(LibraryError) -> Bytes {
        let text = bytes(at: argument)
        if text.baseAddress == nil { throw mismatch(argument, expected: "string") }
        return text
    }

    @inline(__always)
    func number(argument: Int32) throws(LibraryError) -> Double {
        let number = lua_tonumber(state, argument)
        if number == 0, lua_isnumber(state, argument) == 0 { throw mismatch(argument, expected: "number") }
        return number
    }

    /// - Parameter fallback: stands for nil, and for a missing argument.
    @inline(__always)
    func integer(argument: Int32, or fallback: Int? = nil) throws(LibraryError) -> Int {
        if let fallback, lua_type(state, argument) <= LUA_TNIL { return fallback }
        return try number(argument: argument).asSize
    }

    private func mismatch(_ argument: Int32, expected: String) -> LibraryError {
        let found = String(cString: lua_typename(state, lua_type(state, argument)))
        return LibraryError("\(expected) expected, got \(found)", argument: argument)
    }
}

extension Double {
    /// The whole part, or a number beyond every size and offset if that is huge, or if there is none.
    var asSize: Int { magnitude < 0x1p53 ? Int(self) : self < 0 ? -(1 << 53) : 1 << 53 }
}

extension OutputBuffer {
    func append(byte: UInt8) {
        reserve(1).storeBytes(of: byte, as: UInt8.self)
        commit(1)
    }

    /// Sorts parts of the bytes in place. Each part is `gap` bytes after the one before it, and those bytes are equal.
    ///
    /// LuaJIT's order of a table's keys differs between processes, and scripts compare encoded values. So the libraries
    /// sort the pairs of each map.
    func sort(parts: [Range<Int>], gap: Int) {
        guard parts.count > 1, let start = parts.first?.lowerBound, let end = parts.last?.upperBound else { return }
        withUnsafeTemporaryAllocation(byteCount: end - start, alignment: 1) { copy in
            copy.copyMemory(from: bytes.part(start..<end))
            var sorted = parts.map { Bytes(copy).part($0.lowerBound - start..<$0.upperBound - start) }
            sorted.sort { $0.compare($1) < 0 }
            var position = start
            for part in sorted {
                if position > start {
                    (base + position - gap).copyMemory(from: copy.baseAddress! + parts[0].count, byteCount: gap)
                }
                (base + position).copyMemory(from: part.baseAddress!, byteCount: part.count)
                position += part.count + gap
            }
        }
    }
}
