//! Runs this program as a child process, captures its output, and kills it on timeout.

use std::io::Read;
use std::os::unix::process::ExitStatusExt;
use std::process::{Command, ExitStatus, Stdio};
use std::sync::mpsc;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use rustix::process::Signal;

/// Runs this program with `arguments` and returns its output. It must exit successfully or, if
/// `killed` is set, die of SIGKILL.
pub(crate) fn output(arguments: &[String], killed: bool, patience: Duration) -> Result<String> {
    let program = std::env::current_exe().context("cannot find this program")?;
    let mut child = Command::new(program)
        .args(arguments)
        .arg("--die-with-parent")
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .spawn()
        .context("cannot start a process")?;
    let mut stdout = child.stdout.take().context("the process has no output")?;
    let (sender, receiver) = mpsc::channel();
    let reader = std::thread::spawn(move || {
        let mut text = String::new();
        // The receiver is gone after a timeout.
        let _ = sender.send(stdout.read_to_string(&mut text).map(|_| text));
    });
    let text = receiver.recv_timeout(patience);
    if text.is_err() {
        child.kill().context("cannot kill the child process")?;
    }
    let status = child.wait().context("cannot wait for a process")?;
    // After a timeout, a grandchild may hold the pipe open a little longer, so do not join the
    // reader.
    let Ok(text) = text else {
        bail!("the child process was killed after {} s", patience.as_secs())
    };
    reader.join().ok().context("cannot read the child's output")?;
    expect(status, killed)?;
    text.context("the child's output is not UTF-8")
}

fn expect(status: ExitStatus, killed: bool) -> Result<()> {
    match (status.success(), status.signal()) {
        (true, _) if !killed => Ok(()),
        (_, Some(signal)) if killed && signal == Signal::KILL.as_raw() => Ok(()),
        _ => bail!("the process failed: {status}"),
    }
}

/// Arranges for this process to be killed when its parent exits.
pub(crate) fn die_with_parent() -> Result<()> {
    rustix::process::set_parent_process_death_signal(Some(Signal::KILL))
        .context("cannot set the parent death signal")
}

/// Simulates a crash: kills this process without closing or flushing anything.
pub(crate) fn crash() -> Result<()> {
    rustix::process::kill_process(rustix::process::getpid(), Signal::KILL)
        .context("cannot kill this process")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_exit_status_must_be_the_expected_one() {
        let (good, failed, killed) =
            (ExitStatus::from_raw(0), ExitStatus::from_raw(1 << 8), ExitStatus::from_raw(9));
        assert!(expect(good, false).is_ok() && expect(killed, true).is_ok());
        for (status, wanted) in [
            (good, true),
            (failed, false),
            (failed, true),
            (killed, false),
            (ExitStatus::from_raw(6), true),
        ] {
            assert!(expect(status, wanted).is_err(), "{status} {wanted}");
        }
    }
}
