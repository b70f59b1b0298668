#include <luajit-2.1/lauxlib.h>
#include <luajit-2.1/lualib.h>

// The header and the pkg-config file of lua-cjson ask for the standard Lua 5.1, whose ABI LuaJIT shares.
int luaopen_cjson(lua_State *state);
