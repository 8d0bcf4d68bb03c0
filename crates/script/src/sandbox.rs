//! Builds the environment of scripts, and supplies the Rust half of `sandbox.lua`.

use std::rc::Rc;

use kvorum_redis::Reason;
use mlua::{Function, HookTriggers, IntoLua, Lua, LuaString, Table, Value, VmState};

use crate::arguments::{Arguments, NUMBER_STEPS};
use crate::fault::{self, Caught, Fault, SANDBOX_CHUNK};
use crate::host::{Host, Module};
use crate::meter::HOOK_INTERVAL;
use crate::{convert, library};

/// The most values that Lua 5.1 lets a C function return.
const MAX_RESULTS: i64 = 8000;

pub(crate) struct Sandbox {
    /// The read-only view of the globals.
    pub(crate) environment: Table,
    /// Calls a script with its `KEYS` and `ARGV`, and returns what `xpcall` does.
    pub(crate) enter: Function,
    globals: Table,
    input_names: [LuaString; 2],
}

impl Sandbox {
    pub(crate) fn install(lua: &Lua, host: &Rc<Host>) -> mlua::Result<Self> {
        let native = Module { lua, host, table: lua.create_table()? };
        library::install(&native)?;
        native.define("charge", charge)?;
        native.define("charge_arguments", charge_arguments)?;
        native.define("charge_shift", charge_shift)?;
        native.define("unpack", check_unpack)?;
        native.define("unsupported", unsupported)?;
        install_error_handlers(&native)?;

        let chunk = lua.load(include_str!("sandbox.lua")).set_name(SANDBOX_CHUNK);
        let (environment, globals, enter) = chunk.call(&native.table)?;

        // Coroutines inherit a global hook.
        let host = Rc::clone(host);
        let triggers = HookTriggers::new().every_nth_instruction(HOOK_INTERVAL);
        lua.set_global_hook(triggers, move |lua, _| {
            let heap_bytes = lua.used_memory();
            host.meter.tick(heap_bytes).map_err(|fault| fault.raise(lua, &host.meter))?;
            if host.meter.needs_collection(heap_bytes) {
                lua.gc_collect()?;
                host.meter.schedule_collection(lua.used_memory());
            }
            Ok(VmState::Continue)
        })?;
        let input_names = [lua.create_string("KEYS")?, lua.create_string("ARGV")?];
        Ok(Self { environment, enter, globals, input_names })
    }

    /// Drops the last references to anything that a script could change.
    pub(crate) fn forget_inputs(&self) -> mlua::Result<()> {
        self.input_names.iter().try_for_each(|name| self.globals.raw_set(name, false))
    }
}

/// These run after the script is stopped too, and must not fail then: Lua would call them again.
fn install_error_handlers(native: &Module<'_>) -> mlua::Result<()> {
    let host = Rc::clone(native.host);
    let catch = native.lua.create_function(move |lua, value: Value| {
        let value = match fault::catch(lua, &host.meter, value) {
            Caught::Stopped => return Ok((false, Value::Nil)),
            Caught::Message(message) => message.into_lua(lua)?,
            Caught::Redis(error) => convert::field(lua, "err", error.as_str())?,
            Caught::Value(value) => value,
        };
        Ok((true, value))
    })?;
    native.table.raw_set("catch", catch)?;

    let host = Rc::clone(native.host);
    let record_failure = native.lua.create_function(move |lua, value: Value| {
        let text = fault::describe(lua, &host.meter, value)
            .unwrap_or_else(|fault| fault.into_error(&host.meter).as_str().to_owned());
        host.session.borrow_mut().failure = Some((text, fault::current_line(lua)));
        Ok(())
    })?;
    native.table.raw_set("record_failure", record_failure)
}

/// Raises the error for a global that only Redis has.
fn unsupported(args: &Arguments<'_>) -> Result<(), Fault> {
    let message = fault::text(&args.string(0)?.as_bytes());
    Err(args.meter().refuse(Reason::UnsupportedInScript, &message))
}

fn charge(args: &Arguments<'_>) -> Result<(), Fault> {
    args.meter().charge(args.number(0)? as u64)
}

/// Pays for a function that may parse or format each argument as a number. The same long string
/// can be passed thousands of times, and the digits of a huge number take long to compute.
fn charge_arguments(args: &Arguments<'_>) -> Result<(), Fault> {
    args.values.iter().try_for_each(|value| {
        args.meter().charge(match value {
            Value::String(string) => NUMBER_STEPS + string.as_bytes().len() as u64 / 8,
            Value::Number(number) if !(1e-20..1e20).contains(&number.abs()) => 20 * NUMBER_STEPS,
            _ => NUMBER_STEPS,
        })
    })
}

/// Pays for moving the elements between a position and the length of a table. Neither is bounded
/// by its size: the position may be negative, and the table may have holes.
fn charge_shift(args: &Arguments<'_>) -> Result<(), Fault> {
    let length = args.integer(0)?;
    let Some(position) = args.try_number(1)? else { return Ok(()) };
    // Lua narrows the position to a C `int`.
    let distance = length - i64::from(position as i64 as i32);
    args.meter().charge(2 * distance.max(0).unsigned_abs())
}

/// Checks the range of `unpack`, given the table's length in its place. Lua's own check relies on
/// a signed overflow.
fn check_unpack(args: &Arguments<'_>) -> Result<(i32, i32), Fault> {
    let (first, last) =
        (args.integer_or(1, 1)? as i32, args.integer_or(2, args.integer(0)?)? as i32);
    let count = i64::from(last) - i64::from(first) + 1;
    if count > MAX_RESULTS || last == i32::MAX {
        return Err(Fault::message("too many results to unpack"));
    }
    args.meter().charge(count.max(0).unsigned_abs())?;
    Ok((first, last))
}
