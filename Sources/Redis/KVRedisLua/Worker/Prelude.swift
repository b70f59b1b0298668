/// Builds the environment of scripts. The prelude has Lua's real globals; a script sees only the names listed here.
let luaPrelude = #"""
    local open_cjson, execute, sha1, sort_json, exact, struct, cmsgpack = ...
    local cjson, modules = open_cjson(), debug.getregistry()._LOADED
    cjson.encode_keep_buffer(false)
    local scripts, proxies = {}, {}
    -- The state of the current script.
    local script, resp3

    local function pick(library, names)
      local picked = {}
      for name in names:gmatch("%S+") do picked[name] = library[name] end
      return picked
    end

    local function read_only(contents)
      local function refuse() error("Attempt to modify a readonly table", 2) end
      proxies[#proxies + 1] = setmetatable({}, {__index = contents, __newindex = refuse, __metatable = false})
      return proxies[#proxies]
    end

    -- rawset and table.insert bypass __newindex, and a literal such as 1LL loads the FFI.
    local function is_pristine()
      for index = 1, #proxies do
        if next(proxies[index]) ~= nil then return false end
      end
      return not modules.ffi
    end

    local function unsupported(name)
      return function()
        error({err = "LIMIT " .. name .. " is not supported by ShardKV; see docs/reference/redis.md"})
      end
    end

    local redis = {
      LOG_DEBUG = 0, LOG_VERBOSE = 1, LOG_NOTICE = 2, LOG_WARNING = 3,
      REPL_NONE = 0, REPL_AOF = 1, REPL_SLAVE = 2, REPL_REPLICA = 2, REPL_ALL = 3,
      REDIS_VERSION = "7.0.0", REDIS_VERSION_NUM = 0x070000,
      acl_check_cmd = unsupported("redis.acl_check_cmd"),
    }
    function redis.log() end
    function redis.replicate_commands() return true end
    function redis.pcall(...) return (execute(resp3, script.no_writes, ...)) end

    function redis.call(...)
      local reply, failed = execute(resp3, script.no_writes, ...)
      if failed then error(reply) end
      return reply
    end

    function redis.status_reply(text)
      return type(text) == "string" and {ok = text} or {err = "ERR wrong number or type of arguments"}
    end

    function redis.error_reply(text)
      if type(text) ~= "string" then return {err = "ERR wrong number or type of arguments"} end
      text = text:gsub("^%-", ""):gsub("[\r\n]+$", "")
      return {err = text:find(" ") and text or "ERR " .. text}
    end

    function redis.sha1hex(...)
      if select("#", ...) ~= 1 then error({err = "ERR wrong number of arguments"}) end
      return sha1(...)
    end

    function redis.setresp(version)
      if version ~= 2 and version ~= 3 then error({err = "ERR RESP version must be 2 or 3."}) end
      resp3 = version == 3
    end

    function redis.set_repl(targets)
      if targets ~= redis.REPL_ALL then error({err = "LIMIT ShardKV replicates all writes; use redis.REPL_ALL"}) end
    end

    -- The wrappers below undo LuaJIT's extensions, and the differences in how it reads and prints numbers.
    local type, tonumber, modf, log = type, tonumber, math.modf, math.log
    local byte, find, format, match, rep, sub = string.byte, string.find, string.format, string.match, string.rep,
      string.sub

    -- LuaJIT takes a position beyond 32 bits for a negative one.
    local function position(index)
      if type(index) == "number" and index > 0x7fffffff and index < 2 ^ 63 then return 0x7ffffffe end
      return index
    end

    local strings = pick(string, "char gmatch gsub len lower reverse upper")
    strings.gfind = string.gmatch
    function strings.byte(text, first, last) return byte(text, position(first), position(last)) end
    function strings.sub(text, first, last) return sub(text, position(first), position(last)) end
    function strings.find(text, pattern, first, is_plain) return find(text, pattern, position(first), is_plain) end
    function strings.match(text, pattern, first) return match(text, pattern, position(first)) end
    function strings.rep(text, count) return rep(text, count) end

    function strings.format(pattern, ...)
      if type(pattern) ~= "string" or not find(pattern, "%%[-+ #%d.]*[eEfgG]") then return format(pattern, ...) end
      local values, index = {...}, 0
      pattern = string.gsub(pattern, "%%[-+ #%d.]*.", function(conversion)
        if conversion == "%%" then return end
        index = index + 1
        local is_float = find(conversion, "^%%[-+ #0]*%d?%d?[eEfgG]$")
          or find(conversion, "^%%[-+ #0]*%d?%d?%.%d?%d?[eEfgG]$")
        if not is_float or not tonumber(values[index]) then return end
        values[index] = exact.format_float(conversion, values[index])
        return "%s"
      end)
      return format(pattern, unpack(values, 1, select("#", ...)))
    end
    debug.setmetatable("", {__index = strings, __metatable = false})

    local numbers = pick(math, [[abs acos asin atan atan2 ceil cos cosh deg exp floor fmod frexp huge ldexp log10 modf
      pi pow rad sin sinh sqrt tan tanh]])
    numbers.mod, numbers.max, numbers.min = math.fmod, exact.max, exact.min
    numbers.random, numbers.randomseed = exact.random, exact.randomseed
    function numbers.log(number) return log(number) end

    local tables = pick(table, "concat foreach foreachi getn insert maxn sort")
    function tables.remove(list, index) return table.remove(list, index and (modf(index))) end

    local bits = pick(bit, "arshift band bnot bor bswap bxor lshift rol ror rshift tobit")
    function bits.tohex(number, digits) return bit.tohex(number, math.max(-8, math.min(8, digits or 8))) end

    local function to_number(...)
      local text, base = ...
      -- LuaJIT reads 0b1. The comparison spares most numbers the search.
      if type(text) == "string" and text < "1" and (base or 10) == 10 and find(text, "^%s*[-+]?0[bB]") then
        return nil
      end
      return tonumber(...)
    end

    -- LuaJIT's order of a table's keys differs between processes, and scripts compare JSON. So keys are sorted.
    local function with_sorted_keys(instance)
      local encode, new = instance.encode, instance.new
      function instance.new() return with_sorted_keys(new()) end
      function instance.encode(...)
        local succeeded, text = pcall(encode, ...)
        if not succeeded then error(text, 2) end
        return sort_json(text)
      end
      return instance
    end

    -- The settings of the shared cjson would outlast a script. An instance from cjson.new() has its own.
    local json = with_sorted_keys(pick(cjson, "decode encode new null _NAME _VERSION"))
    for name in pairs(cjson) do json[name] = json[name] or unsupported("cjson." .. name) end

    local globals = pick(_G, [[assert error getmetatable ipairs next pairs rawequal rawget rawset select setmetatable
      tostring type unpack xpcall _VERSION]])
    globals.tonumber, globals.table = to_number, read_only(tables)
    globals.string, globals.math, globals.bit = read_only(strings), read_only(numbers), read_only(bits)
    globals.cjson, globals.redis, globals._G = read_only(json), read_only(redis), read_only(globals)
    globals.struct, globals.cmsgpack = read_only(struct), read_only(cmsgpack)
    globals.server = globals.redis

    local missing = " coroutine collectgarbage gcinfo load loadstring "
    setmetatable(globals, {__index = function(_, name)
      name = tostring(name)
      if missing:find(" " .. name .. " ", 1, true) then return unsupported(name)() end
      error("Script attempted to access nonexistent global variable '" .. name .. "'", 2)
    end})

    local function text_of_reply(failure)
      local text = type(failure) == "table" and rawget(failure, "err")
      return type(text) == "string" and text
    end

    -- As in Redis, pcall gives the error of a command as a string.
    local function unwrap(succeeded, ...)
      if succeeded then return true, ... end
      return false, text_of_reply((...)) or (...)
    end
    function globals.pcall(...) return unwrap(pcall(...)) end

    -- LuaJIT drops the frame of `return redis.call(...)`, so the line may be unknown.
    local function current_line()
      for level = 3, 10 do
        local frame = debug.getinfo(level, "Sl")
        if frame and frame.source == "@user_script" then return frame.currentline end
      end
      return script.is_one_line and 1 or "?"
    end

    local function describe(failure)
      local text = text_of_reply(failure)
        or "ERR " .. (type(failure) == "table" and "unknown error" or tostring(failure))
      return {err = text .. " script: " .. script.sha .. ", on @user_script:" .. current_line() .. "."}
    end

    local function compile(source)
      local engine, options = source:match("^#!(%S*)([^\n]*)")
      if engine and engine ~= "lua" then return "ERR Unexpected engine in script shebang: #!" .. engine end
      local body, problem = load(source, "@user_script", "t", globals._G)
      if modules.ffi then problem = "user_script: malformed number" end
      if problem then return "ERR Error compiling script (new function): " .. problem end
      local sha, no_writes = sha1(source), options and options:find("no-writes", 1, true)
      scripts[sha] = {body = body, sha = sha, no_writes = no_writes, is_one_line = not source:find("\n")}
    end

    local function run(sha)
      script, resp3 = scripts[sha], false
      local succeeded, result = xpcall(script.body, describe)
      -- After a stack overflow, the handler may have had no room to run.
      if not succeeded and type(result) ~= "table" then result = describe(result) end
      return succeeded, resp3, result
    end

    return scripts, globals, compile, run, is_pristine
    """#
