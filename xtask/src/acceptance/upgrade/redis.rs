//! Redis clients that increment shared counters, and record a history for `kvbench check`. Between
//! the increments they store values with a TTL, which keep a cache evicting.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value, json};

use crate::cluster::Cluster;
use crate::process::{Programs, complete};

const KEYS: [&str; 4] = ["a", "b", "c", "d"];
/// The values of each client. Together they are several times the size of the cache.
const VALUES: usize = 1000;
const VALUE_BYTES: usize = 1000;
const REPLY_TIMEOUT: Duration = Duration::from_secs(30);
const PAUSE_AFTER_ERROR: Duration = Duration::from_millis(50);

/// One client for each node. They stop when this is dropped.
pub(super) struct Increments {
    pub(super) history: PathBuf,
    database: u8,
    running: Arc<()>,
    clients: Vec<JoinHandle<Result<()>>>,
}

impl Increments {
    pub(super) fn start(cluster: &Cluster, database: u8, directory: &Path) -> Result<Self> {
        let history = directory.join(format!("db{database}.jsonl"));
        let running = Arc::new(());
        let mut clients = Vec::new();
        for (process, address) in cluster.redis_addresses().enumerate() {
            let file = File::options().create(true).append(true).open(&history)?;
            let running = Arc::downgrade(&running);
            clients.push(thread::spawn(move || {
                run_client(process, &address, database, file, &running)
            }));
        }
        Ok(Self { history, database, running, clients })
    }

    /// Stops the clients, and requires a linearizable history.
    pub(super) fn finish(self, programs: &Programs) -> Result<()> {
        drop(self.running);
        for client in self.clients {
            client.join().expect("a client does not panic")?;
        }
        let mut check = programs.command("kvbench");
        check.args(["check", "--model", "counter"]).arg(&self.history);
        print!("Redis INCR in db{}: {}", self.database, complete(&mut check, &self.history)?);
        Ok(())
    }
}

fn run_client(
    process: usize,
    address: &str,
    database: u8,
    mut history: File,
    running: &Weak<()>,
) -> Result<()> {
    let mut connection = None;
    let value = "v".repeat(VALUE_BYTES);
    for (turn, key) in KEYS.iter().cycle().take_while(|_| running.strong_count() > 0).enumerate() {
        let Some(stream) = connection.take().or_else(|| connect(address, database).ok()) else {
            thread::sleep(PAUSE_AFTER_ERROR);
            continue;
        };
        // One append for each event keeps the lines whole, and in real-time order.
        let mut record = |kind: &str, value: Value| {
            let event =
                json!({"process": process, "type": kind, "f": "incr", "key": key, "value": value});
            history.write_all(format!("{event}\n").as_bytes())
        };
        record("invoke", json!(1))?;
        let reply = call(&stream, &format!("INCR {key}")).unwrap_or_default();
        if let Some(sum) = reply.strip_prefix(':') {
            record("ok", sum.parse()?)?;
            let store = format!("SET {key}:{process}:{} {value} EX 3600", turn % VALUES);
            if call(&stream, &store).is_ok_and(|reply| reply == "+OK") {
                connection = Some(stream);
            }
            continue;
        }
        if reply.starts_with("-TRYAGAIN") {
            record("fail", Value::Null)?;
        } else if reply.is_empty() || reply.starts_with("-ERR indeterminate") {
            record("info", Value::Null)?;
        } else {
            bail!("{address} replied to INCR with {reply:?}");
        }
        thread::sleep(PAUSE_AFTER_ERROR);
    }
    Ok(())
}

/// Requires that a cache has kept some of the values, and evicted others.
pub(super) fn check_evicted(cluster: &Cluster, database: u8) -> Result<()> {
    let address = cluster.redis_addresses().next().context("the cluster has no node")?;
    let reply = call(&connect(&address, database)?, "DBSIZE")?;
    let keys: usize = reply.trim_start_matches(':').parse().context(reply)?;
    ensure!((KEYS.len() + 1..2 * VALUES).contains(&keys), "the cache db{database} has {keys} keys");
    Ok(())
}

fn connect(address: &str, database: u8) -> Result<TcpStream> {
    let stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(REPLY_TIMEOUT))?;
    let reply = call(&stream, &format!("SELECT {database}"))?;
    ensure!(reply == "+OK", "{address} replied to SELECT with {reply:?}");
    Ok(stream)
}

/// Sends a command whose reply is one line.
fn call(mut stream: &TcpStream, command: &str) -> io::Result<String> {
    stream.write_all(format!("{command}\r\n").as_bytes())?;
    let mut reply = String::new();
    BufReader::new(stream).read_line(&mut reply)?;
    Ok(reply.trim_end().to_owned())
}
