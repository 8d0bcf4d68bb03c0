//! A pseudo-terminal, for testing interactive behaviour.

use std::fs::File;
use std::io::{Read, Write};
use std::process::{Command, ExitStatus};
use std::sync::{Arc, Mutex};

use rustix::process::{Pid, Signal, kill_process};
use rustix::pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt};
use rustix::termios::{LocalModes, Winsize, tcgetattr, tcsetwinsize};
use xtask::process::OwnedChild;

use super::wait_for;

/// Runs a program on a terminal with `typed` as input. Returns its output and exit status.
pub(crate) fn on_terminal(mut command: Command, typed: &str) -> (String, ExitStatus) {
    super::allow_slow_responses(&mut command);
    let mut terminal = attach(&mut command);
    let mut process = command.spawn().unwrap();
    // The command keeps the terminal's other end open, which would hide the program's exit.
    drop(command);
    terminal.write_all(typed.as_bytes()).unwrap();
    let (mut shown, mut part) = (Vec::new(), [0; 4096]);
    // Reading fails once the other end is closed.
    while let Ok(length @ 1..) = terminal.read(&mut part) {
        shown.extend_from_slice(&part[..length]);
    }
    (String::from_utf8_lossy(&shown).replace("\r\n", "\n"), process.wait().unwrap())
}

/// A program that keeps running on a terminal. It is killed when this is dropped.
pub(crate) struct Terminal {
    process: OwnedChild,
    terminal: File,
    shown: Arc<Mutex<Vec<u8>>>,
}

impl Terminal {
    pub(crate) fn start(mut command: Command, columns: u16, rows: u16) -> Self {
        let terminal = attach(&mut command);
        set_size(&terminal, columns, rows);
        let process = OwnedChild::spawn(&mut command).unwrap();
        let shown = Arc::new(Mutex::new(Vec::new()));
        let (mut reader, sink) = (terminal.try_clone().unwrap(), Arc::clone(&shown));
        std::thread::spawn(move || {
            let mut part = [0; 4096];
            while let Ok(length @ 1..) = reader.read(&mut part) {
                sink.lock().unwrap().extend_from_slice(&part[..length]);
            }
        });
        Self { process, terminal, shown }
    }

    /// All output so far, with its escape sequences.
    pub(crate) fn shown(&self) -> String {
        String::from_utf8_lossy(&self.shown.lock().unwrap()).into_owned()
    }

    pub(crate) fn type_in(&mut self, keys: &str) {
        self.terminal.write_all(keys.as_bytes()).unwrap();
    }

    pub(crate) fn resize(&self, columns: u16, rows: u16) {
        set_size(&self.terminal, columns, rows);
        self.signal(Signal::WINCH);
    }

    /// This is not the program's controlling terminal, so keys such as Ctrl-C raise no signals.
    pub(crate) fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.process), signal).unwrap();
    }

    /// Whether typed lines are echoed and can be edited, as a shell's programs expect.
    pub(crate) fn is_cooked(&self) -> bool {
        let modes = tcgetattr(&self.terminal).unwrap().local_modes;
        modes.contains(LocalModes::ECHO | LocalModes::ICANON)
    }

    pub(crate) fn wait(&mut self) -> ExitStatus {
        wait_for("the program on the terminal exits", || self.process.try_wait().unwrap())
    }
}

/// Connects a command to a new terminal, and returns the user's end.
fn attach(command: &mut Command) -> File {
    let terminal = openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC).unwrap();
    grantpt(&terminal).unwrap();
    unlockpt(&terminal).unwrap();
    let name = ptsname(&terminal, Vec::new()).unwrap().into_string().unwrap();
    let side = || File::options().read(true).write(true).open(&name).unwrap();
    command.stdin(side()).stdout(side()).stderr(side()).env("TERM", "xterm");
    File::from(terminal)
}

fn set_size(terminal: &File, columns: u16, rows: u16) {
    let size = Winsize { ws_row: rows, ws_col: columns, ws_xpixel: 0, ws_ypixel: 0 };
    tcsetwinsize(terminal, size).unwrap();
}
