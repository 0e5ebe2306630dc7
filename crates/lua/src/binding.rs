//! Connects a running script to the server. `redis.call` and `redis.pcall` use Lua's C interface directly,
//! since they account for most of the cost of a short script. One of the few modules with `unsafe`; all of it
//! is private to this one.
//!
//! Errors in Lua, above all a lack of memory, are long jumps across the frames of the calling functions. The
//! functions here are therefore of two kinds: those that own anything never call what may raise an error, and
//! those that do hold only numbers and pointers.

use std::any::Any;
use std::cell::{Cell, RefCell, UnsafeCell};
use std::ffi::{c_int, c_void};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::ptr::NonNull;
use std::rc::Rc;

use coterie_base::working_memory::SMALL_BYTES;
use coterie_protocol::text::{parse_f64, parse_i64};
use coterie_protocol::{OwnedRequest, Request};
use mlua::ffi::{self, lua_State};
use mlua::{Function, Lua, LuaString, MultiValue, Table, Value};

use crate::error::Raised;
use crate::watch::{Watch, no_memory};
use crate::{heap, request};

/// Maximum size of a buffer that is kept after a script, in bytes.
const KEPT_BYTES_MAX: usize = 64 << 10;
/// Number of slots on Lua's stack for one level of a reply: three and a key for a map, and five for a value
/// that is not a level of its own. One slot is spare.
const SLOTS_PER_LEVEL: c_int = 10;
/// Minimum length of a reply, in bytes: its type and the end of its line.
const REPLY_BYTES_MIN: usize = 3;
/// Field that marks errors from commands, which the statistics have already counted.
pub(crate) const MARK: &str = "ignore_error_stats_update";
/// Error for an invalid reply, which is a bug in the server.
pub(crate) const MALFORMED: &str = "ERR malformed reply";
/// Error for a reply that does not fit on Lua's stack: it is nested too deeply, or there is no memory to extend
/// the stack.
const NO_ROOM: &str = "ERR reached lua stack limit";
/// Error for a call of the server while no script is running.
pub(crate) const CLOSED: &str = "ERR redis functions can only be called while a script runs";

/// A result, or the text of an error to raise.
pub(crate) type Answer = Result<Value, String>;

/// The server as seen by a running script.
pub(crate) trait Server {
    /// Executes a command and appends its reply.
    fn call(&self, request: Request<'_>, out: &mut Vec<u8>);

    /// Calls a function of the table `redis` that is not a command.
    fn answer(&self, lua: &Lua, name: &str, arguments: &MultiValue) -> mlua::Result<Answer>;
}

/// Gives the running script access to a [`Server`], which is set only while a script runs.
#[derive(Default)]
pub(crate) struct Binding {
    server: Cell<Option<NonNull<dyn Server>>>,
    watch: Watch,
    request: RefCell<OwnedRequest>,
    /// Reply to the last command. Changed only by [`Binding::execute`] and [`Binding::shrink`], and read only between
    /// two calls of these.
    reply: UnsafeCell<Vec<u8>>,
    /// Panic of the server during a call, which is resumed after Lua's frames have returned.
    panic: RefCell<Option<Box<dyn Any + Send>>>,
}

/// Outcome of a command.
#[derive(Clone, Copy)]
enum Asked {
    /// The reply is in the buffer.
    Replied,
    /// The command was not executed, with this error.
    Refused(&'static str),
    /// The script has to end: it was stopped, or there is not enough memory.
    Ended,
    /// There is no running script.
    Closed,
}

impl Binding {
    /// Creates a binding without a server.
    pub fn new(watch: Watch) -> Rc<Self> {
        Rc::new(Binding {
            watch,
            ..Binding::default()
        })
    }

    /// Runs something with access to this server.
    pub fn open<R>(&self, server: &dyn Server, run: impl FnOnce() -> R) -> R {
        struct Closing<'d>(&'d Binding, Option<NonNull<dyn Server>>);
        impl Drop for Closing<'_> {
            fn drop(&mut self) {
                self.0.server.set(self.1);
            }
        }
        // SAFETY: only the lifetime differs. The pointer is used by `with` alone, which runs inside of `run`, and is
        // taken away when that ends, be it by a panic.
        let server: NonNull<dyn Server> = unsafe {
            std::mem::transmute::<NonNull<dyn Server + '_>, NonNull<dyn Server + 'static>>(
                NonNull::from(server),
            )
        };
        let closing = Closing(self, self.server.replace(Some(server)));
        let result = run();
        drop(closing);
        self.shrink();
        if let Some(panic) = self.panic.take() {
            resume_unwind(panic);
        }
        result
    }

    /// Calls `ask` with the server; `None` if no script is running.
    pub fn with<R>(&self, ask: impl FnOnce(&dyn Server) -> R) -> Option<R> {
        let server = self.server.get()?;
        // SAFETY: what `open` was given lives until that ends, which is not before this does: this is called by what
        // it runs.
        Some(ask(unsafe { server.as_ref() }))
    }

    /// Frees large buffers, since the next script may be far away.
    fn shrink(&self) {
        let mut request = self.request.borrow_mut();
        if request.allocated_bytes() > KEPT_BYTES_MAX {
            *request = OwnedRequest::default();
        }
        // SAFETY: no script runs that would read it.
        let reply = unsafe { &mut *self.reply.get() };
        reply.clear();
        reply.shrink_to(KEPT_BYTES_MAX);
    }

    /// Executes the command whose arguments are the whole stack. Never raises a Lua error, and catches panics,
    /// which must not unwind through Lua's frames.
    fn ask(&self, state: *mut lua_State) -> Asked {
        let asked = catch_unwind(AssertUnwindSafe(|| self.execute(state)));
        asked.unwrap_or_else(|panic| {
            *self.panic.borrow_mut() = Some(panic);
            Asked::Ended
        })
    }

    /// Implements [`Binding::ask`]. Never raises a Lua error, but may panic.
    fn execute(&self, state: *mut lua_State) -> Asked {
        if self.panic.borrow().is_some() || self.watch.look_unless_fresh().is_err() {
            return Asked::Ended;
        }
        let mut request = self.request.borrow_mut();
        request.clear();
        if let Err(refused) = words(state, &mut request) {
            return refused;
        }
        // SAFETY: nobody has a reference to it. `call` reads it to the end before the script goes on. What it pushes
        // meanwhile may collect garbage, but that runs no script: only userdata has finalizers, and scripts make none.
        let reply = unsafe { &mut *self.reply.get() };
        reply.clear();
        match self.with(|server| server.call(request.request(), reply)) {
            Some(()) => Asked::Replied,
            None => Asked::Closed,
        }
    }

    /// Memory of the buffers, in bytes.
    #[cfg(test)]
    pub fn allocated_bytes(&self) -> usize {
        // SAFETY: tests ask when no script runs.
        let reply = unsafe { &*self.reply.get() };
        self.request.borrow().allocated_bytes() + reply.capacity()
    }
}

/// Copies the arguments of a command from the stack. Never raises an error, and needs no free slots.
fn words(state: *mut lua_State, request: &mut OwnedRequest) -> Result<(), Asked> {
    // SAFETY: the state is the one that has called; none of these raises, nor changes the stack.
    let count = unsafe { ffi::lua_gettop(state) };
    if count == 0 {
        return Err(Asked::Refused(request::NO_ARGUMENTS));
    }
    let mut bytes = 0;
    for index in 1..=count {
        // SAFETY: as above.
        match unsafe { ffi::lua_type(state, index) } {
            ffi::LUA_TSTRING => {
                let mut length = 0;
                // SAFETY: it is a string, which is not converted, and stays where it is while it is on the stack.
                let word = unsafe {
                    let start = ffi::lua_tolstring(state, index, &mut length);
                    std::slice::from_raw_parts(start.cast::<u8>(), length)
                };
                bytes += length;
                if bytes > SMALL_BYTES && bytes > heap::bytes_max() {
                    return Err(Asked::Ended);
                }
                request.push(word);
            }
            ffi::LUA_TNUMBER => {
                // SAFETY: as above.
                let number = unsafe { ffi::lua_tonumber(state, index) };
                request::number(number, |word| request.push(word));
            }
            _ => return Err(Asked::Refused(request::NOT_TEXTS)),
        }
    }
    Ok(())
}

/// Implements `redis.call`, or `redis.pcall` if `CATCHES`. The upvalues are the binding and a function that raises
/// its argument as an error; if that is nil, it raises the reason for which the script has to end.
///
/// # Safety
/// Lua calls it, with these upvalues.
unsafe extern "C-unwind" fn call<const CATCHES: bool>(state: *mut lua_State) -> c_int {
    // SAFETY: the first upvalue is the binding, which lives as long as the interpreter. From here on there is nothing in
    // this frame or those of what it calls that would have to be dropped, but in `Binding::ask`, which raises nothing.
    // After it the stack is empty, with at least the room that a function of C finds there (LUA_MINSTACK).
    unsafe {
        let binding = ffi::lua_touserdata(state, ffi::lua_upvalueindex(1)).cast::<Binding>();
        let asked = (*binding).ask(state);
        // The arguments are copied. Removing them leaves their slots, which Lua limits per function, to the
        // reply.
        ffi::lua_settop(state, 0);
        let failed = match asked {
            Asked::Replied => {
                let reply: &[u8] = &*(*binding).reply.get();
                if let Err(text) = push_reply(state, reply) {
                    ffi::lua_settop(state, 0);
                    push_text(state, text);
                    return raise(state);
                }
                reply.first() == Some(&b'-')
            }
            Asked::Refused(text) => {
                push_field(state, "err", text.as_bytes());
                true
            }
            Asked::Closed => {
                push_text(state, CLOSED);
                return raise(state);
            }
            Asked::Ended => {
                ffi::lua_pushnil(state);
                return raise(state);
            }
        };
        if failed && !CATCHES {
            return raise(state);
        }
        1
    }
}

/// Passes the top of the stack to the function that raises it. This is a nested C call: if the limit of those
/// is reached, the error is about that instead.
///
/// # Safety
/// There is something on the stack of the state and room for one value more, nothing to be dropped above, and the second
/// upvalue is that function.
unsafe fn raise(state: *mut lua_State) -> c_int {
    // SAFETY: the second upvalue is a function; nothing here has to be dropped.
    unsafe {
        ffi::lua_pushvalue(state, ffi::lua_upvalueindex(2));
        ffi::lua_insert(state, -2);
        ffi::lua_call(state, 1, 0);
    }
    0
}

/// # Safety
/// There is room for it on the stack of the state, and nothing to be dropped above: it may raise a lack of memory.
unsafe fn push_text(state: *mut lua_State, text: &str) {
    // SAFETY: the caller's, as everywhere below.
    unsafe { push_bytes(state, text.as_bytes()) }
}

/// # Safety
/// As for `push_text`.
unsafe fn push_bytes(state: *mut lua_State, text: &[u8]) {
    // SAFETY: the text is copied.
    unsafe { ffi::lua_pushlstring_(state, text.as_ptr().cast(), text.len()) }
}

/// Pushes a reply as a Lua value; returns the rest of the input, or an error if it is invalid. May raise a lack
/// of memory, or that Lua does not allow a key of a map.
///
/// # Safety
/// As for `push_text`, with room for five values.
unsafe fn push_reply(state: *mut lua_State, reply: &[u8]) -> Result<&[u8], &'static str> {
    let (kind, line, rest) = first_line(reply).ok_or(MALFORMED)?;
    // SAFETY: there is room on the stack for what one level pushes; nothing here has to be dropped.
    unsafe {
        match kind {
            b'+' => push_field(state, "ok", line),
            b'-' => {
                push_field(state, "err", line);
                push_text(state, MARK);
                ffi::lua_pushboolean(state, 1);
                ffi::lua_rawset(state, -3);
            }
            b':' => {
                let number = parse_i64(line).map(|number| number as f64);
                let number = number.or_else(|| parse_f64(line));
                ffi::lua_pushnumber(state, number.ok_or(MALFORMED)?);
            }
            b'$' | b'*' if line == b"-1" => ffi::lua_pushboolean(state, 0),
            b'_' => ffi::lua_pushnil(state),
            b'#' => ffi::lua_pushboolean(state, c_int::from(line == b"t")),
            b',' => {
                ffi::lua_createtable(state, 0, 1);
                push_text(state, "double");
                ffi::lua_pushnumber(state, parse_f64(line).unwrap_or(f64::NAN));
                ffi::lua_rawset(state, -3);
            }
            b'(' => push_field(state, "big_number", line),
            b'$' | b'=' => return push_string(state, kind, length(line)?, rest),
            b'*' | b'>' | b'%' | b'~' => return push_items(state, kind, length(line)?, rest),
            _ => return Err(MALFORMED),
        }
    }
    Ok(rest)
}

/// Splits a reply into its type, its first line and the rest.
pub(crate) fn first_line(reply: &[u8]) -> Option<(u8, &[u8], &[u8])> {
    let (kind, text) = reply.split_first()?;
    let mut from = 0;
    loop {
        let end = from + text.get(from..)?.iter().position(|byte| *byte == b'\r')?;
        if text.get(end + 1) == Some(&b'\n') {
            return Some((*kind, &text[..end], &text[end + 2..]));
        }
        from = end + 1;
    }
}

fn length(line: &[u8]) -> Result<usize, &'static str> {
    let length = parse_i64(line).and_then(|length| usize::try_from(length).ok());
    length.ok_or(MALFORMED)
}

/// Pushes a table with one field.
///
/// # Safety
/// As for `push_text`, with room for three values.
unsafe fn push_field(state: *mut lua_State, name: &str, text: &[u8]) {
    // SAFETY: as for `push_reply`.
    unsafe {
        ffi::lua_createtable(state, 0, 1);
        push_text(state, name);
        push_bytes(state, text);
        ffi::lua_rawset(state, -3);
    }
}

/// # Safety
/// As for `push_reply`.
unsafe fn push_string(
    state: *mut lua_State,
    kind: u8,
    length: usize,
    rest: &[u8],
) -> Result<&[u8], &'static str> {
    let (text, rest) = rest.split_at_checked(length).ok_or(MALFORMED)?;
    // SAFETY: as for `push_reply`.
    unsafe {
        if kind == b'$' {
            push_bytes(state, text);
        } else {
            // Three letters of the format, and a colon.
            let (Some(format), Some(text)) = (text.get(..3), text.get(4..)) else {
                return Err(MALFORMED);
            };
            ffi::lua_createtable(state, 0, 1);
            push_text(state, "verbatim_string");
            push_field(state, "format", format);
            push_text(state, "string");
            push_bytes(state, text);
            ffi::lua_rawset(state, -3);
            ffi::lua_rawset(state, -3);
        }
    }
    rest.get(2..).ok_or(MALFORMED)
}

/// # Safety
/// As for `push_reply`.
unsafe fn push_items(
    state: *mut lua_State,
    kind: u8,
    length: usize,
    mut rest: &[u8],
) -> Result<&[u8], &'static str> {
    // No table is made for more than there can be.
    if length > rest.len() / REPLY_BYTES_MIN {
        return Err(MALFORMED);
    }
    let count = c_int::try_from(length).map_err(|_| MALFORMED)?;
    // SAFETY: as for `push_reply`; room for this level, and for what the items push that are none, is made here.
    unsafe {
        if ffi::lua_checkstack(state, SLOTS_PER_LEVEL) == 0 {
            return Err(NO_ROOM);
        }
        if matches!(kind, b'*' | b'>') {
            ffi::lua_createtable(state, count, 0);
            for index in 1..=count {
                rest = push_reply(state, rest)?;
                ffi::lua_rawseti_(state, -2, index);
            }
            return Ok(rest);
        }
        ffi::lua_createtable(state, 0, 1);
        push_text(state, if kind == b'%' { "map" } else { "set" });
        ffi::lua_createtable(state, 0, count);
        for _ in 0..count {
            rest = push_reply(state, rest)?;
            if kind == b'%' {
                rest = push_reply(state, rest)?;
            } else {
                ffi::lua_pushboolean(state, 1);
            }
            ffi::lua_rawset(state, -3);
        }
        ffi::lua_rawset(state, -3);
    }
    Ok(rest)
}

/// `redis.call` and `redis.pcall`.
pub(crate) fn install(lua: &Lua, server: &Table, binding: &Rc<Binding>) -> mlua::Result<()> {
    let watch = Watch::of(lua);
    let raising = lua.create_function(move |lua, what: Value| -> mlua::Result<()> {
        let raised = match &what {
            Value::Table(error) => {
                let text: LuaString = error.raw_get("err")?;
                let raised = Raised::reply(lua, text.as_bytes().to_vec());
                raised.marked(error.raw_get(MARK)?)
            }
            Value::String(text) => Raised::reply(lua, text.as_bytes().to_vec()),
            _ => {
                watch.look()?;
                return Err(no_memory());
            }
        };
        Err(raised.into())
    })?;
    // The interpreter keeps it alive.
    lua.set_app_data(binding.clone());
    let at = Rc::as_ptr(binding).cast_mut().cast::<c_void>();
    let functions: [(_, ffi::lua_CFunction); 2] =
        [("call", call::<false>), ("pcall", call::<true>)];
    for (name, function) in functions {
        // SAFETY: a value is there and one is pushed, which are taken up; what lua_pushcclosure raises is caught.
        let function: Function = unsafe {
            lua.exec_raw(raising.clone(), |state| {
                ffi::lua_pushlightuserdata(state, at);
                ffi::lua_insert(state, -2);
                ffi::lua_pushcclosure(state, function, 2);
            })?
        };
        server.raw_set(name, function)?;
    }
    Ok(())
}
