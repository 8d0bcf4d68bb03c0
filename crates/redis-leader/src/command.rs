//! A parsed command. The client's node and the leader each look it up in the command table once.

use bytes::Bytes;
use kvorum_redis::{Command, Error, Reason, number};

/// A command that exists, with a valid number of arguments.
#[derive(Clone, Debug)]
pub struct Resolved {
    pub command: &'static Command,
    /// The arguments, beginning with the command's name.
    pub args: Vec<Bytes>,
}

/// A command with the script that it runs, if any.
#[derive(Clone, Debug)]
pub struct Prepared {
    pub command: &'static Command,
    pub args: Vec<Bytes>,
    pub script: Option<ScriptSource>,
}

#[derive(Clone, Debug)]
pub struct ScriptSource {
    pub digest: Bytes,
    pub source: Bytes,
}

/// Checks that the store can hold a key: it must be neither empty nor too long. A key that fails
/// this check cannot exist, so reads treat it as absent.
pub fn check_key(key: &[u8]) -> Result<(), Error> {
    let limit = kvorum_node::Limits::default().key_bytes;
    let error = match key.len() {
        0 => Error::fixed("ERR the key is empty; a key must have at least one byte"),
        bytes if bytes > limit => Error::new(format!(
            "ERR the key has {bytes} bytes, but at most {limit} are allowed; use a shorter key, \
             such as a hash of this one"
        )),
        _ => return Ok(()),
    };
    Err(error.with_reason(Reason::KeySize))
}

/// The keys in the arguments of these commands, except for those that fail [`check_key`].
pub fn declared_keys(steps: &[Prepared]) -> impl Iterator<Item = &Bytes> {
    steps.iter().flat_map(|step| step.command.keys(&step.args)).filter(|key| check_key(key).is_ok())
}

/// The `KEYS` and `ARGV` of `EVAL` and its relatives.
pub fn keys_and_arguments(args: &[Bytes]) -> Result<(&[Bytes], &[Bytes]), Error> {
    let count = usize::try_from(number::parse_integer(&args[2])?)
        .map_err(|_| Error::fixed("ERR Number of keys can't be negative"))?;
    args[3..]
        .split_at_checked(count)
        .ok_or(Error::fixed("ERR Number of keys can't be greater than number of args"))
}
