//! Builds nested Lua tables, also from JSON, in a single protected call. Under a memory limit, mlua would make one for
//! each string and field. One of the few modules with `unsafe`; all of it is private to this one.
//!
//! A lack of memory in Lua is a long jump, which must not cross the parser. So the steps are recorded first.

use std::ffi::c_int;
use std::fmt;

use mlua::ffi::{self, lua_State};
use mlua::{Lua, Table};
use serde::de::{self, DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};

use crate::large_integers::LargeIntegers;
use crate::libraries::ARRAY_MARK;
use crate::watch::Budget;

/// An operation on Lua's stack.
#[derive(Clone, Copy)]
enum Step {
    Null,
    Boolean(bool),
    Number(f64),
    /// Pushes this many of the next bytes.
    Text(usize),
    /// Pushes a table with room for this many elements and fields.
    Table(c_int, c_int),
    SetField,
    SetIndex(c_int),
    SetMetatable,
}

/// The steps that build a table.
pub(super) struct Tape {
    steps: Vec<Step>,
    bytes: Vec<u8>,
    /// Number of tables that [`Tape::table`] has left on the stack.
    open: usize,
    large_integers: Vec<i128>,
    budget: Budget,
    /// The error with which the budget has stopped the parser.
    exceeded: Option<mlua::Error>,
}

impl Tape {
    pub fn new(lua: &Lua) -> Self {
        Tape {
            steps: Vec::new(),
            bytes: Vec::new(),
            open: 0,
            large_integers: Vec::new(),
            budget: Budget::of_string(lua),
            exceeded: None,
        }
    }

    /// Begins a table, which gets the following fields.
    pub fn table(&mut self, elements: c_int, fields: c_int) {
        self.open += 1;
        self.steps.push(Step::Table(elements, fields));
    }

    /// Ends a table as an element of the one before it.
    pub(crate) fn set_index(&mut self, index: c_int) {
        assert!(self.open > 1);
        self.open -= 1;
        self.steps.push(Step::SetIndex(index));
    }

    pub(crate) fn text_field(&mut self, name: &str, text: &[u8]) {
        assert!(self.open > 0);
        self.text(name.as_bytes());
        self.text(text);
        self.steps.push(Step::SetField);
    }

    /// Sets a field to a parsed document, unless that is not JSON.
    pub(crate) fn json_field(&mut self, name: &str, document: &[u8]) -> mlua::Result<()> {
        assert!(self.open > 0);
        let (steps, bytes) = (self.steps.len(), self.bytes.len());
        self.text(name.as_bytes());
        let mut parser = serde_json::Deserializer::from_slice(document);
        if Json(self).deserialize(&mut parser).is_ok() && parser.end().is_ok() {
            self.steps.push(Step::SetField);
        } else {
            self.steps.truncate(steps);
            self.bytes.truncate(bytes);
        }
        self.exceeded.take().map_or(Ok(()), Err)
    }

    fn text(&mut self, text: &[u8]) {
        self.bytes.extend_from_slice(text);
        self.steps.push(Step::Text(text.len()));
    }

    /// Returns the outermost table.
    pub fn build(&self, lua: &Lua) -> mlua::Result<Table> {
        if let Some(mut known) = lua.app_data_mut::<LargeIntegers>() {
            self.large_integers.iter().for_each(|it| known.note(*it));
        }
        // SAFETY: the call is protected, and the closure owns nothing.
        unsafe { lua.exec_raw((), |state| self.replay(state)) }
    }

    /// # Safety
    /// It may raise a lack of memory, so nothing above may have to be dropped.
    unsafe fn replay(&self, state: *mut lua_State) {
        let mut text = self.bytes.as_ptr();
        for step in &self.steps {
            // SAFETY: the lengths of the texts add up to that of the bytes. A step that sets something follows its table and
            // its operands, as the assertions and `Json` ensure. Each table makes room for itself, a key and a value.
            unsafe {
                match *step {
                    Step::Null => ffi::lua_pushlightuserdata(state, std::ptr::null_mut()),
                    Step::Boolean(flag) => ffi::lua_pushboolean(state, flag.into()),
                    Step::Number(number) => ffi::lua_pushnumber(state, number),
                    Step::Text(length) => {
                        ffi::lua_pushlstring_(state, text.cast(), length);
                        text = text.add(length);
                    }
                    Step::Table(elements, fields) => {
                        ffi::luaL_checkstack_(state, 3, c"nested tables".as_ptr());
                        ffi::lua_createtable(state, elements, fields);
                    }
                    Step::SetField => ffi::lua_rawset(state, -3),
                    Step::SetIndex(index) => ffi::lua_rawseti_(state, -2, index),
                    Step::SetMetatable => _ = ffi::lua_setmetatable(state, -2),
                }
            }
        }
    }
}

/// Records the steps that push one JSON value.
struct Json<'t>(&'t mut Tape);

impl Json<'_> {
    fn push<E>(self, step: Step) -> Result<(), E> {
        self.0.steps.push(step);
        Ok(())
    }

    fn integer<E>(self, integer: i128) -> Result<(), E> {
        if LargeIntegers::is_large(integer) {
            self.0.large_integers.push(integer);
        }
        self.push(Step::Number(integer as f64))
    }
}

impl<'de> DeserializeSeed<'de> for Json<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, parser: D) -> Result<(), D::Error> {
        let bytes = size_of_val(self.0.steps.as_slice()) + self.0.bytes.len();
        if let Err(error) = self.0.budget.step(bytes) {
            self.0.exceeded = Some(error);
            return Err(de::Error::custom("the script has to stop"));
        }
        parser.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Json<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    fn visit_unit<E>(self) -> Result<(), E> {
        self.push(Step::Null)
    }

    fn visit_bool<E>(self, flag: bool) -> Result<(), E> {
        self.push(Step::Boolean(flag))
    }

    fn visit_i64<E>(self, number: i64) -> Result<(), E> {
        self.integer(number.into())
    }

    fn visit_u64<E>(self, number: u64) -> Result<(), E> {
        self.integer(number.into())
    }

    fn visit_f64<E>(self, number: f64) -> Result<(), E> {
        self.push(Step::Number(number))
    }

    fn visit_str<E>(self, text: &str) -> Result<(), E> {
        self.0.text(text.as_bytes());
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<(), A::Error> {
        let (start, tape, mut count) = (self.0.steps.len(), self.0, 0);
        tape.steps.push(Step::Table(0, 0));
        while elements.next_element_seed(Json(tape))?.is_some() {
            count += 1;
            tape.steps.push(Step::SetIndex(count));
        }
        tape.steps[start] = Step::Table(count, 0);
        if count == 0 {
            // Without the mark, it would be written back as an object.
            tape.steps.push(Step::Table(0, 1));
            tape.text(ARRAY_MARK.as_bytes());
            tape.steps
                .extend([Step::Boolean(true), Step::SetField, Step::SetMetatable]);
        }
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<(), A::Error> {
        let (start, tape, mut count) = (self.0.steps.len(), self.0, 0);
        tape.steps.push(Step::Table(0, 0));
        while fields.next_key_seed(Json(tape))?.is_some() {
            fields.next_value_seed(Json(tape))?;
            tape.steps.push(Step::SetField);
            count += 1;
        }
        tape.steps[start] = Step::Table(0, count);
        Ok(())
    }
}
