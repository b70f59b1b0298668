import CLuaJIT
import KVRedisCommands

/// The stack of a Lua state, with Redis' conversions between Lua values and replies. It calls no metamethods.
struct LuaStack {
    /// How deeply the tables of a reply may nest. Each level takes up to four slots of the stack.
    static var maxDepth: Int32 { 100 }

    let state: OpaquePointer?

    func pop(_ count: Int32 = 1) { lua_settop(state, -count - 1) }

    func push(_ bytes: Bytes) {
        lua_pushlstring(state, bytes.baseAddress?.assumingMemoryBound(to: CChar.self), bytes.count)
    }

    /// Returns the text of the string or number at `index`, or no bytes for other types. The bytes are valid while the
    /// value stays on the stack.
    func bytes(at index: Int32) -> Bytes {
        var count = 0
        let start = lua_tolstring(state, index, &count)
        return Bytes(start: start, count: count)
    }

    /// Pushes the next reply of a command.
    func push(_ reply: inout ReplyReader, resp3: Bool) {
        switch reply.next() {
        case .status(let text): pushTable(with: "ok") { push(text) }
        case .error(let text): pushTable(with: "err") { push(text) }
        case .integer(let number): lua_pushnumber(state, Double(number))
        case .bulk(let bytes): push(bytes)
        case .null, nil: resp3 ? lua_pushnil(state) : lua_pushboolean(state, 0)
        case .boolean(let flag): lua_pushboolean(state, flag ? 1 : 0)
        case .double(let number): pushTable(with: "double") { lua_pushnumber(state, number) }
        case .array(let count):
            lua_createtable(state, Int32(count), 0)
            for index in 0..<Int32(count) {
                push(&reply, resp3: resp3)
                lua_rawseti(state, -2, index + 1)
            }
        case .set(let count): pushTable(with: "set") { pushPairs(count, from: &reply, hasValues: false) }
        case .map(let count): pushTable(with: "map") { pushPairs(count, from: &reply, hasValues: true) }
        }
    }

    private func pushTable(with field: StaticString, _ pushValue: () -> Void) {
        lua_createtable(state, 0, 1)
        push(Bytes(literal: field))
        pushValue()
        lua_rawset(state, -3)
    }

    private func pushPairs(_ count: Int, from reply: inout ReplyReader, hasValues: Bool) {
        lua_createtable(state, 0, Int32(count))
        for _ in 0..<count {
            push(&reply, resp3: true)
            hasValues ? push(&reply, resp3: true) : lua_pushboolean(state, 1)
            lua_rawset(state, -3)
        }
    }

    /// Pops a script's result, and writes it as one reply.
    /// - Parameter resp3: whether the script has called `redis.setresp(3)`.
    func pop(into reply: ReplyWriter, resp3: Bool, depth: Int32 = 0) {
        let top = lua_gettop(state)
        defer { lua_settop(state, top - 1) }
        func popElement() { pop(into: reply, resp3: resp3, depth: depth + 1) }
        switch lua_type(state, top) {
        case LUA_TSTRING: reply.bulk(bytes(at: top))
        case LUA_TNUMBER: reply.integer(Int(exactly: lua_tonumber(state, top).rounded(.towardZero)) ?? .min)
        case LUA_TBOOLEAN where resp3: reply.boolean(lua_toboolean(state, top) != 0)
        case LUA_TBOOLEAN where lua_toboolean(state, top) != 0: reply.integer(1)
        case LUA_TTABLE where depth == Self.maxDepth: reply.error("ERR reached lua stack limit")
        case LUA_TTABLE where pushField("err", ofType: LUA_TSTRING): reply.error(bytes(at: -1))
        case LUA_TTABLE where pushField("ok", ofType: LUA_TSTRING): reply.status(bytes(at: -1))
        case LUA_TTABLE where pushField("double", ofType: LUA_TNUMBER): reply.double(lua_tonumber(state, -1))
        case LUA_TTABLE where pushField("map", ofType: LUA_TTABLE):
            reply.map(forEachPair {})
            forEachPair {
                lua_pushvalue(state, -2)
                popElement()
                popElement()
            }
        case LUA_TTABLE where pushField("set", ofType: LUA_TTABLE):
            reply.set(forEachPair {})
            forEachPair {
                lua_pushvalue(state, -2)
                popElement()
            }
        case LUA_TTABLE:
            reply.array(forEachElement { pop() })
            forEachElement(popElement)
        default: reply.null()
        }
    }

    /// Pushes a field of the table on top of the stack. Returns false, and pushes nothing, if the field has another
    /// type.
    private func pushField(_ name: StaticString, ofType type: Int32) -> Bool {
        push(Bytes(literal: name))
        lua_rawget(state, -2)
        if lua_type(state, -1) == type { return true }
        pop()
        return false
    }

    /// Calls `body` for each pair of the table on top of the stack, with the key and the value pushed. Returns the
    /// number of pairs.
    @discardableResult
    private func forEachPair(_ body: () -> Void) -> Int {
        let table = lua_gettop(state)
        var count = 0
        lua_pushnil(state)
        while lua_next(state, table) != 0 {
            body()
            lua_settop(state, table + 1)
            count += 1
        }
        return count
    }

    /// Pushes each element of the table on top of the stack, up to the first nil, and calls `popElement` to consume it.
    /// Returns the number of elements.
    @discardableResult
    private func forEachElement(_ popElement: () -> Void) -> Int {
        var count: Int32 = 0
        while true {
            lua_rawgeti(state, -1, count + 1)
            if lua_type(state, -1) == LUA_TNIL { break }
            popElement()
            count += 1
        }
        pop()
        return Int(count)
    }
}
