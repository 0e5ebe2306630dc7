//! Runs compute functions: scripts that walk the items of one key, and whose result is JSON.

mod items;
mod tape;

use coterie_protocol::ReplyWriter;
use hashbrown::HashMap;
use mlua::{Function, MultiValue, Table, Value};

use crate::interpreter::{COMPILED_MAX, Ended, Host, Interpreter};
use crate::large_integers::LargeIntegers;
use crate::launcher::Callee;
use crate::libraries::{define, one, to_json};
use crate::sandbox::Sandbox;
use crate::watch::MayGoOn;

/// A compute function with its input.
pub struct Computation<'c> {
    /// Identifies the script within the process.
    pub id: u64,
    pub name: &'c [u8],
    pub script: &'c [u8],
    pub key: &'c [u8],
    /// The options of `ITEM.RANGE` that are the same for all pages.
    pub options: &'c [&'c [u8]],
    pub after: Option<&'c [u8]>,
    pub limit: usize,
    pub arguments: &'c [&'c [u8]],
}

/// The compiled code of an interpreter's compute functions. It is apart from that of `EVAL`, which has other globals.
#[derive(Default)]
pub(crate) struct Compiled {
    /// The result of `prelude.lua`, from the first call on.
    prepare: Option<Function>,
    scripts: HashMap<u64, Function>,
}

impl Interpreter {
    /// Runs a compute function and writes its result. The caller must roll its changes back if it fails.
    pub fn compute(
        &mut self,
        call: &Computation<'_>,
        may_go_on: MayGoOn,
        host: &mut dyn Host,
        reply: &mut ReplyWriter<'_>,
    ) -> Result<(), Ended> {
        let is_stopped = true;
        let (prepare, script) = self
            .code_of(call)
            .map_err(|text| Ended { text, is_stopped })?;
        self.watched(may_go_on, reply, |interpreter, reply| {
            let lua = &interpreter.sandbox.lua;
            lua.set_app_data(LargeIntegers::default());
            let options = lua.create_table()?;
            for word in call.options {
                options.raw_push(lua.create_string(word)?)?;
            }
            let after = call.after.map(|it| lua.create_string(it)).transpose()?;
            let input = (
                &script,
                lua.create_string(call.key)?,
                options,
                after,
                call.limit as f64,
            );
            let (globals, main): (Table, Function) = prepare.call(input)?;
            script.set_environment(globals)?;
            let (keys, name) = ([call.key], String::from_utf8_lossy(call.name));
            let callee = Callee::Script(&main, &keys, call.arguments);
            let outcome = interpreter.run_function(callee, &name, host, reply);
            // The cached script must not keep this call's data alive.
            lua.remove_app_data::<LargeIntegers>();
            script.set_environment(lua.globals())?;
            outcome
        })
    }

    fn code_of(&mut self, call: &Computation<'_>) -> Result<(Function, Function), Vec<u8>> {
        let prepare = match &self.compute.prepare {
            Some(prepare) => prepare.clone(),
            None => load_prelude(&self.sandbox).map_err(|it| format!("ERR {it}").into_bytes())?,
        };
        self.compute.prepare.get_or_insert_with(|| prepare.clone());
        if let Some(script) = self.compute.scripts.get(&call.id) {
            return Ok((prepare, script.clone()));
        }
        let script = self.compile_uncached(call.script)?;
        if self.compute.scripts.len() >= COMPILED_MAX {
            self.compute.scripts.clear();
        }
        self.compute.scripts.insert(call.id, script.clone());
        Ok((prepare, script))
    }
}

fn load_prelude(sandbox: &Sandbox) -> mlua::Result<Function> {
    let (lua, binding) = (&sandbox.lua, sandbox.binding.clone());
    let host = lua.create_table()?;
    let read =
        lua.create_function(move |lua, words: MultiValue| items::read(lua, &binding, &words))?;
    host.raw_set("read", read)?;
    define(lua, &host, "to_json", |lua, arguments| {
        one(Value::String(to_json(lua, &arguments.get(0))?))
    })?;
    lua.load(include_str!("prelude.lua"))
        .set_name("=items")
        .call(host)
}
