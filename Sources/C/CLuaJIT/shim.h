#include <luajit-2.1/lauxlib.h>
#include <luajit-2.1/lualib.h>

// The header and the pkg-config file of lua-cjson ask for the standard Lua 5.1, whose ABI LuaJIT shares.
int luaopen_cjson(lua_State *state);

// What a host function returns instead of a number of results, after it has pushed the text of an error.
enum { HOST_ERROR = -1, HOST_ERROR_WITHOUT_LINE = -2 };

// Calls the function in the closure's first upvalue, and raises its error. So the error unwinds no frame of Swift.
static inline int call_host_function(lua_State *state) {
    int count = lua_tocfunction(state, lua_upvalueindex(1))(state);
    if (count >= 0) return count;
    if (count == HOST_ERROR) {
        luaL_where(state, 1);
        lua_insert(state, -2);
        lua_concat(state, 2);
    }
    return lua_error(state);
}
