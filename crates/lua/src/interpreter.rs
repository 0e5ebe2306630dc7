//! Compiles scripts and runs them on behalf of a host.

use std::cell::{Cell, RefCell};
use std::fmt::Display;
use std::hash::{Hash, Hasher};

use coterie_protocol::{ReplyWriter, Request, RespVersion};
use hashbrown::HashMap;
use mlua::{Function, Lua, MultiValue, Value};
use sha1::{Digest as _, Sha1};

use crate::binding::{Answer, Server};
use crate::error::{SCRIPT_SOURCE, is_marked};
use crate::launcher::{Callee, Returned};
use crate::library::Callbacks;
use crate::sandbox::Sandbox;
use crate::usage::Usage;
use crate::watch::{Budget, MEMORY_BYTES_MAX, MayGoOn, NO_MEMORY, no_memory};
use crate::{compute, heap, request, value};

/// Maximum number of compiled scripts in the cache of an interpreter.
pub(crate) const COMPILED_MAX: usize = 1_000;

/// Error of `redis.register_function` outside of `FUNCTION LOAD`.
const ONLY_WHILE_LOADING: &str =
    "ERR redis.register_function can only be called on FUNCTION LOAD command";

/// SHA-1 of a script's source in lower-case hexadecimal, which identifies the script.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Digest([u8; 40]);

/// The first 16 digits are enough for a hash table, since they are uniformly distributed.
impl Hash for Digest {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write(&self.0[..16]);
    }
}

impl Digest {
    /// Parses a digest, ignoring case.
    pub fn parse(text: &[u8]) -> Option<Self> {
        let digits: [u8; 40] = text.try_into().ok()?;
        let is_digest = digits.iter().all(u8::is_ascii_hexdigit);
        is_digest.then(|| Digest(digits.map(|digit| digit.to_ascii_lowercase())))
    }

    /// The 40 hexadecimal digits.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

impl std::fmt::Display for Digest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&String::from_utf8_lossy(&self.0))
    }
}

/// Computes the digest of a script's source.
pub fn digest_of(text: &[u8]) -> Digest {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    let mut name = [0; 40];
    for ([high, low], byte) in name.as_chunks_mut().0.iter_mut().zip(Sha1::digest(text)) {
        *high = DIGITS[usize::from(byte >> 4)];
        *low = DIGITS[usize::from(byte & 15)];
    }
    Digest(name)
}

/// Log level of `redis.log`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LogLevel {
    /// `redis.LOG_DEBUG`
    Debug,
    /// `redis.LOG_VERBOSE`
    Verbose,
    /// `redis.LOG_NOTICE`
    Notice,
    /// `redis.LOG_WARNING`
    Warning,
}

/// The server's side of a running script: executes its commands.
pub trait Host {
    /// Executes a command and appends its reply in this version of the protocol.
    fn call(&mut self, request: Request<'_>, resp: RespVersion, out: &mut Vec<u8>);

    /// Whether the script's user may execute a command; `None` if the command does not exist.
    fn may_call(&mut self, request: Request<'_>) -> Option<bool>;

    /// Whether `redis.acl_check_cmd` refuses a request for its number of arguments.
    fn refuses_arity(&self, _request: Request<'_>) -> bool {
        false
    }

    /// Reports an error in the script's result; `is_new` is false if it comes from a command, which has
    /// reported it already.
    fn failed(&mut self, _line: &[u8], _is_new: bool) {}

    /// Writes a message of `redis.log`.
    fn log(&mut self, level: LogLevel, text: &[u8]);
}

/// A script with its input.
pub struct Run<'r> {
    /// Source of the script.
    pub text: &'r [u8],
    /// Digest of the script, which error messages contain.
    pub name: Digest,
    /// Content of the table `KEYS`.
    pub keys: &'r [&'r [u8]],
    /// Content of the table `ARGV`.
    pub arguments: &'r [&'r [u8]],
    /// Called regularly; stops the script if it returns an error.
    pub may_go_on: MayGoOn,
}

/// Failure of a script.
pub struct Ended {
    /// The error reply, without the leading `-`.
    pub text: Vec<u8>,
    /// Whether the script was stopped, so that its changes must be rolled back.
    pub is_stopped: bool,
}

/// A Lua interpreter with its compiled scripts and libraries, for use by a single thread.
pub struct Interpreter {
    pub(crate) sandbox: Sandbox,
    compiled: HashMap<Digest, Function>,
    pub(crate) libraries: HashMap<u64, Callbacks>,
    pub(crate) compute: compute::Compiled,
    is_spent: Cell<bool>,
    usage: Usage,
}

impl Interpreter {
    /// Creates an interpreter.
    ///
    /// # Errors
    /// There is not enough memory.
    pub fn new() -> Result<Self, String> {
        Ok(Interpreter {
            sandbox: Sandbox::new().map_err(|error| error.to_string())?,
            compiled: HashMap::new(),
            libraries: HashMap::new(),
            compute: compute::Compiled::default(),
            is_spent: Cell::new(false),
            usage: Usage::default(),
        })
    }

    /// Shows scripts the version of Redis that is in force.
    ///
    /// # Errors
    /// There is not enough memory.
    pub fn refresh_version(&self) -> Result<(), String> {
        self.sandbox
            .refresh_version()
            .map_err(|error| error.to_string())
    }

    /// Whether the interpreter must be discarded: a script was stopped or has left it with too much memory in
    /// use.
    pub fn is_spent(&self) -> bool {
        self.is_spent.get()
    }

    /// Compiles a script, unless it is cached.
    ///
    /// # Errors
    /// The script is not valid Lua: the error reply.
    pub fn compile(&mut self, text: &[u8], name: Digest) -> Result<(), Vec<u8>> {
        self.function(text, name).map(drop)
    }

    fn function(&mut self, text: &[u8], name: Digest) -> Result<Function, Vec<u8>> {
        if let Some(function) = self.compiled.get(&name) {
            return Ok(function.clone());
        }
        let function = self.compile_uncached(text)?;
        if self.compiled.len() >= COMPILED_MAX {
            self.compiled.clear();
        }
        self.compiled.insert(name, function.clone());
        Ok(function)
    }

    /// Compiles a script. The error is a reply.
    pub fn compile_uncached(&self, text: &[u8]) -> Result<Function, Vec<u8>> {
        let chunk = self.sandbox.lua.load(body_of(text));
        let chunk = chunk
            .set_name(SCRIPT_SOURCE)
            .set_mode(mlua::chunk::ChunkMode::Text);
        let function = self.sandbox.limited(|| chunk.into_function());
        function.map_err(|error| {
            if !matches!(error, mlua::Error::SyntaxError { .. }) {
                self.is_spent.set(true);
            }
            let text = compile_error(&error);
            on_one_line(format!("ERR Error compiling script (new function): {text}").into_bytes())
        })
    }

    /// Runs a script and writes its result.
    ///
    /// # Errors
    /// The script has failed. The effects of commands before the error remain, unless [`Ended::is_stopped`].
    pub fn run(
        &mut self,
        run: Run<'_>,
        host: &mut dyn Host,
        reply: &mut ReplyWriter<'_>,
    ) -> Result<(), Ended> {
        let function = self.function(run.text, run.name);
        let function = function.map_err(|text| {
            host.failed(&text, true);
            Ended {
                text,
                is_stopped: false,
            }
        })?;
        self.watched(run.may_go_on.clone(), reply, |interpreter, reply| {
            let callee = Callee::Script(&function, run.keys, run.arguments);
            interpreter.run_function(callee, &run.name, host, reply)
        })
    }

    /// Runs something that writes a reply or fails, and that `may_go_on` can stop.
    pub(crate) fn watched<'o>(
        &self,
        may_go_on: MayGoOn,
        reply: &mut ReplyWriter<'o>,
        run: impl FnOnce(&Self, &mut ReplyWriter<'o>) -> mlua::Result<Result<(), Vec<u8>>>,
    ) -> Result<(), Ended> {
        let ended = |text, is_stopped| Ended { text, is_stopped };
        let mark = reply.mark();
        self.sandbox.watch.begin(may_go_on);
        let outcome = run(self, reply);
        let outcome = match (self.sandbox.watch.end(), outcome) {
            (Some(text), _) => Err(ended(text.into(), true)),
            (None, Ok(outcome)) => outcome.map_err(|text| ended(on_one_line(text), false)),
            // This is not an error of the script: the interpreter could not continue.
            (None, Err(mlua::Error::MemoryError(_))) => {
                heap::note_exhausted();
                Err(ended(NO_MEMORY.into(), true))
            }
            (None, Err(error)) => {
                let text = format!("ERR Script stopped: {error}");
                Err(ended(on_one_line(text.into_bytes()), true))
            }
        };
        let is_stopped = matches!(&outcome, Err(ended) if ended.is_stopped);
        let bytes = self.sandbox.lua.used_memory();
        self.usage.note(bytes);
        self.is_spent
            .set(self.is_spent.get() || is_stopped || bytes > heap::bytes_max() / 4);
        if outcome.is_err() {
            reply.truncate_to(mark);
        }
        outcome
    }

    /// Calls Lua code and writes its result. Error messages contain `name`.
    pub(crate) fn run_function(
        &self,
        callee: Callee<'_>,
        name: &dyn Display,
        host: &mut dyn Host,
        reply: &mut ReplyWriter<'_>,
    ) -> mlua::Result<Result<(), Vec<u8>>> {
        let session = ScriptSession {
            host: RefCell::new(host),
            resp: Cell::new(RespVersion::Resp2),
        };
        let outcome = self.answering(callee, &session)?;
        let mut host = session.host.borrow_mut();
        let error = match outcome {
            Ok(result) => {
                let bytes_max = reply.len() + MEMORY_BYTES_MAX;
                let budget = Budget::of_bytes(&self.sandbox.lua, bytes_max);
                let mut failed = |line: &[u8], is_new| host.failed(line, is_new);
                value::to_reply(&result, session.resp.get(), budget, reply, &mut failed)?;
                return Ok(Ok(()));
            }
            Err(error) => error,
        };
        let text = error_text(&error, name)?;
        let is_marked = error.as_table().map_or(Ok(false), is_marked)?;
        host.failed(&text, !is_marked);
        Ok(Err(text))
    }

    /// Calls a function while `server` answers its requests. Returns its result or error.
    pub(crate) fn answering(
        &self,
        callee: Callee<'_>,
        server: &dyn Server,
    ) -> mlua::Result<Result<Returned, Value>> {
        let Sandbox {
            binding, launcher, ..
        } = &self.sandbox;
        let outcome = binding.open(server, || self.sandbox.limited(|| launcher.call(callee)))?;
        match outcome {
            Err(Value::Error(_)) => Err(no_memory()),
            // Lua raises a lack of memory as this string, without calling the error handler.
            Err(Value::String(text)) if text.as_bytes() == *b"not enough memory" => {
                Err(no_memory())
            }
            Err(Value::String(text)) => Err(mlua::Error::RuntimeError(text.to_string_lossy())),
            outcome => Ok(outcome),
        }
    }
}

/// Returns the source without a first line that starts with `#!`. The end of that line stays, so that line
/// numbers are correct.
pub(crate) fn body_of(text: &[u8]) -> &[u8] {
    match text {
        [b'#', b'!', ..] => {
            let end = text.iter().position(|byte| *byte == b'\n');
            &text[end.unwrap_or(text.len())..]
        }
        _ => text,
    }
}

/// Text of an error from compiling a script.
pub(crate) fn compile_error(error: &mlua::Error) -> String {
    match error {
        mlua::Error::SyntaxError { message, .. } => message.clone(),
        other => other.to_string(),
    }
}

/// Replaces line breaks, since an error reply is a single line.
pub(crate) fn on_one_line(mut text: Vec<u8>) -> Vec<u8> {
    for byte in &mut text {
        if matches!(byte, b'\r' | b'\n') {
            *byte = b' ';
        }
    }
    text
}

/// Builds the error reply for a script that has failed.
fn error_text(error: &Value, name: &dyn Display) -> mlua::Result<Vec<u8>> {
    let Value::Table(error) = error else {
        return Ok(format!("ERR Error running script {name}, execution failure").into_bytes());
    };
    let mut text = match error.raw_get("err")? {
        Value::String(text) => text.as_bytes().to_vec(),
        _ => b"ERR unknown error".to_vec(),
    };
    if let (Value::String(source), Value::Integer(line)) =
        (error.raw_get("source")?, error.raw_get("line")?)
    {
        let source = source.to_string_lossy();
        text.extend(format!(" script: {name}, on {source}:{line}.").bytes());
    }
    Ok(text)
}

/// Answers the requests of a script.
struct ScriptSession<'h> {
    host: RefCell<&'h mut dyn Host>,
    /// Protocol version of the replies that the script receives.
    resp: Cell<RespVersion>,
}

impl Server for ScriptSession<'_> {
    fn call(&self, request: Request<'_>, out: &mut Vec<u8>) {
        self.host.borrow_mut().call(request, self.resp.get(), out);
    }

    fn answer(&self, lua: &Lua, name: &str, arguments: &MultiValue) -> mlua::Result<Answer> {
        match name {
            "log" => log(&mut **self.host.borrow_mut(), lua, arguments),
            "setresp" => self.set_resp(lua, arguments),
            "set_repl" => set_replication(lua, arguments),
            "sha1hex" => sha1_hex(lua, arguments),
            "acl_check_cmd" => self.check(lua, arguments),
            _ => Ok(Err(ONLY_WHILE_LOADING.to_owned())),
        }
    }
}

impl ScriptSession<'_> {
    fn set_resp(&self, lua: &Lua, arguments: &MultiValue) -> mlua::Result<Answer> {
        if arguments.len() != 1 {
            let text = "ERR redis.setresp() requires one argument.";
            return Ok(Err(text.to_owned()));
        }
        let version = lua.coerce_integer(arguments.front().cloned().unwrap_or(Value::Nil))?;
        self.resp.set(match version {
            Some(2) => RespVersion::Resp2,
            Some(3) => RespVersion::Resp3,
            _ => return Ok(Err("ERR RESP version must be 2 or 3.".to_owned())),
        });
        Ok(Ok(Value::Nil))
    }

    fn check(&self, lua: &Lua, words: &MultiValue) -> mlua::Result<Answer> {
        let text = match request::of_words(lua, words)? {
            Err(text) => text,
            Ok(request) if self.host.borrow().refuses_arity(request.request()) => {
                "ERR Wrong number of args for redis.acl_check_cmd()"
            }
            Ok(request) => match self.host.borrow_mut().may_call(request.request()) {
                Some(allowed) => return Ok(Ok(Value::Boolean(allowed))),
                None => "ERR Invalid command passed to redis.acl_check_cmd()",
            },
        };
        Ok(Err(text.to_owned()))
    }
}

/// Implements `redis.log`.
pub(crate) fn log(host: &mut dyn Host, lua: &Lua, arguments: &MultiValue) -> mlua::Result<Answer> {
    if arguments.len() < 2 {
        return Ok(Err(
            "ERR redis.log() requires two arguments or more.".to_owned()
        ));
    }
    let level = match arguments.front() {
        Some(Value::Integer(level)) => *level,
        Some(Value::Number(level)) => *level as i64,
        _ => {
            let text = "ERR First argument must be a number (log level).";
            return Ok(Err(text.to_owned()));
        }
    };
    let level = match level {
        0 => LogLevel::Debug,
        1 => LogLevel::Verbose,
        2 => LogLevel::Notice,
        3 => LogLevel::Warning,
        _ => return Ok(Err("ERR Invalid log level.".to_owned())),
    };
    let mut text = Vec::new();
    let mut budget = Budget::of_string(lua);
    for value in arguments.iter().skip(1) {
        if let Some(part) = lua.coerce_string(value.clone())? {
            if !text.is_empty() {
                text.push(b' ');
            }
            budget.step(text.len() + part.as_bytes().len())?;
            text.extend_from_slice(&part.as_bytes());
        }
    }
    host.log(level, &text);
    Ok(Ok(Value::Nil))
}

/// Implements `redis.set_repl`. Changes are always logged and replicated, so the flags are only checked.
fn set_replication(lua: &Lua, arguments: &MultiValue) -> mlua::Result<Answer> {
    if arguments.len() != 1 {
        let text = "ERR redis.set_repl() requires one argument.";
        return Ok(Err(text.to_owned()));
    }
    let flags = lua.coerce_integer(arguments.front().cloned().unwrap_or(Value::Nil))?;
    Ok(match flags {
        Some(0..=3) => Ok(Value::Nil),
        _ => Err(
            "ERR Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE."
                .to_owned(),
        ),
    })
}

fn sha1_hex(lua: &Lua, arguments: &MultiValue) -> mlua::Result<Answer> {
    let text = match arguments.front() {
        Some(value) if arguments.len() == 1 => lua.coerce_string(value.clone())?,
        _ => None,
    };
    Ok(match text {
        Some(text) => {
            let name = digest_of(&text.as_bytes());
            Ok(Value::String(lua.create_string(name.as_bytes())?))
        }
        None => Err("ERR wrong number of arguments".to_owned()),
    })
}
