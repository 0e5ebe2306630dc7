//! Safe replacements for `unpack`, `table.insert` and `table.remove`, which trust their arguments in Lua 5.1:
//! one writes beyond the end of the stack, the others can move elements for minutes without a check of the
//! time, or change read-only tables. For harmless arguments they call the originals. One of the few modules
//! with `unsafe`; all of it is private to this one.
//!
//! Errors in Lua are long jumps across the frames of these functions, which therefore hold only numbers and
//! pointers.

use std::ffi::{CStr, c_int};

use mlua::ffi::{self, lua_State};
use mlua::{Function, Lua, Table};

/// Number of elements that are moved between two checks of the time.
const MOVES_PER_LOOK: usize = 1_000;
/// Maximum number of values that a C function can have on its stack (LUAI_MAXCSTACK).
const STACK_MAX: i64 = 8_000;
/// Error for a change to a read-only table.
const READ_ONLY: &CStr = c"Attempt to modify a readonly table";

/// Upvalues of the functions in this module: the original function, …
const ORIGINAL: c_int = ffi::lua_upvalueindex(1);
/// … a table whose keys are the read-only tables, …
const READ_ONLY_TABLES: c_int = ffi::lua_upvalueindex(2);
/// … and a function that raises an error if the script has to stop.
const LOOK: c_int = ffi::lua_upvalueindex(3);

/// Replaces the original functions.
pub(crate) fn install(
    lua: &Lua,
    globals: &Table,
    read_only: &Table,
    look: &Function,
) -> mlua::Result<()> {
    let tables: Table = globals.raw_get("table")?;
    let functions: [(&Table, &str, ffi::lua_CFunction); 3] = [
        (&tables, "insert", insert),
        (&tables, "remove", remove),
        (globals, "unpack", unpack),
    ];
    for (library, name, function) in functions {
        let original: Function = library.raw_get(name)?;
        // SAFETY: three values are there, which are taken up; what lua_pushcclosure raises is caught.
        let guarded: Function = unsafe {
            lua.exec_raw((original, read_only, look), |state| {
                ffi::lua_pushcclosure(state, function, 3);
            })?
        };
        library.raw_set(name, guarded)?;
    }
    Ok(())
}

/// Replaces `unpack`, which computes the number of values without a check for overflow.
///
/// # Safety
/// Lua calls it, with the upvalues above.
unsafe extern "C-unwind" fn unpack(state: *mut lua_State) -> c_int {
    // SAFETY: nothing here has to be dropped; there is room on the stack (LUA_MINSTACK).
    unsafe {
        if ffi::lua_type(state, 1) == ffi::LUA_TTABLE {
            let first = integer_or(state, 2, 1);
            let last = integer_or(state, 3, length(state));
            if last - first >= STACK_MAX {
                return ffi::luaL_error(state, c"too many results to unpack".as_ptr());
            }
        }
        as_lua_does(state)
    }
}

/// Replaces `table.insert`.
///
/// # Safety
/// Lua calls it, with the upvalues above.
unsafe extern "C-unwind" fn insert(state: *mut lua_State) -> c_int {
    // SAFETY: nothing here has to be dropped; there is room on the stack (LUA_MINSTACK).
    unsafe {
        if ffi::lua_type(state, 1) != ffi::LUA_TTABLE {
            return as_lua_does(state);
        }
        let count = ffi::lua_gettop(state);
        let has_place = count == 3 && ffi::lua_isnumber(state, 2) != 0;
        if (count == 2 || has_place) && is_read_only(state) {
            ffi::lua_pushlstring_(state, READ_ONLY.as_ptr(), READ_ONLY.count_bytes());
            ffi::lua_error(state);
        }
        if has_place {
            let (place, end) = (integer_or(state, 2, 0) as c_int, length(state) + 1);
            if end - i64::from(place) > MOVES_PER_LOOK as i64 {
                // `end` fits a `c_int`: Lua's lengths end two below the largest one.
                move_each(state, (place + 1..=end as c_int).rev(), -1);
                ffi::lua_rawseti_(state, 1, place);
                return 0;
            }
        }
        as_lua_does(state)
    }
}

/// Replaces `table.remove`. Proxies of read-only tables have no elements, so they need no check.
///
/// # Safety
/// Lua calls it, with the upvalues above.
unsafe extern "C-unwind" fn remove(state: *mut lua_State) -> c_int {
    // SAFETY: nothing here has to be dropped; there is room on the stack (LUA_MINSTACK).
    unsafe {
        if ffi::lua_type(state, 1) == ffi::LUA_TTABLE {
            let end = length(state);
            let place = integer_or(state, 2, end);
            if place >= 1 && end - place > MOVES_PER_LOOK as i64 {
                let (place, end) = (place as c_int, end as c_int);
                ffi::lua_rawgeti_(state, 1, place);
                move_each(state, place..end, 1);
                ffi::lua_pushnil(state);
                ffi::lua_rawseti_(state, 1, end);
                return 1;
            }
        }
        as_lua_does(state)
    }
}

/// Calls the original function in the same frame, so that its error messages contain the right name. It has no
/// upvalues of its own that could be missing.
///
/// # Safety
/// A function of those above calls it, with its arguments as they were and nothing to be dropped.
unsafe fn as_lua_does(state: *mut lua_State) -> c_int {
    // SAFETY: the caller's; the upvalue is a function of C.
    unsafe {
        match ffi::lua_tocfunction(state, ORIGINAL) {
            Some(original) => original(state),
            None => 0,
        }
    }
}

/// Length of the table that is the first argument, as Lua computes it: in a table with holes, it may exceed the
/// number of elements.
///
/// # Safety
/// It is a table.
unsafe fn length(state: *mut lua_State) -> i64 {
    // SAFETY: the caller's.
    i64::from(unsafe { ffi::lua_objlen(state, 1) } as c_int)
}

/// Reads an optional integer argument, truncated to `c_int` as Lua does. Raises an error if it is not a number.
///
/// # Safety
/// A function of those above calls it, with nothing to be dropped.
unsafe fn integer_or(state: *mut lua_State, argument: c_int, default: i64) -> i64 {
    // SAFETY: the caller's.
    unsafe {
        if ffi::lua_isnoneornil(state, argument) != 0 {
            return default;
        }
        i64::from(ffi::luaL_checkinteger(state, argument) as c_int)
    }
}

/// Whether the table that is the first argument is read-only.
///
/// # Safety
/// It is a table, and there is room for two values on the stack.
unsafe fn is_read_only(state: *mut lua_State) -> bool {
    // SAFETY: the caller's. What is pushed is taken away.
    unsafe {
        // Read-only tables have a metatable, unlike most others.
        if ffi::lua_getmetatable(state, 1) == 0 {
            return false;
        }
        ffi::lua_pushvalue(state, 1);
        ffi::lua_rawget_(state, READ_ONLY_TABLES);
        let is_key = ffi::lua_type(state, -1) != ffi::LUA_TNIL;
        ffi::lua_settop(state, -3);
        is_key
    }
}

/// Copies to each of these indices of the first argument, a table, the element at `distance` from it. Raises an
/// error if the script has to stop.
///
/// # Safety
/// It is a table, there is room for a value on the stack, and nothing to be dropped above.
unsafe fn move_each(state: *mut lua_State, places: impl Iterator<Item = c_int>, distance: c_int) {
    for (moved, place) in places.enumerate() {
        // SAFETY: the caller's; the upvalue is a function. What is pushed is taken away.
        unsafe {
            if moved % MOVES_PER_LOOK == 0 {
                ffi::lua_pushvalue(state, LOOK);
                ffi::lua_call(state, 0, 0);
            }
            ffi::lua_rawgeti_(state, 1, place + distance);
            ffi::lua_rawseti_(state, 1, place);
        }
    }
}
