//! The text of `kvctl put`, `del` and `cas`.

use kvorum_cli::internal::quoted;
use kvorum_cli::one_line;
use kvorum_client::{Compared, Replicas};

/// The kind of a completed write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Write {
    /// A put.
    Stored,
    /// A delete.
    Deleted {
        /// Whether the key existed, if known.
        existed: Option<bool>,
        /// Whether several keys were deleted, so that the output must name the key.
        are_several: bool,
    },
}

/// The line for a completed write, without a newline.
pub fn summary(write: Write, key: &[u8], replicas: &Replicas) -> String {
    let Replicas { wanted, answered, sloppy, .. } = *replicas;
    let done = match write {
        Write::Stored => "stored".to_owned(),
        Write::Deleted { existed: Some(false), .. } => format!("{} did not exist", quoted(key)),
        Write::Deleted { are_several: true, .. } => format!("deleted {}", quoted(key)),
        Write::Deleted { .. } => "deleted".to_owned(),
    };
    let fallback = if sloppy { ", including a fallback node" } else { "" };
    let noun = if answered == 1 { "replica" } else { "replicas" };
    format!("{} ({answered} {noun}{fallback}, {wanted} required)", one_line(&done))
}

/// The note that a fallback node responded, if one did.
pub fn fallback_note(replicas: &Replicas) -> Option<&'static str> {
    replicas.sloppy.then_some("note: a fallback node responded for an unavailable replica")
}

/// Says what a failed comparison found.
pub fn found(compared: &Compared) -> String {
    match &compared.current {
        Some(_) if !compared.current_type.is_string() => {
            format!("its value is a {} (version {})", compared.current_type, compared.version)
        }
        Some(value) => format!("its value is {} (version {})", quoted(value), compared.version),
        None => "the key does not exist".to_owned(),
    }
}

#[cfg(test)]
mod tests;
