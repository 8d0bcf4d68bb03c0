//! The text of `kvctl debug-bundle`.

use std::path::Path;

use kvorum_cli::internal::size;
use kvorum_cli::{Exit, Failure, one_line};

use crate::{Bundle, Missing, WriteError};

/// Explains why the bundle cannot be written to `file`.
pub fn unwritable(exit: Exit, file: &Path, error: &WriteError) -> Failure {
    let advice = match error {
        WriteError::Exists => "choose another name, or pass --force to replace it",
        WriteError::NotAFile => "name a file, such as debug.tar.gz",
        WriteError::NoDirectory => "create it first",
        _ => "check the path, its permissions and the free space",
    };
    Failure::new(exit, format!("cannot write {}: {error}; {advice}", file.display()))
}

/// Confirms that the bundle was written to `file`, which has the size `bytes`.
pub fn text(bundle: &Bundle, file: &str, bytes: u64) -> String {
    let nodes = bundle.nodes();
    let noun = if nodes.len() == 1 { "node" } else { "nodes" };
    let gaps =
        if bundle.missing().is_empty() { "" } else { "; manifest.json lists what is missing" };
    format!("wrote {} ({}, {} {noun}){gaps}\n", one_line(file), size(bytes), nodes.len())
}

/// The note for a part that could not be collected.
pub fn note(Missing { what, node, reason, .. }: &Missing) -> String {
    let of = node.as_ref().map_or_default(|node| format!(" of {node}"));
    format!("note: cannot collect the {what}{of}: {reason}")
}
