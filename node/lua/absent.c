/*
** rejoin: mlua refers to these libraries. They reach files, processes and
** the internals of the interpreter, so their sources are not in the node.
*/

#include "lua.h"

#include "lauxlib.h"
#include "lualib.h"

LUALIB_API int luaopen_io (lua_State *L) { return luaL_error(L, "no io"); }
LUALIB_API int luaopen_os (lua_State *L) { return luaL_error(L, "no os"); }
LUALIB_API int luaopen_debug (lua_State *L) { return luaL_error(L, "no debug"); }
LUALIB_API int luaopen_package (lua_State *L) { return luaL_error(L, "no package"); }
LUALIB_API void luaL_openlibs (lua_State *L) { luaL_error(L, "no libraries"); }
