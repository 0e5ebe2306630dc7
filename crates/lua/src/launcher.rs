//! Calls compiled code with its keys and arguments, and tells the usual results apart. That takes Lua's C interface: a
//! handle of mlua for each string and table would cost a short script a sixth of its work. One of the few modules with
//! `unsafe`; all of it is private to this one.
//!
//! A lack of memory is a long jump across these functions, so they own nothing that has to be dropped.

use std::ffi::c_int;

use mlua::ffi::{self, lua_State, lua_upvalueindex};
use mlua::{Function, LightUserData, Lua, LuaString, Table, Value, Variadic};

/// Fields that make a table something else than an array. An error and a status go before all others.
const FIELDS: [&str; 7] = [
    "err",
    "ok",
    "double",
    "map",
    "set",
    "big_number",
    "verbatim_string",
];

// The upvalues of `launch`. The names of the fields come last.
const XPCALL: c_int = 1;
const HANDLER: c_int = 2;
const GLOBALS: c_int = 3;
const KEYS: c_int = 4;
const ARGV: c_int = 5;
const ERR: c_int = 6;
const OK: c_int = 7;
const UPVALUES: c_int = ARGV + FIELDS.len() as c_int;

/// Compiled code with its keys and arguments.
#[derive(Clone, Copy)]
pub(crate) enum Callee<'c> {
    /// Finds them in globals.
    Script(&'c Function, &'c [&'c [u8]], &'c [&'c [u8]]),
    /// Is passed them.
    Function(&'c Function, &'c [&'c [u8]], &'c [&'c [u8]]),
    /// The code that registers the functions of a library.
    Library(&'c Function),
}

/// Result of code that has not failed.
pub(crate) enum Returned {
    /// The field `ok` of a table.
    Status(LuaString),
    /// A table with none of the special fields.
    Array(Table),
    /// Anything, these two included.
    Any(Value),
}

/// Holds the only reference to [`launch`].
pub(crate) struct Launcher(Function);

impl Launcher {
    /// `handler` converts errors. `xpcall` is the one of mlua, which takes arguments and lets panics through.
    pub fn new(
        lua: &Lua,
        xpcall: Function,
        handler: Function,
        globals: &Table,
    ) -> mlua::Result<Self> {
        let upvalues = (
            xpcall,
            handler,
            globals,
            "KEYS",
            "ARGV",
            Variadic::from_iter(FIELDS),
        );
        // SAFETY: that many values are on the stack, and what this raises is caught.
        unsafe {
            lua.exec_raw(upvalues, |state| {
                ffi::lua_pushcclosure(state, launch, UPVALUES)
            })
        }
        .map(Launcher)
    }

    /// Returns the result of the code, or what the handler has made of its error.
    ///
    /// # Errors
    /// There is not enough memory to call it.
    pub fn call(&self, mut callee: Callee<'_>) -> mlua::Result<Result<Returned, Value>> {
        let (Callee::Script(code, ..) | Callee::Function(code, ..) | Callee::Library(code)) =
            callee;
        let callee = LightUserData((&raw mut callee).cast());
        Ok(match self.0.call((code, callee))? {
            (false, error, _) => Err(error),
            (true, Value::String(text), true) => Ok(Returned::Status(text)),
            (true, Value::Table(items), true) => Ok(Returned::Array(items)),
            (true, other, _) => Ok(Returned::Any(other)),
        })
    }
}

/// Returns to Lua whether the code has succeeded, its result or error, and whether [`simplify`] applied.
///
/// # Safety
/// Lua calls it, with the upvalues and the arguments that [`Launcher`] gives it.
unsafe extern "C-unwind" fn launch(state: *mut lua_State) -> c_int {
    // SAFETY: the callee lives in the frame of `Launcher::call`. At most seven values are pushed, fewer than
    // LUA_MINSTACK.
    unsafe {
        let callee = *ffi::lua_touserdata(state, 2).cast::<Callee<'_>>();
        let globals = match callee {
            Callee::Script(_, keys, arguments) => [(KEYS, Some(keys)), (ARGV, Some(arguments))],
            Callee::Function(..) | Callee::Library(_) => [(KEYS, None), (ARGV, None)],
        };
        for (name, items) in globals {
            ffi::lua_pushvalue(state, lua_upvalueindex(name));
            match items {
                Some(items) => push_list(state, items),
                None => ffi::lua_pushnil(state),
            }
            ffi::lua_rawset(state, lua_upvalueindex(GLOBALS));
        }
        ffi::lua_pushvalue(state, lua_upvalueindex(XPCALL));
        let below_arguments = ffi::lua_gettop(state);
        ffi::lua_pushvalue(state, 1);
        ffi::lua_pushvalue(state, lua_upvalueindex(HANDLER));
        if let Callee::Function(_, keys, arguments) = callee {
            push_list(state, keys);
            push_list(state, arguments);
        }
        ffi::lua_call(state, ffi::lua_gettop(state) - below_arguments, 2);
        let is_simple = ffi::lua_toboolean(state, -2) != 0 && simplify(state);
        ffi::lua_pushboolean(state, is_simple.into());
    }
    3
}

/// # Safety
/// Only for [`launch`], with room for two values.
unsafe fn push_list(state: *mut lua_State, items: &[&[u8]]) {
    // SAFETY: the texts are copied.
    unsafe {
        ffi::lua_createtable(state, c_int::try_from(items.len()).unwrap_or(c_int::MAX), 0);
        for (item, index) in items.iter().zip(1..=c_int::MAX) {
            ffi::lua_pushlstring_(state, item.as_ptr().cast(), item.len());
            ffi::lua_rawseti_(state, -2, index);
        }
    }
}

/// Returns whether the top of the stack is a plain array, or a status. It replaces a status with its text.
///
/// # Safety
/// Only for [`launch`], with a value on the stack and room for another.
unsafe fn simplify(state: *mut lua_State) -> bool {
    // SAFETY: only a table is indexed, and each value that is pushed is taken off again.
    unsafe {
        if ffi::lua_type(state, -1) != ffi::LUA_TTABLE {
            return false;
        }
        for field in ERR..=UPVALUES {
            ffi::lua_pushvalue(state, lua_upvalueindex(field));
            let found = ffi::lua_rawget(state, -2);
            if field == OK && found == ffi::LUA_TSTRING {
                ffi::lua_replace(state, -2);
                return true;
            }
            ffi::lua_pop(state, 1);
            if found != ffi::LUA_TNIL {
                return false;
            }
        }
    }
    true
}
