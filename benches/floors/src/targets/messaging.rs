//! Job queues and pub/sub, whose clients depend on each other. `valkey-benchmark` cannot run those.

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use bytes::BytesMut;
use tokio::io::AsyncReadExt;
use tokio::runtime::Builder;
use tokio::task::JoinSet;
use xtask::process::output;

use super::table::Sample;
use crate::args::Load;
use crate::cpu;
use crate::drive::{Dialogue, drive};
use crate::redis::ask;

const SUBSCRIBERS: usize = 100;
const SUBSCRIBED: &[u8] = b"*3\r\n$9\r\nsubscribe\r\n$4\r\nnews\r\n:1\r\n";
/// How long subscribers may take to catch up.
const PATIENCE: Duration = Duration::from_secs(20);

/// Measures jobs, each of which is pushed and popped. Half of the clients pass jobs to the others,
/// which pass them back through a second list. So pops block, and no backlog grows.
pub(super) fn queue(
    server: SocketAddr,
    servers: &[u32],
    load: &Load,
    waits: bool,
) -> Result<Sample> {
    ask(server, b"DEL out back\r\n")?;
    let job = "x".repeat(load.value_size.into());
    let wait = if waits { encode("WAIT 1 0") } else { String::new() };
    let push = |list: &str| encode(&format!("LPUSH {list} {job}")) + &wait;
    // The timeout ends the last pops.
    let pop = |list: &str| encode(&format!("BRPOP {list} 0.5")) + &wait;
    let roles = [[push("out"), pop("back")], [pop("out"), push("back")]];
    let client = |number: usize| Cycle { requests: roles[number % 2].to_vec(), waits };
    let measured = drive(load, None, server, servers, client)?;
    sample(measured.latencies.len() / 2, measured.time, measured.server_cpu)
}

/// Measures jobs that BullMQ adds, runs and removes.
pub(super) fn bullmq(server: SocketAddr, servers: &[u32], load: &Load) -> Result<Sample> {
    let mut node = Command::new("node");
    node.args(["-e", include_str!("bullmq.js")]);
    node.args([server.port().to_string(), load.duration.as_millis().to_string()]);
    let cpu_before = cpu::of(servers)?;
    let [jobs, ms]: [u64; 2] = serde_json::from_slice(&output(&mut node)?)?;
    sample(jobs, Duration::from_millis(ms), cpu::of(servers)? - cpu_before)
}

/// Measures deliveries, from the first `PUBLISH` until every subscriber has the last message.
pub(super) fn publish(server: SocketAddr, servers: &[u32], load: &Load) -> Result<Sample> {
    let load = Load { warm_up: Duration::ZERO, ..load.clone() };
    let payload = "x".repeat(load.value_size.into());
    let request = encode(&format!("PUBLISH news {payload}"));
    let message_bytes = encode(&format!("message news {payload}")).len() as u64;
    let streams = (0..SUBSCRIBERS).map(|_| subscribe(server)).collect::<Result<Vec<_>>>()?;
    let limit = load.duration + PATIENCE;
    let readers = std::thread::spawn(move || receive_all(streams, limit));
    let cpu_before = cpu::of(servers)?;
    let begin = Instant::now();
    let publisher = |_| Cycle { requests: vec![request.clone()], waits: false };
    let published = drive(&load, None, server, servers, publisher)?.latencies.len();
    ask(server, b"PUBLISH news !\r\n")?;
    let bytes = readers.join().ok().context("a subscriber panicked")??;
    let received = bytes.iter().map(|bytes| bytes / message_bytes);
    ensure!(received.clone().all(|count| count >= published), "a subscriber has missed messages");
    sample(received.sum(), begin.elapsed(), cpu::of(servers)? - cpu_before)
}

fn subscribe(server: SocketAddr) -> Result<TcpStream> {
    let mut stream = TcpStream::connect(server)?;
    stream.set_read_timeout(Some(PATIENCE))?;
    stream.write_all(b"SUBSCRIBE news\r\n")?;
    let mut reply = [0; SUBSCRIBED.len()];
    stream.read_exact(&mut reply)?;
    ensure!(reply == SUBSCRIBED, "SUBSCRIBE returned {}", reply.escape_ascii());
    stream.set_nonblocking(true)?;
    Ok(stream)
}

fn receive_all(streams: Vec<TcpStream>, limit: Duration) -> Result<Vec<u64>> {
    let results = Builder::new_current_thread().enable_all().build()?.block_on(async {
        let readers: JoinSet<_> = streams.into_iter().map(receive).collect();
        tokio::time::timeout(limit, readers.join_all()).await
    });
    results.context("the last message did not arrive")?.into_iter().collect()
}

/// Counts the bytes up to the message `!`.
async fn receive(stream: TcpStream) -> Result<u64> {
    let mut stream = tokio::net::TcpStream::from_std(stream)?;
    let mut buffer = vec![0; 64 << 10];
    let mut total = 0;
    loop {
        let read = stream.read(&mut buffer).await?;
        ensure!(read > 0, "a subscriber was disconnected");
        total += read as u64;
        if buffer[read.saturating_sub(3)..read].contains(&b'!') {
            return Ok(total);
        }
    }
}

fn sample(operations: u64, time: Duration, cpu: Duration) -> Result<Sample> {
    ensure!(operations > 0, "no operation has finished");
    Ok(Sample {
        throughput: operations as f64 / time.as_secs_f64(),
        cpu_us: cpu.as_secs_f64() * 1e6 / operations as f64,
        p99_us: None,
        delivery_p99_us: None,
    })
}

/// The words as a RESP array.
fn encode(words: &str) -> String {
    let strings: Vec<_> =
        words.split(' ').map(|word| format!("${}\r\n{word}\r\n", word.len())).collect();
    format!("*{}\r\n{}", strings.len(), strings.concat())
}

/// Sends its requests in turn.
struct Cycle {
    requests: Vec<String>,
    /// Whether each ends with a `WAIT`.
    waits: bool,
}

impl Dialogue for Cycle {
    fn ask(&mut self) -> &[u8] {
        self.requests.rotate_left(1);
        self.requests[self.requests.len() - 1].as_bytes()
    }

    fn is_answered(&self, received: &BytesMut) -> io::Result<bool> {
        let lines = received[..].split(|byte| *byte == b'\n');
        if lines.clone().any(|line| line.starts_with(b"-")) {
            return Err(io::Error::other(received.escape_ascii().to_string()));
        }
        let reply_lines = if received.starts_with(b"*2") { 5 } else { 1 };
        Ok(lines.count() > reply_lines + usize::from(self.waits))
    }
}
