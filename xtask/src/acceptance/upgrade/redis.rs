//! Redis clients that increment shared counters, and record a history for `kvbench check`.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Write};
use std::net::TcpStream;
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use anyhow::{Result, bail};
use serde_json::{Value, json};

use crate::cluster::Cluster;
use crate::process::{Programs, complete};

const KEYS: [&str; 4] = ["a", "b", "c", "d"];
const REPLY_TIMEOUT: Duration = Duration::from_secs(30);
const PAUSE_AFTER_ERROR: Duration = Duration::from_millis(50);

/// One client for each node. They stop when this is dropped.
pub(super) struct Increments {
    pub(super) history: PathBuf,
    running: Arc<()>,
    clients: Vec<JoinHandle<Result<()>>>,
}

impl Increments {
    pub(super) fn start(cluster: &Cluster, history: PathBuf) -> Result<Self> {
        let running = Arc::new(());
        let mut clients = Vec::new();
        for (process, address) in cluster.redis_addresses().enumerate() {
            let file = File::options().create(true).append(true).open(&history)?;
            let running = Arc::downgrade(&running);
            clients.push(thread::spawn(move || run_client(process, &address, file, &running)));
        }
        Ok(Self { history, running, clients })
    }

    /// Stops the clients, and requires a linearizable history.
    pub(super) fn finish(self, programs: &Programs) -> Result<()> {
        drop(self.running);
        for client in self.clients {
            client.join().expect("a client does not panic")?;
        }
        let mut check = programs.command("kvbench");
        check.args(["check", "--model", "counter"]).arg(&self.history);
        print!("Redis INCR: {}", complete(&mut check, &self.history)?);
        Ok(())
    }
}

fn run_client(process: usize, address: &str, mut history: File, running: &Weak<()>) -> Result<()> {
    let mut connection = None;
    for key in KEYS.iter().cycle().take_while(|_| running.strong_count() > 0) {
        let Some(stream) = connection.take().or_else(|| TcpStream::connect(address).ok()) else {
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
        let reply = increment(&stream, key).unwrap_or_default();
        if let Some(sum) = reply.strip_prefix(':') {
            record("ok", sum.parse()?)?;
            connection = Some(stream);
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

fn increment(mut stream: &TcpStream, key: &str) -> io::Result<String> {
    stream.set_read_timeout(Some(REPLY_TIMEOUT))?;
    stream.write_all(format!("INCR {key}\r\n").as_bytes())?;
    let mut reply = String::new();
    BufReader::new(stream).read_line(&mut reply)?;
    Ok(reply)
}
