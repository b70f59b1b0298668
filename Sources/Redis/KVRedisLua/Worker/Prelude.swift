/// Builds the environment of scripts. The prelude has Lua's real globals; a script sees only the names listed here.
let luaPrelude = #"""
    local open_cjson, execute, sha1, random_seed, sort_json, struct, cmsgpack = ...
    local cjson, modules = open_cjson(), debug.getregistry()._LOADED
    cjson.encode_keep_buffer(false)
    local scripts, proxies = {}, {}
    -- The state of the current script.
    local script, resp3, is_seeded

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
      return function() error(name .. " is not supported by ShardKV; see docs/reference/redis.md", 2) end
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
      if targets ~= redis.REPL_ALL then error({err = "ERR ShardKV replicates all writes; use redis.REPL_ALL"}) end
    end

    local strings = pick(string, "byte char find format gmatch gsub len lower match rep reverse sub upper")
    strings.gfind = string.gmatch
    debug.setmetatable("", {__index = strings, __metatable = false})

    local numbers = pick(math, [[abs acos asin atan atan2 ceil cos cosh deg exp floor fmod frexp huge ldexp log log10
      max min modf pi pow rad sin sinh sqrt tan tanh]])
    numbers.mod = math.fmod

    function numbers.randomseed(seed)
      math.randomseed(seed)
      is_seeded = true
    end

    function numbers.random(...)
      if not is_seeded then numbers.randomseed(random_seed()) end
      return math.random(...)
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
      tonumber tostring type unpack xpcall _VERSION]])
    globals.table = read_only(pick(table, "concat foreach foreachi getn insert maxn remove sort"))
    globals.string, globals.math, globals.bit = read_only(strings), read_only(numbers), read_only(bit)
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
      script, resp3, is_seeded = scripts[sha], false, false
      local succeeded, result = xpcall(script.body, describe)
      -- After a stack overflow, the handler may have had no room to run.
      if not succeeded and type(result) ~= "table" then result = describe(result) end
      return succeeded, resp3, result
    end

    return scripts, globals, compile, run, is_pristine
    """#
