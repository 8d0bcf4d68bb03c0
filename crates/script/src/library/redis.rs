//! The library `redis`.

use bytes::Bytes;
use kvorum_redis::number::{format_double, format_integer};
use kvorum_redis::pipeline::reply_bytes;
use kvorum_redis::resp::Protocol;
use kvorum_redis::{Budget, Command, Error, Interruption, Reply, call_from_script};
use mlua::Value;

use crate::arguments::{Arguments, NUMBER_STEPS, as_number};
use crate::convert::{self, field};
use crate::fault::{self, Fault};
use crate::host::Module;
use crate::{Limit, Outcome, sha1_hex};

const CONSTANTS: [(&str, i32); 10] = [
    ("LOG_DEBUG", 0),
    ("LOG_VERBOSE", 1),
    ("LOG_NOTICE", 2),
    ("LOG_WARNING", 3),
    ("REPL_NONE", 0),
    ("REPL_AOF", 1),
    ("REPL_SLAVE", 2),
    ("REPL_REPLICA", 2),
    ("REPL_ALL", 3),
    ("REDIS_VERSION_NUM", 0x07_02_0b),
];
const WRONG_ARGUMENTS: &str = "ERR wrong number or type of arguments";

pub(super) fn install(module: &Module<'_>) -> mlua::Result<()> {
    for (name, value) in CONSTANTS {
        module.table.raw_set(name, value)?;
    }
    module.table.raw_set("REDIS_VERSION", "7.2.11")?;
    module.define("call", |args| match execute(args)? {
        Reply::Error(error) => Err(Fault::Redis(error)),
        reply => to_lua(args, &reply),
    })?;
    module.define("pcall", |args| to_lua(args, &execute(args)?))?;
    module.define("error_reply", error_reply)?;
    module.define("status_reply", |args| match args.get(0) {
        status @ Value::String(_) if args.len() == 1 => Ok(field(args.lua, "ok", status)?),
        _ => Ok(field(args.lua, "err", WRONG_ARGUMENTS)?),
    })?;
    module.define("sha1hex", sha1hex)?;
    module.define("log", log)?;
    module.define("setresp", set_protocol)?;
    module.define("set_repl", set_replication)?;
    module.define("acl_check_cmd", check_command)?;
    module.define("replicate_commands", |_| Ok(true))?;
    module.define("breakpoint", |_| Ok(false))?;
    module.define("debug", |_| Ok(()))
}

/// Runs the command that the arguments form.
fn execute(args: &Arguments<'_>) -> Result<Reply, Fault> {
    let Some(words) = words(args)? else {
        let text = "ERR Lua redis lib command arguments must be strings or integers";
        return Ok(Error::fixed(text).into());
    };
    if let Some(bridge) = &args.host.session.borrow().bridge {
        return bridge.call(words, args.meter());
    }
    let (meter, session) = (args.meter(), &mut *args.host.session.borrow_mut());
    let key = session.key.as_deref();
    let granted = meter.command_steps();
    let mut budget = Budget::new(granted).with_memory(meter.memory_bytes());
    let result =
        call_from_script(key, &mut session.slot, &words, session.is_read_only, &mut budget);
    meter.charge(granted - budget.remaining())?;
    if let Ok(Reply::Error(error)) = &result {
        meter.remember(error);
    }
    result.map_err(|interruption| match interruption {
        Interruption::OtherKey(other) if key.is_none() => meter.stop(Outcome::NeedsKey(other)),
        Interruption::OtherKey(other) => meter.stop(Outcome::SecondKey(other)),
        _ if budget.lacks_memory() => meter.exceed(Limit::Memory),
        _ => meter.exceed(Limit::Steps),
    })
}

/// The arguments as strings, unless one is neither a string nor a number.
fn words(args: &Arguments<'_>) -> Result<Option<Vec<Bytes>>, Fault> {
    let (mut words, mut bytes) = (Vec::with_capacity(args.len()), 0);
    for value in &args.values {
        words.push(match (value, as_number(value)) {
            (Value::String(string), _) => {
                let string = string.as_bytes();
                bytes += string.len();
                args.meter().reserve(bytes)?;
                args.meter().charge_bytes(string.len())?;
                Bytes::copy_from_slice(&string)
            }
            // Larger numbers may have an exponent.
            (Value::Integer(number), _) if number.unsigned_abs() <= 1 << 62 => {
                format_integer(*number)
            }
            // Negative zero loses its sign.
            (_, Some(0.0)) => format_integer(0),
            (_, Some(number)) => {
                args.meter().charge(NUMBER_STEPS)?;
                format_double(number).into()
            }
            (_, None) => return Ok(None),
        });
    }
    Ok(Some(words))
}

fn to_lua(args: &Arguments<'_>, reply: &Reply) -> Result<Value, Fault> {
    let protocol = args.host.session.borrow().protocol;
    // The size of a reply includes that of a `Reply` for each value.
    let most_bytes = reply_bytes(reply) / size_of::<Reply>() * convert::VALUE_HEAP_BYTES;
    args.meter().within_heap(args.lua, most_bytes, || {
        convert::to_lua(args.lua, args.meter(), protocol, reply)
    })
}

/// The first word of the text is its code, unless it is the only one.
fn error_reply(args: &Arguments<'_>) -> Result<Value, Fault> {
    let (Value::String(text), 1) = (args.get(0), args.len()) else {
        return Ok(field(args.lua, "err", WRONG_ARGUMENTS)?);
    };
    let text = fault::text(&text.as_bytes());
    args.meter().charge(text.len() as u64 / 8)?;
    let text = text.strip_prefix('-').unwrap_or(&text);
    let (code, message) = text.split_once(' ').unwrap_or(("ERR", text));
    Ok(field(args.lua, "err", format!("{code} {}", message.trim_matches(['\r', '\n'])))?)
}

fn sha1hex(args: &Arguments<'_>) -> Result<String, Fault> {
    if args.len() != 1 {
        return Err(Fault::redis("ERR wrong number of arguments"));
    }
    let bytes = args.try_string(0)?.map(|string| string.as_bytes());
    let bytes = bytes.as_deref().unwrap_or_default();
    args.meter().charge(50 + bytes.len() as u64 / 4)?;
    Ok(sha1_hex(bytes))
}

/// Checks the arguments, and discards the message: a script may run several times for one call.
fn log(args: &Arguments<'_>) -> Result<(), Fault> {
    if args.len() < 2 {
        return Err(Fault::redis("ERR redis.log() requires two arguments or more."));
    }
    match args.try_number(0)?.map(f64::trunc) {
        Some(0.0..=3.0) => Ok(()),
        Some(_) => Err(Fault::redis("ERR Invalid debug level.")),
        None => Err(Fault::redis("ERR First argument must be a number (log level).")),
    }
}

fn set_protocol(args: &Arguments<'_>) -> Result<(), Fault> {
    if args.len() != 1 {
        return Err(Fault::redis("ERR redis.setresp() requires one argument."));
    }
    args.host.session.borrow_mut().protocol = match args.try_number(0)?.map(f64::trunc) {
        Some(2.0) => Protocol::Resp2,
        Some(3.0) => Protocol::Resp3,
        _ => return Err(Fault::redis("ERR RESP version must be 2 or 3.")),
    };
    Ok(())
}

/// Checks the argument, and ignores it: every write is replicated.
fn set_replication(args: &Arguments<'_>) -> Result<(), Fault> {
    if args.len() != 1 {
        return Err(Fault::redis("ERR redis.set_repl() requires one argument."));
    }
    match args.try_number(0)?.map_or(0.0, f64::trunc) {
        0.0..=3.0 => Ok(()),
        _ => Err(Fault::redis(
            "ERR Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.",
        )),
    }
}

/// Rights are checked for the script as a whole, so it may run every command that exists.
fn check_command(args: &Arguments<'_>) -> Result<bool, Fault> {
    match Command::find(&args.string(0)?.as_bytes()) {
        Some(_) => Ok(true),
        None => Err(Fault::redis("ERR Invalid command passed to redis.acl_check_cmd()")),
    }
}
