//! Three Redis or Valkey servers with the durability of a quorum write: one primary and two
//! replicas, all of which sync their log before they respond. A write waits for one replica.

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bytes::BytesMut;
use tempfile::TempDir;
use xtask::process::{OwnedChild, retry};

use crate::args::{Load, Workload};
use crate::drive::{Dialogue, drive};
use crate::processes::{free_ports, ids};

/// How long a server may take to respond to one command.
const PATIENCE: Duration = Duration::from_secs(20);
/// A write that waits for both replicas, with only the response to `WAIT`. A replica counts as
/// connected up to a second before it receives writes.
const PROBE: &[u8] = b"CLIENT REPLY SKIP\r\nSET ready 1\r\nWAIT 2 2000\r\n";
/// The response to `SET` and `WAIT` once one replica has the write.
const WRITTEN: &[u8] = b"+OK\r\n:1\r\n";
const WRITTEN_TWICE: &[u8] = b"+OK\r\n:2\r\n";

/// One primary and two replicas.
#[derive(Debug)]
pub(crate) struct Redis {
    servers: Vec<OwnedChild>,
    /// The address of the primary.
    pub(crate) address: SocketAddr,
    _directory: TempDir,
}

impl Redis {
    /// Starts the servers, and waits until both replicas acknowledge writes.
    pub(crate) fn start(program: &Path) -> Result<Redis> {
        let directory = tempfile::tempdir().context("cannot create a temporary directory")?;
        let ports = free_ports(3)?;
        let mut redis = Redis { servers: Vec::new(), address: ports[0], _directory: directory };
        for (number, port) in ports.iter().enumerate() {
            let place = redis._directory.path().join(number.to_string());
            std::fs::create_dir(&place).context("cannot create a data directory")?;
            let follows = (number > 0).then_some(ports[0]);
            redis.servers.push(server(program, *port, &place, follows)?);
        }
        wait_for_reply("both replicas to acknowledge writes", redis.address, PROBE, b":2\r\n")?;
        Ok(redis)
    }

    /// The p99 latency on random keys, in an open loop at `rate` per second.
    pub(crate) fn p99_us(
        &self,
        load: &Load,
        records: u64,
        workload: Workload,
        rate: u32,
    ) -> Result<f64> {
        let puts = |client| Puts::new(records, load.value_size, client);
        let gets = |client| Gets(puts(client));
        let measured = match workload {
            Workload::Put => drive(load, Some(rate), self.address, &self.processes(), puts)?,
            Workload::Get => drive(load, Some(rate), self.address, &self.processes(), gets)?,
        };
        Ok(measured.latencies.value_at_quantile(0.99) as f64 / 1e3)
    }

    pub(crate) fn processes(&self) -> Vec<u32> {
        ids(&self.servers)
    }
}

fn server(
    program: &Path,
    at: SocketAddr,
    place: &Path,
    follows: Option<SocketAddr>,
) -> Result<OwnedChild> {
    let mut command = Command::new(program);
    command.args(["--bind", &at.ip().to_string(), "--port", &at.port().to_string()]);
    command.arg("--dir").arg(place).args(["--save", "", "--repl-diskless-sync-delay", "0"]);
    command.args(["--appendonly", "yes", "--appendfsync", "always"]);
    if let Some(leader) = follows {
        command.args(["--replicaof", &format!("{} {}", leader.ip(), leader.port())]);
    }
    command.stdin(Stdio::null()).stdout(Stdio::null());
    OwnedChild::spawn(&mut command)
}

/// Repeats a command until it gets the `expected` reply. `what` completes the phrase "waiting for".
pub(crate) fn wait_for_reply(
    what: &str,
    server: SocketAddr,
    command: &[u8],
    expected: &[u8],
) -> Result<()> {
    retry(what, || {
        let reply = ask(server, command)?;
        ensure!(reply == expected, "the reply is {}", reply.escape_ascii());
        Ok(())
    })
}

/// Sends one command, and returns the result of a single read.
pub(crate) fn ask(server: SocketAddr, command: &[u8]) -> io::Result<Vec<u8>> {
    use std::io::{Read, Write};

    let mut stream = std::net::TcpStream::connect(server)?;
    stream.set_read_timeout(Some(PATIENCE))?;
    stream.write_all(command)?;
    let mut answer = vec![0; 64];
    let read = stream.read(&mut answer)?;
    answer.truncate(read);
    Ok(answer)
}

/// One client's stream of writes.
#[derive(Debug)]
struct Puts {
    records: u64,
    value: Vec<u8>,
    random: fastrand::Rng,
    commands: Vec<u8>,
}

impl Puts {
    fn new(records: u64, value_size: u16, client: usize) -> Puts {
        let value = crate::drive::payload(value_size);
        Puts {
            records,
            value,
            random: fastrand::Rng::with_seed(client as u64),
            commands: Vec::new(),
        }
    }

    /// A random key, named as by `valkey-benchmark`.
    fn next_key(&mut self) -> String {
        format!("key:{:012}", self.next_record())
    }

    /// A random record number.
    fn next_record(&mut self) -> u64 {
        self.random.u64(..self.records.max(1))
    }
}

impl Dialogue for Puts {
    fn ask(&mut self) -> &[u8] {
        let key = self.next_key();
        self.commands.clear();
        let head =
            format!("*3\r\n$3\r\nSET\r\n${}\r\n{key}\r\n${}\r\n", key.len(), self.value.len());
        self.commands.extend_from_slice(head.as_bytes());
        self.commands.extend_from_slice(&self.value);
        self.commands.extend_from_slice(b"\r\n*3\r\n$4\r\nWAIT\r\n$1\r\n1\r\n$1\r\n0\r\n");
        &self.commands
    }

    fn is_answered(&self, received: &BytesMut) -> io::Result<bool> {
        match &received[..] {
            WRITTEN | WRITTEN_TWICE => Ok(true),
            part if part.len() < WRITTEN.len()
                && WRITTEN.starts_with(&part[..part.len().min(6)]) =>
            {
                Ok(false)
            }
            other => Err(io::Error::other(format!(
                "unexpected response from Redis: {}",
                other.escape_ascii()
            ))),
        }
    }
}

/// One client's reads of the keys that it would write. Each must find a value.
#[derive(Debug)]
struct Gets(Puts);

impl Dialogue for Gets {
    fn ask(&mut self) -> &[u8] {
        let key = self.0.next_key();
        self.0.commands = format!("*2\r\n$3\r\nGET\r\n${}\r\n{key}\r\n", key.len()).into_bytes();
        &self.0.commands
    }

    fn is_answered(&self, received: &BytesMut) -> io::Result<bool> {
        let head = format!("${}\r\n", self.0.value.len());
        if head.bytes().zip(&received[..]).any(|(expected, byte)| expected != *byte) {
            return Err(io::Error::other(format!("GET returned {}", received.escape_ascii())));
        }
        Ok(received.len() >= head.len() + self.0.value.len() + 2)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_needs_both_set_and_wait_to_succeed() {
        let mut puts = Puts::new(1, 3, 0);
        let value = puts.value.clone();
        let asked = puts.ask().to_vec();
        let set = b"*3\r\n$3\r\nSET\r\n$16\r\nkey:000000000000\r\n$3\r\n";
        assert!(asked.starts_with(set), "{}", asked.escape_ascii());
        assert_eq!(asked[set.len()..][..3], value);
        let answered = |bytes: &[u8]| puts.is_answered(&BytesMut::from(bytes)).ok();
        assert_eq!(answered(b"+OK\r\n:1\r\n"), Some(true));
        assert_eq!(answered(b"+OK\r\n:2\r\n"), Some(true));
        assert_eq!(answered(b"+OK\r\n"), Some(false), "WAIT has not responded yet");
        assert_eq!(answered(b""), Some(false));
        assert_eq!(answered(b"-ERR full\r\n"), None);
        assert_eq!(answered(b"+OK\r\n:0\r\n"), None, "no replica has the write");
    }

    #[test]
    fn writes_cover_all_records() {
        let mut puts = Puts::new(10, 1, 7);
        let drawn: std::collections::BTreeSet<u64> = (0..200).map(|_| puts.next_record()).collect();
        assert_eq!(drawn, (0..10).collect());
    }
}
