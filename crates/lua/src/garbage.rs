//! Triggers Lua's garbage collection before a script reaches its memory limit. One of the few modules with
//! `unsafe`; all of it is private to this one.
//!
//! Lua 5.1 fails at the first allocation that exceeds the limit, without collecting garbage first. By default a
//! collection starts when memory has doubled since the last one, which never happens if more than half of the
//! limit is in use. Therefore there is always an unreachable value with a finalizer. Lua calls it at the end of
//! each collection; it sets when the next collection is due, and creates another such value.

use std::ffi::c_int;

use mlua::Lua;
use mlua::ffi::{self, lua_State};

use crate::heap;

/// Up to this fraction of the limit, Lua's default pace is sufficient: there is room for the garbage, and it is collected
/// in small steps.
const SMALL_DIVISOR: usize = 8;
/// Minimum fraction of the limit allocated between two collections. A script whose data leaves less room fails for
/// lack of memory instead of spending all its time on collections.
const ROOM_DIVISOR: usize = 32;
/// Lua's defaults, in percent.
const PAUSE: c_int = 200;
const STEP_MULTIPLIER: c_int = 200;
/// Step multiplier with which a collection is completed in a single step.
const AT_ONCE: c_int = 0;

/// Returns the pause until the next collection, in percent of the memory in use, and the step multiplier. Half
/// of the free memory is left as a reserve, since a single allocation may be large.
fn pace(used: usize, limit: usize) -> (c_int, c_int) {
    if used <= limit / SMALL_DIVISOR {
        return (PAUSE, STEP_MULTIPLIER);
    }
    let free = limit.saturating_sub(used);
    let room = used.min((free / 2).max(limit / ROOM_DIVISOR));
    (100 + (100 * room / used) as c_int, AT_ONCE)
}

/// Enables this for an interpreter.
pub(crate) fn install(lua: &Lua) -> mlua::Result<()> {
    // SAFETY: what these raise is caught, and nothing here has to be dropped; there is room for three values.
    unsafe {
        lua.exec_raw((), |state| {
            ffi::lua_createtable(state, 0, 1);
            ffi::lua_pushcclosure(state, collected, 0);
            ffi::lua_setfield(state, -2, c"__gc".as_ptr());
            ffi::lua_newuserdata(state, 0);
            ffi::lua_insert(state, -2);
            ffi::lua_setmetatable(state, -2);
            ffi::lua_settop(state, 0);
        })
    }
}

/// Finalizer that sets the pace of the collections to come.
///
/// # Safety
/// Lua calls it, with a value made here.
unsafe extern "C-unwind" fn collected(state: *mut lua_State) -> c_int {
    // SAFETY: nothing here has to be dropped when Lua raises that there is no memory; there is room on the stack
    // (LUA_MINSTACK).
    unsafe {
        let kilobytes = ffi::lua_gc(state, ffi::LUA_GCCOUNT, 0);
        let (pause, step_multiplier) = pace(kilobytes as usize * 1024, heap::bytes_max());
        ffi::lua_gc(state, ffi::LUA_GCSETPAUSE, pause);
        ffi::lua_gc(state, ffi::LUA_GCSETSTEPMUL, step_multiplier);
        ffi::lua_newuserdata(state, 0);
        ffi::lua_getmetatable(state, 1);
        ffi::lua_setmetatable(state, -2);
    }
    0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_collection_comes_before_the_end_of_memory_and_not_after_every_step() {
        let limit = 512 << 20;
        for used in (1..=512).map(|megabytes| megabytes << 20) {
            let (pause, _) = pace(used, limit);
            let due = used / 100 * pause as usize;
            let has_room = used + limit / ROOM_DIVISOR <= limit;
            assert!(!has_room || due <= limit, "{used}: {due}");
            let room = due - used;
            // The pause is rounded down to whole percents.
            let least = used.min(limit / ROOM_DIVISOR) * 3 / 4;
            assert!(room >= least, "{used}: {room}");
        }
    }
}
