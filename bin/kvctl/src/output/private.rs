//! Keeps exports and tokens from other users when standard output is redirected to a file. The
//! shell has created that file, usually with mode 644.

use std::fs::File;
use std::io;
use std::os::fd::AsFd;

use kvorum_bulk::Destination;
use kvorum_cli::{Exit, Failure};

use super::terminal::Screen;

/// Gives standard output mode 600 if it is a file that others can use.
pub(crate) fn protect_stdout() -> Result<(), Failure> {
    let stdout = io::stdout().as_fd().try_clone_to_owned().map(File::from);
    stdout.and_then(|file| kvorum_dump::make_private(&file)).map_err(|error| {
        let message = format!(
            "other users can read the file that is standard output, and its mode cannot be \
             changed: {error}; run chmod 600 on it first, or pipe the output through cat"
        );
        Failure::new(Exit::Refused, message)
    })
}

/// Standard output, as the destination of an export.
pub(crate) fn stdout_for_export() -> Result<Destination, Failure> {
    protect_stdout()?;
    Ok(Destination::Stream(Box::new(Screen)))
}
