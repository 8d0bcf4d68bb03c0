//! Runs `kvctl backup` and `kvctl restore` for a place, with JSON output.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Command, Output};

use rustix::process::Signal;
use serde_json::Value;
use tempfile::TempDir;
use xtask::process::OwnedChild;

use super::content::parse_export;
use super::{Content, Place};
use crate::harness::{Cluster, assert_success, finish, send_signal, wait_for};

/// A command in the background. It is killed when dropped.
pub(crate) struct Running {
    child: OwnedChild,
    /// Holds the files `stdout` and `stderr`.
    output: TempDir,
}

impl Place {
    /// `kvctl -o json WORDS LOCATION FLAGS`, where `words` is like `backup create`.
    pub(crate) fn command(
        &self,
        cluster: Option<&Cluster>,
        words: &str,
        flags: &[&str],
    ) -> Command {
        let mut command = self.kvctl(cluster);
        command.args(["-o", "json"]).args(words.split(' ')).arg(self.location()).args(flags);
        command
    }

    pub(crate) fn run(&self, cluster: Option<&Cluster>, words: &str, flags: &[&str]) -> Output {
        finish(self.command(cluster, words, flags))
    }

    /// Runs a command that must succeed.
    #[track_caller]
    pub(crate) fn json(&self, cluster: Option<&Cluster>, words: &str, flags: &[&str]) -> Value {
        let output = self.run(cluster, words, flags);
        assert_success(&output, (words, self.location(), flags));
        json_of(&output)
    }

    pub(crate) fn spawn(&self, cluster: Option<&Cluster>, words: &str, flags: &[&str]) -> Running {
        Running::start(self.command(cluster, words, flags))
    }

    /// Starts a backup to each place, and stops each with SIGSTOP once it has stored `packs` packs.
    /// `--rate` must keep them from ending until at least four seconds after that.
    pub(crate) fn start_and_pause(
        places: &[Self],
        cluster: &Cluster,
        flags: &[&str],
        packs: usize,
    ) -> Vec<Running> {
        let start = |place: &Self| {
            let target = place.objects("packs").len() + packs;
            let mut backup = place.spawn(Some(cluster), "backup create", flags);
            wait_for("the backup has stored some packs", || {
                backup.assert_running();
                // The backup must not run on while a slow server lists its packs.
                backup.signal(Signal::STOP);
                if place.objects("packs").len() >= target {
                    return Some(());
                }
                backup.signal(Signal::CONT);
                None
            });
            backup
        };
        std::thread::scope(|scope| {
            let starting: Vec<_> =
                places.iter().map(|place| scope.spawn(|| start(place))).collect();
            starting.into_iter().map(|thread| thread.join().unwrap()).collect()
        })
    }

    pub(crate) fn create(&self, cluster: &Cluster, flags: &[&str]) -> Value {
        self.json(Some(cluster), "backup create", flags)
    }

    pub(crate) fn restore(&self, cluster: &Cluster, flags: &[&str]) -> Value {
        self.json(Some(cluster), "restore", flags)
    }

    pub(crate) fn list(&self) -> Value {
        self.json(None, "backup list", &[])
    }

    pub(crate) fn verify(&self, flags: &[&str]) -> Value {
        self.json(None, "backup verify", flags)
    }

    pub(crate) fn prune(&self, flags: &[&str]) -> Value {
        self.json(None, "backup prune", flags)
    }

    /// The complete backups, oldest first.
    pub(crate) fn ids(&self) -> Vec<String> {
        self.list()["backups"].as_array().unwrap().iter().map(id_of).collect()
    }

    /// The content of one keyspace in one backup, read without a cluster.
    pub(crate) fn export(&self, flags: &[&str]) -> Content {
        let mut command = self.kvctl(None);
        command.args(["backup", "export", self.location()]).args(flags);
        let output = finish(command);
        assert_success(&output, ("backup export", self.location(), flags));
        parse_export(output.stdout)
    }
}

impl Running {
    pub(crate) fn start(mut command: Command) -> Self {
        let output = tempfile::tempdir().unwrap();
        let file = |name| File::create(output.path().join(name)).unwrap();
        command.stdout(file("stdout")).stderr(file("stderr"));
        let child = OwnedChild::spawn(&mut command).unwrap();
        Self { child, output }
    }

    pub(crate) fn id(&self) -> u32 {
        self.child.id()
    }

    pub(crate) fn signal(&self, signal: Signal) {
        send_signal(self.child.id(), signal);
    }

    pub(crate) fn is_running(&mut self) -> bool {
        self.child.try_wait().unwrap().is_none()
    }

    /// Panics with the output if the process has exited.
    #[track_caller]
    pub(crate) fn assert_running(&mut self) {
        let read = |name| fs::read_to_string(self.output.path().join(name)).unwrap();
        if let Some(status) = self.child.try_wait().unwrap() {
            panic!("it ended too early, with {status}: {}{}", read("stdout"), read("stderr"));
        }
    }

    pub(crate) fn wait_for_stderr(&mut self, text: &str) {
        wait_for(&format!("the command prints {text:?}"), || {
            self.assert_running();
            fs::read_to_string(self.file("stderr")).ok()?.contains(text).then_some(())
        });
    }

    /// Kills the process with SIGKILL.
    pub(crate) fn kill(&mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }

    /// Waits until the process exits.
    pub(crate) fn finish(&mut self) -> Output {
        let status = wait_for("the command exits", || self.child.try_wait().unwrap());
        let read = |name| fs::read(self.file(name)).unwrap();
        Output { status, stdout: read("stdout"), stderr: read("stderr") }
    }

    fn file(&self, name: &str) -> PathBuf {
        self.output.path().join(name)
    }
}

/// The id of a created or listed backup.
pub(crate) fn id_of(backup: &Value) -> String {
    backup["id"].as_str().unwrap_or_else(|| panic!("there is no id in {backup}")).to_owned()
}

/// The result of a command that must have succeeded.
pub(crate) fn json_of(output: &Output) -> Value {
    assert_success(output, "kvctl");
    serde_json::from_slice(&output.stdout)
        .unwrap_or_else(|error| panic!("{error}: {}", String::from_utf8_lossy(&output.stdout)))
}

pub(crate) fn stderr(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}
