//! Runs `valkey-benchmark`, against Valkey or against Kvorum's Redis port.

use std::net::SocketAddr;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use xtask::process::output;

use super::rows::{Clients, FEW, Job, MANY, Operation, VALUE_SIZE};
use super::table::Sample;
use crate::cpu;

const SET: &str = "set key:__rand_int__ __data__";
const INCR: &str = "incr counter:__rand_int__";
const GET: &str = "get key:__rand_int__";
// These keep the size of their collection, for which `#` stands.
pub(super) const ZADD: &str = "zadd zset:# __rand_1st__ __rand_int__";
pub(super) const ZRANK: &str = "zrank zset:# __rand_int__";
pub(super) const HSET: &str = "hset hash:# __rand_int__ __rand_1st__";
pub(super) const LPOP: &str = "lpop list:# ; rpush list:# __data__";

/// `valkey-benchmark`, and the server that it drives.
#[derive(Debug)]
pub(super) struct Benchmark<'a> {
    pub(super) program: &'a Path,
    pub(super) server: SocketAddr,
    pub(super) records: u64,
}

impl Benchmark<'_> {
    /// Writes every key and every counter once, so that reads and increments find them.
    pub(super) fn load(&self) -> Result<()> {
        self.fill(&[SET, INCR])
    }

    pub(super) fn load_collections(&self) -> Result<()> {
        for records in [FEW, MANY] {
            Self { records, ..*self }.fill(&[ZADD, HSET, "rpush list:# __data__"])?;
        }
        Ok(())
    }

    fn fill(&self, commands: &[&str]) -> Result<()> {
        for command in commands {
            let words = format!("-c 16 -P 16 -n {} --sequential -- {command}", self.records);
            output(&mut self.command(VALUE_SIZE, &words)).context("cannot load the records")?;
        }
        Ok(())
    }

    /// `servers` are the PIDs whose CPU time counts.
    pub(super) fn measure(
        &self,
        job: Job,
        servers: &[u32],
        duration: Duration,
        warm_up: Duration,
    ) -> Result<Sample> {
        let seconds = duration.as_secs_f64().ceil();
        let (requests, useful) = requests(job);
        let warm_up = match warm_up.as_secs() {
            0 => String::new(),
            seconds => format!("--warmup {seconds}"),
        };
        let words = format!("--duration {seconds} {warm_up} {requests}");
        let mut command = self.command(job.store.value_size(), &words);
        let client = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
        let mut client = client.context("cannot start valkey-benchmark")?;
        let cpu = cpu::watch(&mut client, servers, Duration::from_secs_f64(seconds));
        let said = client.wait_with_output().context("cannot wait for valkey-benchmark")?;
        // It exits at the first error reply, so no failed command is ever counted.
        let complaint = String::from_utf8_lossy(&said.stderr);
        ensure!(said.status.success(), "valkey-benchmark failed: {}", complaint.trim());
        let csv = String::from_utf8_lossy(&said.stdout);
        let rate = requests_per_second(&csv)
            .with_context(|| format!("valkey-benchmark reported no throughput: {csv}"))?;
        Ok(Sample {
            throughput: rate * useful,
            cpu_us: cpu? * 1e6 / (rate * useful),
            p99_us: None,
            delivery_p99_us: None,
        })
    }

    fn command(&self, value_size: u16, words: &str) -> Command {
        let (host, port, records) = (self.server.ip(), self.server.port(), self.records);
        let words = format!("-h {host} -p {port} -r {records} -d {value_size} --csv {words}");
        let mut command = Command::new(self.program);
        command.args(words.replace('#', &records.to_string()).split_whitespace());
        command
    }
}

/// The arguments that describe the requests, and the share of those requests that are operations.
fn requests(job: Job) -> (String, f64) {
    let (connections, pipeline) = match job.clients {
        Clients::One => (1, 1),
        Clients::Own | Clients::Shared => (64, 1),
        Clients::Pipelined => (16, 16),
    };
    let command = match job.operation {
        Operation::Get | Operation::StrongGet => GET,
        Operation::Increment => INCR,
        Operation::HotIncrement => "incr counter",
        Operation::Collection(command, _) => command,
        _ => SET,
    };
    if job.store.is_valkey() && command != GET {
        // One WAIT ends each pipeline, and valkey-benchmark counts it as a request.
        let useful = f64::from(pipeline) / f64::from(pipeline + 1);
        (format!("-c {connections} -P 1 -- {pipeline} {command} ; wait 1 0"), useful)
    } else {
        (format!("-c {connections} -P {pipeline} -- {command}"), 1.0)
    }
}

/// Reads the output of `--csv`: a header and one line, with every field in quotes.
fn requests_per_second(csv: &str) -> Option<f64> {
    let mut lines = csv.lines().map(|line| line.trim_matches('"').split("\",\""));
    let (name, value) = lines.next()?.zip(lines.next()?).nth(1)?;
    value.parse().ok().filter(|rate: &f64| name == "rps" && rate.is_normal())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::targets::rows::Store;

    #[test]
    fn only_valkeys_writes_wait_and_the_wait_is_not_an_operation() {
        let of = |store, operation, clients| requests(Job { store, operation, clients });
        assert_eq!(
            of(Store::ValkeyForLargeValues, Operation::Put, Clients::Own),
            (format!("-c 64 -P 1 -- 1 {SET} ; wait 1 0"), 0.5)
        );
        assert_eq!(
            of(Store::Valkey, Operation::Increment, Clients::Pipelined),
            (format!("-c 16 -P 1 -- 16 {INCR} ; wait 1 0"), 16.0 / 17.0)
        );
        assert_eq!(
            of(Store::Valkey, Operation::Get, Clients::Own),
            (format!("-c 64 -P 1 -- {GET}"), 1.0)
        );
        assert_eq!(
            of(Store::RedisPort, Operation::Put, Clients::Pipelined),
            (format!("-c 16 -P 16 -- {SET}"), 1.0)
        );
    }

    #[test]
    fn the_rate_is_read_from_the_csv() {
        let csv =
            |rate| format!("\"test\",\"rps\",\"avg\"\n\"set a,b ; wait\",\"{rate}\",\"0.5\"\n");
        assert_eq!(requests_per_second(&csv("24390.25")), Some(24390.25));
        assert_eq!(requests_per_second(&csv("0.00")), None);
        assert_eq!(requests_per_second(&csv("1").replace("rps", "p50")), None);
        assert_eq!(requests_per_second(""), None);
    }
}
