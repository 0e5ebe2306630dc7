//! Limits on running scripts: the time they take, and the memory that they take outside of the interpreter.
//!
//! A single call of Lua's own library, such as a huge `table.concat`, cannot be interrupted.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use coterie_base::working_memory::SMALL_BYTES;
use mlua::Lua;

use crate::heap;

/// Memory limit of an interpreter, and of the data written on behalf of a script, in bytes.
pub(crate) const MEMORY_BYTES_MAX: usize = 512 << 20;
/// Error of a script that has exceeded its memory limit.
pub(crate) const NO_MEMORY: &str =
    "ERR Script stopped: not enough memory; its changes were rolled back.";
/// Number of steps of a native loop between two checks of the time.
const STEPS_PER_LOOK: usize = 1_000;
/// Number of bytes that can be compared or copied in the time of one such step.
const BYTES_PER_STEP: usize = 64;

/// Returns an error with its text if the script was killed, or has exceeded its time since this was created.
pub type MayGoOn = Rc<dyn Fn() -> Result<(), &'static str>>;

/// Tracks whether the running script has to be stopped. Clones share their state.
#[derive(Clone, Default)]
pub(crate) struct Watch(Rc<Watched>);

#[derive(Default)]
struct Watched {
    running: RefCell<Option<Running>>,
    /// Whether the script has just started, so that a check of the time can be skipped.
    is_fresh: Cell<bool>,
}

/// State of the running script.
struct Running {
    may_go_on: MayGoOn,
    /// Error text with which the script was stopped.
    stopped: Option<&'static str>,
}

impl Watch {
    /// The watch of an interpreter.
    pub fn of(lua: &Lua) -> Watch {
        let watch = lua.app_data_ref::<Watch>();
        watch.map(|watch| watch.clone()).unwrap_or_default()
    }

    /// Starts to watch a script.
    pub fn begin(&self, may_go_on: MayGoOn) {
        self.0.is_fresh.set(true);
        self.0.running.replace(Some(Running {
            may_go_on,
            stopped: None,
        }));
    }

    /// Ends the watch. Returns the error text if the script was stopped.
    pub fn end(&self) -> Option<&'static str> {
        self.0.running.take().and_then(|running| running.stopped)
    }

    /// Like [`Watch::look`], but skips the first command of a script: reading the clock is a considerable part
    /// of the cost of the shortest scripts.
    ///
    /// # Errors
    /// The script has to stop.
    #[inline]
    pub(crate) fn look_unless_fresh(&self) -> mlua::Result<()> {
        if self.0.is_fresh.take() {
            return Ok(());
        }
        self.look()
    }

    /// Checks whether the script may continue.
    ///
    /// # Errors
    /// The script has to stop. Once returned, the error is repeated at every check, since scripts can catch
    /// errors.
    pub fn look(&self) -> mlua::Result<()> {
        self.0.is_fresh.set(false);
        let mut running = self.0.running.borrow_mut();
        let Some(running) = running.as_mut() else {
            return Ok(());
        };
        if running.stopped.is_none() {
            running.stopped = match heap::refusal() {
                Some(_) => Some(NO_MEMORY),
                None => (running.may_go_on)().err(),
            };
        }
        match running.stopped {
            Some(text) => Err(mlua::Error::RuntimeError(text.to_owned())),
            None => Ok(()),
        }
    }

    /// Whether the script was stopped.
    pub fn is_stopped(&self) -> bool {
        let running = self.0.running.borrow();
        running
            .as_ref()
            .is_some_and(|running| running.stopped.is_some())
    }
}

/// Returns Lua's error for exceeding the memory limit.
pub(crate) fn no_memory() -> mlua::Error {
    mlua::Error::MemoryError("not enough memory".to_owned())
}

/// Limits for a native loop that runs on behalf of a script: time, and memory outside of the interpreter.
pub(crate) struct Budget {
    watch: Watch,
    bytes_max: usize,
    /// The size of the heap, if the data is reserved with it.
    heap_bytes: Option<usize>,
    steps: usize,
}

impl Budget {
    /// A budget for data that will become a Lua string: the memory that the interpreter has left.
    pub(crate) fn of_string(lua: &Lua) -> Self {
        let used = lua.used_memory();
        Budget {
            heap_bytes: Some(used),
            ..Budget::of_bytes(lua, MEMORY_BYTES_MAX.saturating_sub(used))
        }
    }

    /// A budget of this many bytes.
    pub(crate) fn of_bytes(lua: &Lua, bytes_max: usize) -> Self {
        Budget {
            watch: Watch::of(lua),
            bytes_max,
            heap_bytes: None,
            steps: 0,
        }
    }

    /// Counts a step of the loop, after which this many bytes are in use in total.
    ///
    /// # Errors
    /// The memory limit is exceeded, or the script was stopped.
    #[inline]
    pub fn step(&mut self, bytes: usize) -> mlua::Result<()> {
        if bytes > self.bytes_max {
            return Err(no_memory());
        }
        if bytes > SMALL_BYTES
            && let Some(used) = self.heap_bytes
        {
            heap::reserve(used + bytes)?;
        }
        self.steps(1)
    }

    /// Counts a step that compares or copies `count` bytes.
    ///
    /// # Errors
    /// The script was stopped.
    #[inline]
    pub fn steps(&mut self, count: usize) -> mlua::Result<()> {
        self.steps += 1 + count / BYTES_PER_STEP;
        if self.steps >= STEPS_PER_LOOK {
            self.steps = 0;
            self.watch.look()?;
        }
        Ok(())
    }

    /// Counts a step that may take long, and therefore always checks the time.
    ///
    /// # Errors
    /// See [`Budget::step`].
    pub(crate) fn long_step(&mut self, bytes: usize) -> mlua::Result<()> {
        self.watch.look()?;
        self.step(bytes)
    }
}
