//! Prints keys and values: escaped on a terminal, and unchanged to pipes and files.

use std::borrow::Cow;
use std::io::{self, IsTerminal, Write};

use kvorum_cli::Failure;
use kvorum_inspect::internal::data::escape::{escape_controls, escape_json};

use crate::KVCTL;
use crate::output::print;

/// Standard output for keys and values. Callers must not split a character across writes.
#[derive(Debug)]
pub(crate) struct Screen;

impl Write for Screen {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut stdout = io::stdout().lock();
        if stdout.is_terminal() {
            stdout.write_all(&escape_controls(bytes))
        } else {
            stdout.write_all(bytes)
        }?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        io::stdout().flush()
    }
}

/// Prints keys and values to standard output.
pub(crate) fn print_data(bytes: &[u8]) -> Result<(), Failure> {
    let written = Screen.write_all(bytes).and_then(|()| Screen.flush());
    written.map_err(|error| Failure::writing("standard output", &error))?;
    if io::stdout().is_terminal() && matches!(escape_controls(bytes), Cow::Owned(_)) {
        KVCTL.complain(
            "note: control characters are shown escaped; a pipe or a file gets them unchanged",
        );
    }
    Ok(())
}

/// Prints JSON that may contain keys and values. Escaping control characters does not change its
/// meaning.
pub(crate) fn print_json_text(json: &str) -> Result<(), Failure> {
    print(escape_json(json).as_bytes())
}
