import CLuaJIT
import Glibc
import KVRedisCommands
import KVWire

/// A LuaJIT state with the environment of Redis scripts. Its JIT compiler is never turned on.
///
/// No Lua error may unwind a Swift frame. So the Swift functions that Lua calls return errors as values, and the Lua
/// setup code (`luaPrelude`) or `call_host_function` raises them. A failed allocation exits the process.
final class LuaMachine {
    typealias Execute = (_ command: Arguments, _ reply: ReplyWriter) -> Void
    private typealias Allocator = (function: lua_Alloc, context: UnsafeMutableRawPointer?)

    /// The stack indices of the values that `luaPrelude` returns, which stay at the bottom of the Lua stack.
    private enum Slot: Int32 {
        case scripts = 1
        case globals, compile, run, isPristine
    }

    /// Whether the current command comes from a script with the flag `no-writes`.
    private(set) var forbidsWrites = false

    private let state = luaL_newstate()
    private let allocator = UnsafeMutablePointer<Allocator>.allocate(capacity: 1)
    private let execute: Execute
    private let commandReply = OutputBuffer(capacity: 16 << 10)
    private var command: [Bytes] = []
    private var stack: LuaStack { LuaStack(state: state) }

    /// - Parameter execute: runs a command of `redis.call`, which has at least a name, and writes one reply.
    init(execute: @escaping Execute) {
        self.execute = execute
        exitWhenOutOfMemory()
        lua_checkstack(state, 4 * LuaStack.maxDepth + LUA_MINSTACK)
        for open: lua_CFunction in [
            luaopen_base, luaopen_string, luaopen_table, luaopen_math, luaopen_bit, luaopen_debug,
        ] {
            lua_pushcclosure(state, open, 0)
            lua_call(state, 0, 0)
        }
        luaL_loadbuffer(state, luaPrelude, luaPrelude.utf8.count, "=redis")
        lua_pushcclosure(state, luaopen_cjson, 0)
        pushHostFunctions()
        NumberLibrary.push(onto: stack)
        StructLibrary.push(onto: stack)
        MessagePackLibrary.push(onto: stack)
        call(arguments: 7, results: Slot.isPristine.rawValue)
    }

    deinit {
        // Restore the original allocator first. LuaJIT does not release its arena if another allocator is installed.
        lua_setallocf(state, allocator.pointee.function, allocator.pointee.context)
        lua_close(state)
        allocator.deallocate()
    }

    var heapBytes: Int { Int(lua_gc(state, LUA_GCCOUNT, 0)) << 10 }

    /// Whether the state that scripts share is unmodified. If a script has changed it, this machine must be discarded.
    var isPristine: Bool {
        lua_pushvalue(state, Slot.isPristine.rawValue)
        call(arguments: 0, results: 1)
        defer { stack.pop() }
        return lua_toboolean(state, -1) != 0
    }

    func hasScript(_ sha: Bytes) -> Bool {
        stack.push(sha)
        lua_rawget(state, Slot.scripts.rawValue)
        defer { stack.pop() }
        return lua_type(state, -1) != LUA_TNIL
    }

    /// Compiles a script, and caches it under its SHA-1. Returns the text of an error reply, or nil on success.
    func compile(_ source: Bytes) -> String? {
        lua_pushvalue(state, Slot.compile.rawValue)
        stack.push(source)
        call(arguments: 1, results: 1)
        defer { stack.pop() }
        return lua_type(state, -1) == LUA_TNIL ? nil : stack.bytes(at: -1).text
    }

    func setKeysAndArguments(from message: inout MessageReader) throws(ExchangeFailure) {
        try setList("KEYS", from: &message)
        try setList("ARGV", from: &message)
    }

    /// Runs a compiled script, and writes its reply. Returns false if it raised an error.
    func run(_ sha: Bytes, reply: ReplyWriter) -> Bool {
        NumberLibrary.isSeeded = false
        lua_pushvalue(state, Slot.run.rawValue)
        stack.push(sha)
        call(arguments: 1, results: 3)
        stack.pop(into: reply, resp3: lua_toboolean(state, -2) != 0)
        defer { stack.pop(2) }
        return lua_toboolean(state, -2) != 0
    }

    private func setList(_ name: StaticString, from message: inout MessageReader) throws(ExchangeFailure) {
        let count = Int32(try message.number())
        stack.push(Bytes(literal: name))
        lua_createtable(state, count, 0)
        for index in 0..<count {
            stack.push(try message.bytes())
            lua_rawseti(state, -2, index + 1)
        }
        lua_rawset(state, Slot.globals.rawValue)
    }

    private func call(arguments: Int32, results: Int32) {
        guard lua_pcall(state, arguments, results, 0) == 0 else { fatalError(stack.bytes(at: -1).text) }
    }

    private func exitWhenOutOfMemory() {
        var context: UnsafeMutableRawPointer?
        guard state != nil, let function = lua_getallocf(state, &context) else { _exit(1) }
        allocator.initialize(to: (function, context))
        let checked: lua_Alloc = { allocator, block, oldSize, size in
            let (function, context) = allocator!.load(as: Allocator.self)
            let result = function(context, block, oldSize, size)
            if result == nil, size > 0 { _exit(1) }
            return result
        }
        lua_setallocf(state, checked, allocator)
    }

    private func pushHostFunctions() {
        let execute: lua_CFunction = { state in
            let firstUpvalue = LUA_GLOBALSINDEX - 1
            Unmanaged<LuaMachine>.fromOpaque(lua_touserdata(state, firstUpvalue)).takeUnretainedValue().executeCommand()
            return 2
        }
        let sha1: lua_CFunction = { state in
            let stack = LuaStack(state: state)
            stack.bytes(at: 1).sha1Hex.withUnsafeBytes { stack.push($0) }
            return 1
        }
        lua_pushlightuserdata(state, Unmanaged.passUnretained(self).toOpaque())
        lua_pushcclosure(state, execute, 1)
        lua_pushcclosure(state, sha1, 0)
        lua_pushcclosure(state, { SortedJSON.sort(LuaStack(state: $0)) }, 0)
    }

    /// Implements `redis.call`. Its Lua arguments are the flags for RESP3 and `no-writes`, then the command's words. It
    /// pushes the reply, and whether that is an error.
    private func executeCommand() {
        let writer = ReplyWriter(commandReply, resp3: lua_toboolean(state, 1) != 0)
        forbidsWrites = lua_toboolean(state, 2) != 0
        if let error = readCommand(from: 3) {
            writer.error(error)
        } else {
            command.withUnsafeBufferPointer { execute(Arguments($0), writer) }
        }
        var reader = ReplyReader(commandReply.bytes)
        stack.push(&reader, resp3: writer.resp3)
        lua_pushboolean(state, commandReply.bytes.first == UInt8(ascii: "-") ? 1 : 0)
        commandReply.clear()
    }

    /// Reads the stack's values from index `first` into `command`. Returns the text of an error reply, or nil.
    private func readCommand(from first: Int32) -> String? {
        command.removeAll(keepingCapacity: true)
        for index in first..<lua_gettop(state) + 1 {
            switch lua_type(state, index) {
            case LUA_TSTRING: break
            case LUA_TNUMBER:
                // Format the number here, because Lua's own conversion keeps only 14 digits.
                lua_tonumber(state, index).withRedisText(stack.push)
                lua_replace(state, index)
            default: return "ERR Lua redis lib command arguments must be strings or integers"
            }
            command.append(stack.bytes(at: index))
        }
        return command.isEmpty ? "ERR Please specify at least one argument for this redis lib call" : nil
    }
}
