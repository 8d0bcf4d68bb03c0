//! A real `redis-server`, without persistence.

use std::process::Command;

use tempfile::TempDir;

use super::require_tool;
use crate::harness::{Process, free_port, wait_for};

/// The process is killed when this is dropped.
pub(crate) struct RedisServer {
    pub(crate) address: String,
    _process: Process,
    _directory: TempDir,
}

impl RedisServer {
    pub(crate) fn start() -> Self {
        Self::start_with(&[])
    }

    /// Like [`Self::start`], with additional flags.
    pub(crate) fn start_with(flags: &[&str]) -> Self {
        Self::start_program("redis-server", flags)
    }

    /// The program of an installation in `KVORUM_TEST_SERVERS`, such as `redis-6.2`.
    pub(crate) fn installed(folder: &str) -> String {
        let directory = std::env::var("KVORUM_TEST_SERVERS")
            .expect("KVORUM_TEST_SERVERS should name the directory of the servers' installations");
        let (name, _) = folder.split_once('-').unwrap();
        format!("{directory}/{folder}/bin/{name}-server")
    }

    /// Like [`Self::start_with`], for another build of Redis or for Valkey.
    pub(crate) fn start_program(program: &str, flags: &[&str]) -> Self {
        require_tool(program);
        let (directory, port) = (tempfile::tempdir().unwrap(), free_port().to_string());
        let mut command = Command::new(program);
        command.args(["--bind", "127.0.0.1", "--port", &port, "--save", ""]).args(flags);
        // The locale decides the order of `SORT ALPHA`.
        command.current_dir(directory.path()).env("LC_ALL", "C");
        let process = Process::start("redis-server", command);
        let address = format!("127.0.0.1:{port}");
        wait_for("redis-server listens", || {
            assert_eq!(process.ended(), None, "redis-server has exited");
            std::net::TcpStream::connect(&address).ok()
        });
        Self { address, _process: process, _directory: directory }
    }
}
