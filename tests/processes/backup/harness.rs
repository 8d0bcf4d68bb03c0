//! Helpers of the backup tests: places for backups, `kvctl` commands, and keyspace contents.

mod commands;
mod content;
mod gate;
mod place;

pub(crate) use commands::{Running, id_of, json_of, stderr};
pub(crate) use content::{
    Content, Stored, assert_same, client_of, content, fill, key, noise, parse_export,
};
pub(crate) use gate::Gate;
pub(crate) use place::{Place, on_both};
