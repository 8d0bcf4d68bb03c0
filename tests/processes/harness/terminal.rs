//! A pseudo-terminal, for testing interactive behaviour.

use std::fs::File;
use std::io::{Read, Write};
use std::process::{Command, ExitStatus};

use rustix::pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt};

/// Runs a program on a terminal with `typed` as input. Returns its output and exit status.
pub(crate) fn on_terminal(mut command: Command, typed: &str) -> (String, ExitStatus) {
    let terminal = openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY).unwrap();
    grantpt(&terminal).unwrap();
    unlockpt(&terminal).unwrap();
    let name = ptsname(&terminal, Vec::new()).unwrap().into_string().unwrap();
    let side = || File::options().read(true).write(true).open(&name).unwrap();
    command.stdin(side()).stdout(side()).stderr(side()).env("TERM", "xterm");
    let mut process = command.spawn().unwrap();
    // The command keeps the terminal's other end open, which would hide the program's exit.
    drop(command);
    let mut terminal = File::from(terminal);
    terminal.write_all(typed.as_bytes()).unwrap();
    let (mut shown, mut part) = (Vec::new(), [0; 4096]);
    // Reading fails once the other end is closed.
    while let Ok(length @ 1..) = terminal.read(&mut part) {
        shown.extend_from_slice(&part[..length]);
    }
    (String::from_utf8_lossy(&shown).replace("\r\n", "\n"), process.wait().unwrap())
}
