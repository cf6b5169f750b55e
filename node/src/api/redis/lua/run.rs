//! The state of the running script, and the parts that all libraries share.

use std::collections::BTreeMap;

use mlua::{Error, FromLuaMulti, IntoLuaMulti, Lua, Result, Table, Value};

use super::Deadline;

/// The maximum nesting of a value that is encoded or decoded. Each level takes frames of the stack.
pub(super) const MAX_DEPTH: usize = 1_000;
/// The maximum number of results of a function, as in Lua.
pub(super) const MAX_RESULTS: usize = 8_000;

pub(super) const MAX_ERROR_BYTES: usize = 16 << 10;
/// The most memory in Lua for an encoded byte. In `MessagePack`, one can become a table with an item.
const MAX_BYTES_PER_BYTE: usize = 128;

/// Everything that a script can change apart from keys. The next script begins with a new one.
#[derive(Default)]
pub(super) struct Run {
    pub(super) deadline: Option<Deadline>,
    /// The number of [steps](Self::step), which wraps around.
    steps: u8,
    max_bytes: usize,
    /// True once its limit for memory was [raised](Self::allow_garbage).
    has_room_for_garbage: bool,
    /// True after `redis.setresp(3)`.
    pub(super) is_resp3: bool,
    /// The state of `math.random`.
    pub(super) seed: u64,
    /// The settings of `cjson` that the script has changed, by their names.
    pub(super) json: BTreeMap<&'static str, usize>,
    /// The line of the error that has ended the script.
    pub(super) line: Option<usize>,
}

impl Run {
    pub(super) fn new(deadline: Deadline, max_bytes: usize) -> Self {
        Run { deadline: Some(deadline), max_bytes, seed: fastrand::u64(..), ..Run::default() }
    }

    /// Gives access to the state. `work` must not use Lua, since the hook needs the state as well.
    pub(super) fn with<R>(lua: &Lua, work: impl FnOnce(&mut Run) -> R) -> R {
        work(&mut lua.app_data_mut().expect("an interpreter begins with a run"))
    }

    /// Triples the limit for memory of a script that moves values. The collector lets the heap grow to twice its size, and Lua 5.1 does not
    /// collect when an allocation fails. That must not stop a script between a removal and its next write.
    pub(super) fn allow_garbage(lua: &Lua) -> Result<()> {
        let extra = Run::with(lua, |run| {
            let is_moving = run.deadline.as_ref().is_some_and(Deadline::is_moving);
            (is_moving && !std::mem::replace(&mut run.has_room_for_garbage, true))
                .then_some(2 * run.max_bytes)
        });
        if let Some(extra) = extra {
            lua.set_memory_limit(lua.set_memory_limit(0)? + extra)?;
        }
        Ok(())
    }

    /// Counts a short step of a library, and now and then [checks](Self::check) the deadline.
    pub(super) fn step(lua: &Lua) -> Result<()> {
        let steps = Run::with(lua, |run| {
            run.steps = run.steps.wrapping_add(1);
            run.steps
        });
        if steps.is_multiple_of(32) { Run::check(lua) } else { Ok(()) }
    }

    /// Does the same for a value to encode. A table is no short step, since all its keys are visited first.
    pub(super) fn visit(lua: &Lua, value: &Value) -> Result<()> {
        if value.is_table() { Run::check(lua) } else { Run::step(lua) }
    }

    /// Fails after the deadline.
    pub(super) fn check(lua: &Lua) -> Result<()> {
        let is_past = Run::with(lua, |run| run.deadline.as_ref().is_some_and(Deadline::is_past));
        if is_past { fail("timeout") } else { Ok(()) }
    }
}

/// Converts between Lua and some encoded bytes. Under a memory limit, `mlua` wraps each allocation in a protected
/// call, which takes longer than most commands. So the limit is lifted if the result certainly fits.
/// Then no hook runs, and `work` must cause no error in Lua.
pub(super) fn converting<R>(lua: &Lua, bytes: usize, work: impl FnOnce() -> Result<R>) -> Result<R> {
    let limit = lua.set_memory_limit(0)?;
    if bytes > limit.saturating_sub(lua.used_memory()) / MAX_BYTES_PER_BYTE {
        lua.set_memory_limit(limit)?;
    }
    let result = work();
    lua.set_memory_limit(limit)?;
    result
}

/// An error with a code, which reaches the client as it is.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct Refusal(pub(super) String);

impl Refusal {
    pub(super) fn of(message: &str) -> Error {
        let kept = &message.as_bytes()[..message.len().min(MAX_ERROR_BYTES)];
        Error::external(Refusal(String::from_utf8_lossy(kept).into()))
    }
}

/// The output of an encoder. A small table can contain a long string many times, so it has a limit.
pub(super) struct Output {
    pub(super) bytes: Vec<u8>,
    max_bytes: usize,
}

impl Output {
    pub(super) fn new(lua: &Lua) -> Self {
        // The result is copied into Lua, and both count.
        Output { bytes: Vec::new(), max_bytes: Run::with(lua, |run| run.max_bytes / 2) }
    }

    pub(super) fn put(&mut self, bytes: &[u8]) -> Result<()> {
        if self.bytes.len() + bytes.len() > self.max_bytes {
            return fail("not enough memory");
        }
        self.bytes.extend_from_slice(bytes);
        Ok(())
    }
}

/// A global table of functions.
pub(super) struct Library<'a> {
    lua: &'a Lua,
    pub(super) table: Table,
}

impl<'a> Library<'a> {
    /// Returns the library with a name, and creates it if there is none.
    pub(super) fn open(lua: &'a Lua, name: &str) -> Result<Self> {
        let table = lua.globals().get::<Option<Table>>(name)?.map_or_else(|| lua.create_table(), Ok)?;
        lua.globals().set(name, &table)?;
        Ok(Library { lua, table })
    }

    /// Adds a function. Its errors begin with the position of the call, as those of Lua do.
    pub(super) fn add<A: FromLuaMulti, R: IntoLuaMulti>(
        &self,
        name: &str,
        function: impl Fn(&Lua, A) -> Result<R> + 'static,
    ) -> Result<()> {
        let located = move |lua: &Lua, args| match function(lua, args) {
            Err(Error::RuntimeError(message)) => {
                let position = lua.inspect_stack(1, |frame| {
                    Some(format!("{}:{}: ", frame.source().short_src?, frame.current_line()?))
                });
                fail(position.flatten().unwrap_or_default() + &message)
            }
            other => other,
        };
        self.table.set(name, self.lua.create_function(located)?)
    }
}

pub(super) fn fail<T>(message: impl Into<String>) -> Result<T> {
    Err(Error::RuntimeError(message.into()))
}

/// Returns a number. Lua 5.1 has only floats, but `mlua` presents the whole ones as integers.
pub(super) fn number(value: &Value) -> Option<f64> {
    match value {
        Value::Integer(integer) => Some(*integer as f64),
        Value::Number(number) => Some(*number),
        _ => None,
    }
}

/// Returns the position that a key has in an array, from 1.
pub(super) fn position(key: &Value) -> Option<usize> {
    key.as_integer().and_then(|key| usize::try_from(key).ok()).filter(|key| *key > 0)
}

/// Formats a number as `%.*g` does in C. `digits` is from 1 to 17.
pub(super) fn format(number: f64, digits: usize) -> String {
    if !number.is_finite() {
        return number.to_string().to_lowercase();
    }
    // Most numbers are small and whole.
    if number.fract() == 0.0 && number.abs() < 10_u64.pow(digits as u32) as f64 {
        return if number == 0.0 { number.to_string() } else { (number as i64).to_string() };
    }
    let trimmed = |text: &str| {
        if text.contains('.') { text.trim_end_matches('0').trim_end_matches('.') } else { text }.to_owned()
    };
    let scientific = format!("{number:.*e}", digits - 1);
    let (mantissa, exponent) = scientific.split_once('e').unwrap_or_default();
    let exponent: isize = exponent.parse().unwrap_or_default();
    match (digits - 1).checked_add_signed(-exponent) {
        Some(decimals) if exponent >= -4 => trimmed(&format!("{number:.decimals$}")),
        _ => format!("{}e{exponent:+03}", trimmed(mantissa)),
    }
}
