//! An interpreter in which scripts can access only the globals that Redis provides, and cannot change them.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Instant;

use coterie_base::redis_version::RedisVersion;
use mlua::{Function, HookTriggers, Lua, LuaOptions, MultiValue, StdLib, Table, Value, VmState};

use crate::binding::{self, Binding, CLOSED};
use crate::error::{self, Raised};
use crate::launcher::Launcher;
use crate::random::Random;
use crate::watch::Watch;
use crate::{garbage, guards, heap, libraries};

/// Number of instructions between two checks of the time. It is low since a single instruction may copy or
/// compare all memory.
const INSTRUCTIONS_PER_LOOK: u32 = 1_000;

/// Return values of `prelude.lua`.
type Prelude = (Table, Table, Function, Function);

/// A Lua interpreter that is prepared for scripts.
pub(crate) struct Sandbox {
    pub lua: Lua,
    /// Runs a script in protected mode.
    pub launcher: Launcher,
    /// Globals of function libraries…
    pub library_globals: Table,
    /// … most of which are hidden while a library is loaded: takes whether one is.
    pub set_loading: Function,
    /// Takes the version of Redis that scripts see, as a text and as a number.
    set_version: Function,
    version: Cell<Option<RedisVersion>>,
    /// Connects the running script to the server.
    pub binding: Rc<Binding>,
    pub watch: Watch,
}

impl Sandbox {
    /// Creates an interpreter.
    ///
    /// # Errors
    /// There is not enough memory.
    pub fn new() -> mlua::Result<Self> {
        let libraries = StdLib::STRING | StdLib::TABLE | StdLib::MATH;
        // Scripts cannot catch Rust panics, and `pcall` stays Lua's own.
        let lua = Lua::new_with(libraries, LuaOptions::new().catch_rust_panics(false))?;
        garbage::install(&lua)?;
        let globals = lua.globals();
        libraries::install(&lua, &globals)?;
        let host = lua.create_table()?;
        let watch = Watch::default();
        lua.set_app_data(watch.clone());
        let binding = Binding::new(watch.clone());
        libraries::strings::install(&lua, &globals.raw_get("string")?, &host)?;
        define_random(&lua, &host)?;
        define_host(&lua, &host, &watch)?;
        let proxies = lua.create_table()?;
        guards::install(&lua, &globals, &proxies, &host.raw_get("look")?)?;
        host.raw_set("proxies", proxies)?;
        define_server(&lua, &host, &binding)?;
        // Before the prelude replaces `xpcall`.
        let (xpcall, failed) = (globals.raw_get("xpcall")?, host.raw_get("failed")?);
        let launcher = Launcher::new(&lua, xpcall, failed, &globals)?;
        let (sandbox, library_globals, set_loading, set_version): Prelude = lua
            .load(include_str!("prelude.lua"))
            .set_name("=redis")
            .call((globals, host))?;
        lua.set_globals(sandbox)?;
        let watched = watch.clone();
        lua.set_global_hook(
            HookTriggers::new().every_nth_instruction(INSTRUCTIONS_PER_LOOK),
            move |lua, _| {
                // The watch stops the script after a refusal.
                let _ = heap::reserve(lua.used_memory());
                watched.look().map(|()| VmState::Continue)
            },
        )?;
        let sandbox = Sandbox {
            lua,
            launcher,
            library_globals,
            set_loading,
            set_version,
            version: Cell::new(None),
            binding,
            watch,
        };
        sandbox.refresh_version()?;
        Ok(sandbox)
    }

    /// Shows scripts the version of Redis that is in force.
    ///
    /// # Errors
    /// There is not enough memory.
    pub fn refresh_version(&self) -> mlua::Result<()> {
        let version = RedisVersion::in_scripts();
        if self.version.get() != Some(version) {
            self.set_version
                .call::<()>((version.to_string(), version.number()))?;
            self.version.set(Some(version));
        }
        Ok(())
    }
}

impl Sandbox {
    /// Runs something with the memory limit. The limit is not permanent: while it is set, mlua wraps every
    /// small operation in a protected call. What native code allocates without the limit is small.
    ///
    /// # Errors
    /// The error of `run`.
    pub fn limited<R>(&self, run: impl FnOnce() -> mlua::Result<R>) -> mlua::Result<R> {
        self.lua.set_memory_limit(heap::bytes_max())?;
        let result = run();
        self.lua.set_memory_limit(0)?;
        result
    }
}

fn define_host(lua: &Lua, host: &Table, watch: &Watch) -> mlua::Result<()> {
    let watched = watch.clone();
    let look = lua.create_function(move |_, ()| watched.look())?;
    host.raw_set("look", look)?;
    let watched = watch.clone();
    let is_stopped = lua.create_function(move |_, ()| Ok(watched.is_stopped()))?;
    host.raw_set("is_stopped", is_stopped)?;
    host.raw_set("failed", lua.create_function(error::failed)?)?;
    host.raw_set("caught", lua.create_function(error::caught)?)?;
    host.raw_set("handled", lua.create_function(error::handled)?)?;
    // Scripts time themselves with it. The CPU time of the process, which Redis returns, would include other workers.
    let began = Instant::now();
    let clock = lua.create_function(move |_, ()| Ok(began.elapsed().as_secs_f64()))?;
    host.raw_set("clock", clock)?;
    let used = lua.create_function(|lua, ()| Ok(lua.used_memory() as f64 / 1024.0))?;
    host.raw_set("used_kilobytes", used)
}

/// Defines the functions of the table `redis` that are answered by the server.
fn define_server(lua: &Lua, host: &Table, binding: &Rc<Binding>) -> mlua::Result<()> {
    let server = lua.create_table()?;
    binding::install(lua, &server, binding)?;
    let names = [
        "log",
        "setresp",
        "set_repl",
        "sha1hex",
        "acl_check_cmd",
        "register_function",
    ];
    for name in names {
        let (binding, watch) = (binding.clone(), Watch::of(lua));
        let function = lua.create_function(move |lua, arguments: MultiValue| {
            watch.look()?;
            let answer = binding.with(|server| server.answer(lua, name, &arguments));
            let answer = answer.unwrap_or_else(|| Ok(Err(CLOSED.to_owned())))?;
            answer.map_err(|text| Raised::reply(lua, text.into_bytes()).into())
        })?;
        server.raw_set(name, function)?;
    }
    host.raw_set("server", server)
}

fn define_random(lua: &Lua, host: &Table) -> mlua::Result<()> {
    let random = Rc::new(Cell::new(Random::default()));
    let state = random.clone();
    let next = lua.create_function(move |lua, arguments: MultiValue| {
        let mut generator = state.get();
        let unit = generator.unit();
        state.set(generator);
        let bound = |number: usize| -> mlua::Result<f64> {
            let value = arguments.get(number).cloned().unwrap_or(Value::Nil);
            Ok(lua.coerce_number(value)?.unwrap_or(0.0).trunc())
        };
        let (low, high) = match arguments.len() {
            0 => return Ok(unit),
            1 => (1.0, bound(0)?),
            _ => (bound(0)?, bound(1)?),
        };
        if low > high {
            let number = arguments.len().min(2);
            let text = format!("bad argument #{number} to 'random' (interval is empty)");
            return Err(Raised::at_caller(lua, text).into());
        }
        Ok((unit * (high - low + 1.0)).floor() + low)
    })?;
    host.raw_set("random", next)?;
    let state = random;
    let seed = lua.create_function(move |_, seed: f64| {
        state.set(Random::seeded(seed as i64 as i32));
        Ok(())
    })?;
    host.raw_set("seed", seed)
}
