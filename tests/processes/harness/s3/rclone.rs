//! `rclone serve s3`, an S3 server that implements little of the protocol.

use std::process::{Command, Stdio};

use tempfile::TempDir;

use super::{Bucket, configure, http, isolate};
use crate::harness::{Process, free_port, missing, wait_for};

/// Stops when it is dropped.
pub(crate) struct Rclone {
    port: u16,
    _process: Process,
    _directory: TempDir,
}

impl Rclone {
    pub(crate) const LOCATION: &str = "s3://backups";

    pub(crate) fn start() -> Self {
        let help = Command::new("rclone").args(["serve", "s3", "--help"]).output();
        if !help.is_ok_and(|help| String::from_utf8_lossy(&help.stdout).contains("--auth-key")) {
            missing("rclone with `serve s3`");
        }
        let directory = tempfile::tempdir().unwrap();
        std::fs::create_dir(directory.path().join("backups")).unwrap();
        let port = free_port();
        let mut command = Command::new("rclone");
        isolate(&mut command);
        command
            .args(["serve", "s3", "--config=/dev/null", "--log-file=/dev/null"])
            .arg(format!("--addr=127.0.0.1:{port}"))
            .arg(format!("--auth-key={},{}", Bucket::ACCESS_KEY, Bucket::SECRET_KEY))
            .arg(directory.path())
            .stdin(Stdio::null());
        let process = Process::start("rclone", command);
        wait_for("rclone listens", || {
            assert_eq!(process.ended(), None, "rclone has exited");
            http(port, "GET", "/", b"")
        });
        Self { port, _process: process, _directory: directory }
    }

    /// As [`Bucket::configure`].
    pub(crate) fn configure(&self, command: &mut Command) {
        configure(command, &format!("http://127.0.0.1:{}", self.port));
    }
}
