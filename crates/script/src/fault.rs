//! Errors on their way from a library function to a script, and from a script to the client.
//!
//! A Rust function can raise only mlua's opaque error object. Every place that catches errors
//! passes them through [`catch`], so that a script sees the strings and tables it would in Redis.

use kvorum_redis::Error;
use mlua::{Lua, Value};

use crate::Limit;
use crate::meter::Meter;

/// The chunk name of scripts, which errors show.
pub(crate) const SCRIPT_CHUNK: &str = "@user_script";
/// The chunk name of `sandbox.lua`.
pub(crate) const SANDBOX_CHUNK: &str = "=sandbox";
/// Lua's error value for a refused allocation.
const OUT_OF_MEMORY: &[u8] = b"not enough memory";
/// The cost of raising an error from Rust, for which mlua builds a traceback.
const RAISE_STEPS: u64 = 1000;
/// The length at which the text of an error or a status is cut.
const MAX_TEXT_BYTES: usize = 64 << 10;

/// Why a library function failed.
#[derive(Debug)]
pub(crate) enum Fault {
    /// The run is over; the [`Meter`] knows why.
    Stopped,
    /// A Lua error: this message, after the script's position.
    Message(String),
    /// A Redis error, which a script sees as `{err = ...}`.
    Redis(Error),
    /// An error of the interpreter, such as a refused allocation.
    Lua(Box<mlua::Error>),
}

impl Fault {
    pub(crate) fn message(text: impl Into<String>) -> Self {
        Self::Message(text.into())
    }

    pub(crate) fn redis(text: &'static str) -> Self {
        Self::Redis(Error::fixed(text))
    }

    /// The error to raise in Lua.
    pub(crate) fn raise(self, lua: &Lua, meter: &Meter) -> mlua::Error {
        let fault = match self {
            Self::Message(_) | Self::Redis(_) => meter.charge(RAISE_STEPS).err().unwrap_or(self),
            Self::Stopped | Self::Lua(_) => self,
        };
        match fault {
            Self::Stopped => mlua::Error::runtime("the script was stopped"),
            Self::Message(text) => mlua::Error::runtime(positioned(lua, &text)),
            Self::Redis(error) => mlua::Error::external(error),
            Self::Lua(error) => *error,
        }
    }

    /// The reply for a fault outside the script's code. It is void if the run is stopped, which a
    /// refused allocation brings about here.
    pub(crate) fn into_error(self, meter: &Meter) -> Error {
        let text = match self {
            Self::Stopped => "the script was stopped".to_owned(),
            Self::Message(text) => text,
            Self::Redis(error) => return error,
            Self::Lua(error) => match unwrap(&error, meter) {
                Caught::Redis(error) => return error,
                Caught::Message(text) => text,
                Caught::Value(_) | Caught::Stopped => error.to_string(),
            },
        };
        Error::new(format!("ERR {text}"))
    }
}

impl From<mlua::Error> for Fault {
    fn from(error: mlua::Error) -> Self {
        Self::Lua(Box::new(error))
    }
}

/// An error value, as a script should see it.
pub(crate) enum Caught {
    /// The script must not see it, nor run on.
    Stopped,
    Message(String),
    Redis(Error),
    /// A value that the script or the interpreter raised.
    Value(Value),
}

/// Classifies an error value. A refused allocation stops the run.
pub(crate) fn catch(lua: &Lua, meter: &Meter, value: Value) -> Caught {
    match &value {
        _ if meter.is_stopped() => Caught::Stopped,
        Value::Error(error) => unwrap(error, meter),
        Value::String(string) => {
            let bytes = string.as_bytes();
            if *bytes == *OUT_OF_MEMORY {
                meter.exceed(Limit::Memory);
                return Caught::Stopped;
            }
            // A position in the sandbox's wrappers means nothing to the script's author.
            let rest = bytes.strip_prefix(b"sandbox:").map(text);
            match rest.as_ref().and_then(|rest| rest.split_once(": ")) {
                Some((line, message)) if line.parse::<u32>().is_ok() => {
                    Caught::Message(positioned(lua, message))
                }
                _ => Caught::Value(value),
            }
        }
        _ => Caught::Value(value),
    }
}

/// The text of an error that ends the script. No metamethod of the value is called.
pub(crate) fn describe(lua: &Lua, meter: &Meter, value: Value) -> Result<String, Fault> {
    let message = match catch(lua, meter, value) {
        Caught::Stopped => return Err(Fault::Stopped),
        Caught::Redis(error) => return Ok(error.as_str().to_owned()),
        Caught::Message(message) => message,
        Caught::Value(Value::Table(table)) => match table.raw_get("err")? {
            Value::String(error) => return Ok(text(&error.as_bytes())),
            _ => "unknown error".to_owned(),
        },
        Caught::Value(Value::Boolean(is_true)) => is_true.to_string(),
        Caught::Value(value) => match lua.coerce_string(value.clone())? {
            Some(string) => text(&string.as_bytes()),
            None => crate::arguments::type_name(&value).to_owned(),
        },
    };
    Ok(format!("ERR {message}"))
}

/// The current line of the innermost function of the script, or `?` if a tail call has erased it.
pub(crate) fn current_line(lua: &Lua) -> String {
    let line_at = |level| {
        lua.inspect_stack(level, |frame| {
            frame.current_line().filter(|_| frame.source().source.as_deref() == Some(SCRIPT_CHUNK))
        })
    };
    let line = (0..16).map_while(line_at).flatten().next();
    line.map_or_else(|| "?".to_owned(), |line| line.to_string())
}

/// Bytes as the text of an error or a status, which ends at a NUL as in Redis.
pub(crate) fn text(bytes: &[u8]) -> String {
    let bytes = &bytes[..bytes.len().min(MAX_TEXT_BYTES)];
    let end = memchr::memchr(0, bytes).unwrap_or(bytes.len());
    String::from_utf8_lossy(&bytes[..end]).into_owned()
}

fn positioned(lua: &Lua, message: &str) -> String {
    format!("user_script:{}: {message}", current_line(lua))
}

fn unwrap(error: &mlua::Error, meter: &Meter) -> Caught {
    match error {
        mlua::Error::CallbackError { cause, .. } => unwrap(cause, meter),
        mlua::Error::MemoryError(_) => {
            meter.exceed(Limit::Memory);
            Caught::Stopped
        }
        mlua::Error::RuntimeError(message) => Caught::Message(message.clone()),
        other => match other.downcast_ref::<Error>() {
            Some(error) => Caught::Redis(error.clone()),
            None => Caught::Message(other.to_string()),
        },
    }
}
