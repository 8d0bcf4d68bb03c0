//! Clients for the Redis loads that kvbench lacks: `WAIT`, blocking pops and `PUBLISH`. Each has
//! its own connection and at most one request in flight.

use std::cell::Cell;
use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow};
use bytes::BytesMut;
use hdrhistogram::Histogram;
use rustix::time::{
    Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create,
    timerfd_settime,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::net::unix::pipe;
use tokio::runtime::{Builder, LocalOptions};
use tokio::task::JoinSet;
use tokio::time::sleep_until;

use crate::args::Load;
use crate::cpu;

/// The maximum size of a response.
const RECEIVE_BYTES: usize = 128 << 10;

/// A client's side of a request-response protocol.
pub(crate) trait Dialogue: 'static {
    /// The next request.
    fn ask(&mut self) -> &[u8];
    /// Whether `received` is the complete response. Fails if it is not the expected one.
    fn is_answered(&self, received: &BytesMut) -> io::Result<bool>;
}

/// The results of a run.
#[derive(Debug)]
pub(crate) struct Measured {
    /// In nanoseconds.
    pub(crate) latencies: Histogram<u64>,
    pub(crate) time: Duration,
    pub(crate) server_cpu: Duration,
}

/// The measured period. In a closed loop, only operations that lie entirely within it count.
#[derive(Debug, Clone, Copy)]
struct Window {
    begin: Instant,
    end: Instant,
}

/// Runs the load. `processes` are the servers' PIDs, and `dialogue` creates each client's protocol
/// from its number. With a `rate` per second, the loop is open.
pub(crate) fn drive<D: Dialogue>(
    load: &Load,
    rate: Option<u32>,
    server: SocketAddr,
    processes: &[u32],
    dialogue: impl Fn(usize) -> D,
) -> Result<Measured> {
    let runtime = Builder::new_current_thread().enable_all().build_local(LocalOptions::default());
    runtime.context("cannot start")?.block_on(measure(load, rate, server, processes, dialogue))
}

async fn measure<D: Dialogue>(
    load: &Load,
    rate: Option<u32>,
    server: SocketAddr,
    processes: &[u32],
    dialogue: impl Fn(usize) -> D,
) -> Result<Measured> {
    let mut connections = Vec::new();
    for _ in 0..load.clients.get() {
        let connected = TcpStream::connect(server)
            .await
            .and_then(|stream| stream.set_nodelay(true).map(|()| stream));
        connections.push(connected.with_context(|| format!("cannot connect to {server}"))?);
    }
    let begin = Instant::now() + load.warm_up;
    let window = Window { begin, end: begin + load.duration };
    let next_due = Rc::new(Cell::new(Instant::now()));
    let mut clients = JoinSet::new();
    for (number, connection) in connections.into_iter().enumerate() {
        let dialogue = dialogue(number);
        match rate {
            Some(rate) => {
                clients.spawn_local(open_loop(connection, dialogue, window, rate, next_due.clone()))
            }
            None => clients.spawn_local(closed_loop(connection, dialogue, window)),
        };
    }
    sleep_until(window.begin.into()).await;
    let servers_before = cpu::of(processes)?;
    let from = Instant::now();
    sleep_until(window.end.into()).await;
    let servers_after = cpu::of(processes)?;
    let to = Instant::now();
    let mut latencies = histogram();
    while let Some(ended) = clients.join_next().await {
        let measured =
            ended.context("a client panicked")?.context("a connection to a server failed")?;
        latencies.add(measured).map_err(|error| anyhow!("{error}"))?;
    }
    // The CPU samples are not exactly at the edges of the window, so scale them to its length.
    let scale = load.duration.as_secs_f64() / (to - from).as_secs_f64();
    Ok(Measured {
        latencies,
        time: load.duration,
        server_cpu: (servers_after - servers_before).mul_f64(scale),
    })
}

async fn closed_loop(
    mut server: TcpStream,
    mut dialogue: impl Dialogue,
    window: Window,
) -> io::Result<Histogram<u64>> {
    let mut latencies = histogram();
    let mut received = BytesMut::with_capacity(RECEIVE_BYTES);
    let mut start = Instant::now();
    while start < window.end {
        exchange(&mut server, &mut dialogue, &mut received).await?;
        let end = Instant::now();
        if window.begin <= start && end <= window.end {
            latencies
                .saturating_record(u64::try_from((end - start).as_nanos()).unwrap_or(u64::MAX));
        }
        start = end;
    }
    Ok(latencies)
}

/// Takes operations from a schedule that all clients share, and times them from when they are due.
async fn open_loop(
    mut server: TcpStream,
    mut dialogue: impl Dialogue,
    window: Window,
    rate: u32,
    next_due: Rc<Cell<Instant>>,
) -> io::Result<Histogram<u64>> {
    let mut latencies = histogram();
    let mut received = BytesMut::with_capacity(RECEIVE_BYTES);
    // Tokio's timers round up to milliseconds, which would count as latency.
    let flags = TimerfdFlags::CLOEXEC | TimerfdFlags::NONBLOCK;
    // A timer is read like a pipe, and yields the number of its expiries.
    let timer = timerfd_create(TimerfdClockId::Monotonic, flags)?;
    let mut timer = pipe::Receiver::from_owned_fd_unchecked(timer)?;
    while next_due.get() < window.end {
        let due = next_due.replace(next_due.get() + Duration::from_secs(1) / rate);
        let wait = due.saturating_duration_since(Instant::now());
        if !wait.is_zero() {
            let it_value = Timespec::try_from(wait).map_err(io::Error::other)?;
            let once = Itimerspec { it_interval: Timespec::default(), it_value };
            timerfd_settime(&timer, TimerfdTimerFlags::empty(), &once)?;
            timer.read_u64().await?;
        }
        exchange(&mut server, &mut dialogue, &mut received).await?;
        if window.begin <= due {
            latencies.saturating_record(due.elapsed().as_nanos() as u64);
        }
    }
    Ok(latencies)
}

async fn exchange(
    server: &mut TcpStream,
    dialogue: &mut impl Dialogue,
    received: &mut BytesMut,
) -> io::Result<()> {
    server.write_all(dialogue.ask()).await?;
    while !dialogue.is_answered(received)? {
        if server.read_buf(received).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    received.clear();
    Ok(())
}

fn histogram() -> Histogram<u64> {
    Histogram::new_with_bounds(100, 60_000_000_000, 3).expect("the bounds are in order")
}

/// Pseudo-random bytes.
pub(crate) fn payload(length: u16) -> Vec<u8> {
    (0..u32::from(length)).map(|index| (index.wrapping_mul(2_654_435_761) >> 24) as u8).collect()
}
