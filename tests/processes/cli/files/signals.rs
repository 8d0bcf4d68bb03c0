//! SIGTERM and SIGHUP stop an import or an export as Ctrl-C does.

use std::io::{Read, Write};
use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};

use super::{Fixture, ONE, TWO, assert_success, assert_words, stderr_of};
use crate::harness::{binaries, binary, wait_for};

fn start(fixture: &Fixture, mut command: Command, arguments: &[&str]) -> Child {
    command.args(["-e", &fixture.cluster.node("n1").client]).args(arguments);
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap()
}

/// Starts an import from a pipe and waits until its first line is stored. Returns the process and
/// its keyspace.
fn importing(fixture: &Fixture, command: Command) -> (Child, String) {
    let keyspace = fixture.keyspace(&[]);
    let mut child = start(fixture, command, &["-k", &keyspace, "import", "-"]);
    child.stdin.as_mut().unwrap().write_all(b"a\tb\n").unwrap();
    wait_for("the first entry is stored", || (fixture.export(&keyspace) == ONE).then_some(()));
    (child, keyspace)
}

fn assert_stops(mut child: Child, signal: Signal, words: &str) {
    kill_process(Pid::from_child(&child), signal).unwrap();
    wait_for("kvctl exits", || child.try_wait().unwrap());
    let output = child.wait_with_output().unwrap();
    assert_eq!(output.status.code(), Some(5), "{}", stderr_of(&output));
    assert_words(&output, &[words]);
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_stopped_import_prints_how_to_resume() {
    let fixture = Fixture::new();
    for signal in [Signal::TERM, Signal::HUP] {
        // Under `nohup`, `kvctl` would inherit that SIGHUP is ignored.
        let mut command = Command::new("/usr/bin/env");
        command.env_clear().arg("--default-signal=HUP").arg(binaries().join("kvctl"));
        assert_stops(importing(&fixture, command).0, signal, "--from-line 2");
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn an_import_that_was_started_to_ignore_hangups_continues() {
    let fixture = Fixture::new();
    let mut shell = Command::new("/bin/sh");
    shell.env_clear().args(["-c", "trap '' HUP; exec \"$0\" \"$@\""]).arg(binaries().join("kvctl"));
    let (mut child, keyspace) = importing(&fixture, shell);
    kill_process(Pid::from_child(&child), Signal::HUP).unwrap();
    child.stdin.take().unwrap().write_all(b"c\td\n").unwrap();
    assert_success(&child.wait_with_output().unwrap(), "import");
    assert_eq!(fixture.export(&keyspace), TWO);
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn an_export_into_a_full_pipe_can_be_stopped() {
    let fixture = Fixture::new();
    let keyspace = fixture.keyspace(&[]);
    let file: String = (0..200).map(|n| format!("k{n}\t{}\n", "v".repeat(8000))).collect();
    assert_success(&fixture.import_into(&keyspace, "large.tsv", file.as_bytes(), &[]), "import");
    let mut child = start(&fixture, binary("kvctl"), &["-k", &keyspace, "export"]);
    child.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
    assert_stops(child, Signal::TERM, "is incomplete");
}
