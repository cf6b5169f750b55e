//! The interpreter for scripts: Lua 5.1 with the libraries of Redis, in a sandbox. It knows nothing of
//! keys, and passes each `redis.call` to its host.
//!
//! ```text
//! sandbox.lua   the globals that a script sees. All are read-only, so a script leaves nothing behind
//! run           the deadline and the settings of the running script
//! resp          values as answers, and answers as values
//! base, bit, cjson, cmsgpack, structs    the libraries
//! ```
//!
//! A hook reads the clock at most calls of a library, and every few instructions. `docs/decisions/scripts.md` has the
//! patches by which it also runs inside of Lua's own loops.

mod base;
mod bit;
mod cjson;
mod cmsgpack;
mod deadline;
mod resp;
mod run;
mod structs;

use std::cell::{Cell, RefCell};

use mlua::{
    Either, Error, Function, HookTriggers, Lua, LuaOptions, LuaString, MultiValue, RegistryKey, StdLib,
    Value, VmState,
};
use smallvec::SmallVec;

pub(super) use self::base::sha1;
pub(super) use self::deadline::Deadline;
use self::run::{MAX_ERROR_BYTES, Refusal, Run, converting};
use super::error::ErrorReply;
use super::parser::Parts;
use super::reply::Reply;
use crate::keyspace::entry::decimal;

/// The number of instructions between two readings of the clock.
const HOOK_PERIOD: u32 = 100;
/// The name of a script in error messages.
const SOURCE: &str = "@user_script";
/// The texts of errors after which the garbage is collected. They are outside of Lua's heap, which does not count them.
const MAX_ERROR_GARBAGE_BYTES: usize = 16 << 20;
pub(super) const STOPPED: &str =
    "ERR the script has exceeded --script-timeout and was stopped; its writes so far remain";

/// Executes a command for a script.
pub(super) type Host<'a> = &'a mut dyn FnMut(&[&[u8]], &mut Reply) -> Result<(), ErrorReply>;

pub(super) struct Interpreter {
    lua: Lua,
    /// Sets `KEYS`, `ARGV` and `redis.call`, and calls a script with an error handler: see `lbaselib.c`.
    run: Function,
    /// The first argument by which `redis.pcall` marks its call. No script can reach it.
    protected: Value,
    /// Returns an error as a script sees it.
    caught: Function,
    /// The function of Lua, without the wrapper of the sandbox.
    loadstring: Function,
    /// The error handler, which records the line of an error.
    locate: Function,
}

/// The time at which a script is stopped, and the memory that it may allocate.
#[derive(Clone, Copy)]
pub(super) struct Limits<'a> {
    pub(super) deadline: &'a Deadline,
    pub(super) bytes: usize,
}

pub(super) struct Compiled {
    function: RegistryKey,
    hash: String,
    /// An estimate of its memory, which includes the garbage of the parser.
    pub(super) bytes: usize,
}

impl Interpreter {
    pub(super) fn new() -> mlua::Result<Self> {
        let lua = Lua::new_with(StdLib::TABLE | StdLib::STRING | StdLib::MATH, LuaOptions::new())?;
        lua.set_app_data(Run::default());
        for open in [base::open, bit::open, cjson::open, cmsgpack::open, structs::open] {
            open(&lua)?;
        }
        let (run, loadstring) = (lua.globals().get("run")?, lua.globals().get("loadstring")?);
        let sandbox = lua.load(include_str!("lua/sandbox.lua")).set_name("=sandbox");
        let (protected, garbage) = (Value::Table(lua.create_table()?), Cell::new(0));
        let caught = lua.create_function(move |lua, error| caught(lua, error, &garbage))?;
        sandbox.call::<()>((&caught, &protected))?;
        let locate = lua.create_function(|lua, error: Value| {
            let line_at = |level| {
                let line = lua.inspect_stack(level, |frame| {
                    frame.current_line().filter(|_| frame.source().source.as_deref() == Some(SOURCE))
                });
                line.flatten()
            };
            // The first frames may be those of a library and of the sandbox.
            let line = (1..6).find_map(line_at);
            Run::with(lua, |run| run.line = line);
            Ok(error)
        })?;
        // Coroutines inherit a global hook.
        let triggers = HookTriggers::ON_CALLS.every_nth_instruction(HOOK_PERIOD);
        lua.set_global_hook(triggers, |lua, _| Run::check(lua).map(|()| VmState::Continue))?;
        Ok(Interpreter { lua, run, protected, caught, loadstring, locate })
    }

    pub(super) fn used_bytes(&self) -> usize {
        self.lua.used_memory()
    }

    pub(super) fn compile(
        &self,
        source: &[u8],
        hash: &str,
        limits: Limits<'_>,
    ) -> Result<Compiled, ErrorReply> {
        // A collection would hide a part of the growth.
        self.lua.gc_stop();
        let before = self.used_bytes();
        let loaded = self.limited(limits, || {
            self.loadstring.call::<(Option<Function>, Value)>((self.lua.create_string(source)?, SOURCE))
        });
        // Strings that Lua had already cause no growth.
        let bytes = self.used_bytes().saturating_sub(before).max(source.len());
        self.lua.gc_restart();
        let problem = match loaded {
            Ok((Some(function), _)) => match self.lua.create_registry_value(function) {
                Ok(function) => return Ok(Compiled { function, hash: hash.into(), bytes }),
                Err(error) => message_of(&error),
            },
            Ok((None, problem)) => text_of(&problem),
            Err(error) => message_of(&error),
        };
        Err(format!("ERR Error compiling script (new function): {problem}").into())
    }

    /// Runs a script, and appends its result to `reply`.
    pub(super) fn run(
        &self,
        script: &Compiled,
        [keys, args]: [&[&[u8]]; 2],
        limits: Limits<'_>,
        host: Host<'_>,
        reply: &mut Reply,
    ) -> Result<(), ErrorReply> {
        let (lua, host) = (&self.lua, RefCell::new(host));
        let list = |words: &[&[u8]]| {
            // `mlua` pushes a `str` without a reference on its second stack.
            let text = |word| {
                str::from_utf8(word).map_or_else(|_| Either::Right(LuaString::wrap(word)), Either::Left)
            };
            lua.create_sequence_from(words.iter().copied().map(text))
        };
        let bytes = keys.iter().chain(args).map(|word| word.len() + 2).sum();
        let outcome = lua.scope(|scope| {
            let call = scope.create_function(|lua, mut args: MultiValue| {
                // This is cheaper than the hook, from which it is exempt.
                if limits.deadline.is_past() {
                    return run::fail("timeout");
                }
                let is_protected = args.front() == Some(&self.protected);
                if is_protected {
                    args.pop_front();
                }
                command(lua, &args, *host.borrow_mut()).or_else(|error| match error.downcast_ref() {
                    Some(Refusal(message)) if is_protected => resp::tagged(lua, "err", message.as_str()),
                    _ => Err(error),
                })
            })?;
            self.limited(limits, || {
                let (keys, args) = converting(lua, bytes, || Ok((list(keys)?, list(args)?)))?;
                let (has_returned, value): (bool, Value) =
                    self.run.call((keys, args, call, &self.locate, &script.function))?;
                if has_returned && reported(&value).is_none() {
                    // This allocates nothing in Lua but the names of fields.
                    converting(lua, 0, || resp::answer(lua, &value, reply))?;
                }
                Ok((has_returned, value))
            })
        });
        let error = match outcome {
            Ok((true, result)) => return reported(&result).map_or(Ok(()), |error| Err(error.into())),
            _ if limits.deadline.is_past() => return Err(STOPPED.into()),
            Ok((false, error)) => error,
            Err(error) => Value::Error(error.into()),
        };
        let error: Value = self.caught.call(error).unwrap_or_default();
        let message = reported(&error).unwrap_or_else(|| format!("ERR {}", text_of(&error)));
        let place = Run::with(lua, |run| run.line).map(|line| format!(", on {SOURCE}:{line}."));
        Err(format!("{message} script: {}{}", script.hash, place.unwrap_or_default()).into())
    }

    /// Frees the garbage, if the interpreter has more than `max_bytes`.
    pub(super) fn shrink(&self, max_bytes: usize) {
        let mut before = usize::MAX;
        // Each collection only halves the stack, the table of strings and the buffer for `..`.
        while (max_bytes..before).contains(&self.used_bytes()) {
            before = self.used_bytes();
            self.lua.expire_registry_values();
            _ = self.run.call::<()>(()).and_then(|()| self.lua.gc_collect());
        }
    }

    fn limited<R>(&self, limits: Limits<'_>, work: impl FnOnce() -> mlua::Result<R>) -> mlua::Result<R> {
        self.lua.set_memory_limit(self.used_bytes() + limits.bytes)?;
        Run::with(&self.lua, |run| *run = Run::new(limits.deadline.clone(), limits.bytes));
        let result = work();
        Run::with(&self.lua, |run| run.deadline = None);
        self.lua.set_memory_limit(0)?;
        result
    }
}

/// Executes the command of a `redis.call`.
fn command(lua: &Lua, args: &MultiValue, host: Host<'_>) -> mlua::Result<Value> {
    if args.is_empty() {
        return Err(Refusal::of("ERR Please specify at least one argument for this redis lib call"));
    }
    let word = |value: &Value| match (run::number(value), value) {
        // As in Redis, a number has the same text as a score, so a script can compare the two.
        (Some(number), _) if !number.is_nan() => Ok(Either::Left(decimal::text_of(number))),
        (Some(_), _) => Ok(Either::Left("nan".into())),
        (None, Value::String(text)) => Ok(Either::Right(text.as_bytes())),
        _ => Err(Refusal::of("ERR Lua redis lib command arguments must be strings or integers")),
    };
    let mut words = SmallVec::<_, 8>::new();
    for value in args {
        words.push(word(value)?);
    }
    let words: Parts<'_> =
        words.iter().map(|word| word.as_ref().either(String::as_bytes, |text| &**text)).collect();
    let (bytes, is_resp3) = (Vec::with_capacity(64), Run::with(lua, |run| run.is_resp3));
    let mut reply = Reply { bytes, is_resp3, ..Reply::default() };
    host(&words, &mut reply).map_err(|message| Refusal::of(&message))?;
    Run::allow_garbage(lua)?;
    let value = || resp::value(lua, &mut &reply.bytes[..]);
    // A number and a missing string take no memory in Lua.
    if matches!(reply.bytes[..], [b':', ..] | [b'$', b'-', ..]) {
        value()
    } else {
        converting(lua, reply.bytes.len(), value)
    }
}

/// Returns an error as a script sees it in Redis: that of a command as a table, and others as texts.
fn caught(lua: &Lua, error: Value, garbage: &Cell<usize>) -> mlua::Result<Value> {
    let Value::Error(error) = error else { return Ok(error) };
    garbage.update(|bytes| bytes + error.to_string().len());
    if garbage.get() > MAX_ERROR_GARBAGE_BYTES {
        garbage.set(0);
        lua.gc_collect()?;
    }
    match cause_of(&error).downcast_ref() {
        Some(Refusal(message)) => resp::tagged(lua, "err", message.as_str()),
        None => lua.create_string(message_of(&error)).map(Value::String),
    }
}

/// Returns the text of a table such as `{err = "ERR no"}`.
fn reported(value: &Value) -> Option<String> {
    value.as_table()?.raw_get::<Value>("err").ok()?.as_string().map(shortened)
}

fn cause_of(error: &Error) -> &Error {
    if let Error::CallbackError { cause, .. } = error { cause_of(cause) } else { error }
}

fn message_of(error: &Error) -> String {
    match cause_of(error) {
        Error::RuntimeError(message) | Error::MemoryError(message) => {
            message.split("\nstack traceback:").next().unwrap_or_default().into()
        }
        Error::BadArgument { pos, cause, .. } => format!("bad argument #{pos} ({})", message_of(cause)),
        // The target is named as a type of Rust.
        Error::FromLuaConversionError { from, to, .. } if !["integer", "number"].contains(from) => {
            let expected = if to.starts_with(['f', 'i', 'u']) { "number" } else { to };
            format!("{expected} expected, got {from}")
        }
        other => other.to_string(),
    }
}

/// Describes a value that was raised. It calls no `__tostring`, since that would run without limits.
fn text_of(error: &Value) -> String {
    match (run::number(error), error) {
        (Some(number), _) => run::format(number, 14),
        (None, Value::String(text)) => shortened(text),
        (None, Value::Error(error)) => message_of(error),
        (None, other) => other.type_name().into(),
    }
}

fn shortened(text: &LuaString) -> String {
    let bytes = text.as_bytes();
    String::from_utf8_lossy(&bytes[..bytes.len().min(MAX_ERROR_BYTES)]).into()
}
