import CLuaJIT
import Glibc
import KVRedisCommands

/// The functions on numbers in which LuaJIT differs from the Lua of Redis.
enum NumberLibrary {
    /// Whether the current script has seeded the generator. Like that of Redis, it is the rand48 of POSIX, so a seed
    /// gives the same numbers. A worker has one thread.
    nonisolated(unsafe) static var isSeeded = false

    static func push(onto stack: LuaStack) {
        stack.pushLibrary([
            "random": { LuaStack(state: $0).run("random", NumberLibrary.random) },
            "randomseed": { LuaStack(state: $0).run("randomseed", NumberLibrary.seed) },
            "max": { LuaStack(state: $0).run("max", NumberLibrary.greatest) },
            "min": { LuaStack(state: $0).run("min", NumberLibrary.least) },
            "format_float": { LuaStack(state: $0).run("format", NumberLibrary.formatFloat) },
        ])
    }

    private static func seed(_ stack: LuaStack) throws(LibraryError) -> Int32 {
        let seed = Int(exactly: try stack.number(argument: 1).rounded(.towardZero)) ?? 0
        srand48(Int(Int32(truncatingIfNeeded: seed)))
        isSeeded = true
        return 0
    }

    /// Redis also wraps the bounds to 32 bits, and then returns numbers outside them. No script can want that.
    private static func random(_ stack: LuaStack) throws(LibraryError) -> Int32 {
        if !exchange(&isSeeded, with: true) {
            var state = (0..<3).map { _ in UInt16.random(in: 0...UInt16.max) }
            seed48(&state)
        }
        let fraction = Double(lrand48() % Int(Int32.max)) / Double(Int32.max)
        let count = lua_gettop(stack.state)
        guard count <= 2 else { throw LibraryError("wrong number of arguments") }
        var result = fraction
        if count > 0 {
            let lower = count == 2 ? try stack.integer(argument: 1) : 1
            let upper = try stack.integer(argument: count)
            guard lower <= upper else { throw LibraryError("interval is empty", argument: count) }
            result = (fraction * Double(upper - lower + 1)).rounded(.down) + Double(lower)
        }
        lua_pushnumber(stack.state, result)
        return 1
    }

    private static func greatest(_ stack: LuaStack) throws(LibraryError) -> Int32 { try pick(from: stack, by: >) }
    private static func least(_ stack: LuaStack) throws(LibraryError) -> Int32 { try pick(from: stack, by: <) }

    /// A NaN wins only as the first argument, so `math.max(0, used / total)` is 0 if both are 0.
    private static func pick(from stack: LuaStack, by isBetter: (Double, Double) -> Bool) throws(LibraryError) -> Int32
    {
        var best = try stack.number(argument: 1)
        for argument in 2..<lua_gettop(stack.state) + 1 {
            let number = try stack.number(argument: argument)
            if isBetter(number, best) { best = number }
        }
        lua_pushnumber(stack.state, best)
        return 1
    }

    /// Implements `format_float(conversion, number)`. C rounds a tie to the even digit, and LuaJIT away from zero. The
    /// prelude passes only one conversion of a double, whose width and precision have at most two digits.
    private static func formatFloat(_ stack: LuaStack) throws(LibraryError) -> Int32 {
        let conversion = try stack.string(argument: 1).text
        let number = try stack.number(argument: 2)
        withUnsafeTemporaryAllocation(of: CChar.self, capacity: 512) { text in
            _ = withVaList([number]) { vsnprintf(text.baseAddress, text.count, conversion, $0) }
            lua_pushstring(stack.state, text.baseAddress)
        }
        return 1
    }
}
