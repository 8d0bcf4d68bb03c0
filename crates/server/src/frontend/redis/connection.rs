//! One client connection: reads requests, starts them as the [`Pipeline`] allows, and writes the
//! replies in order. What a command means is left to `dispatch`.
//!
//! One task polls the socket and all running commands, so a command needs no task or channel. Each
//! poll does a bounded amount of work, and writes all of its replies together.

mod input;
mod memory;
mod output;
mod stall;

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use kvorum_redis::pipeline::Pipeline;
use kvorum_redis::{Error, Reply};
use tokio::time::Sleep;

use super::dispatch::{Dispatcher, Local, Step, weight};
use super::server::Server;
use super::store::{Args, Outcome};
use crate::net::arrival::Backlog;
use crate::net::remote::Remote;
use crate::net::socket::Socket;
use input::Input;
use memory::{Account, Usage};
use output::Output;
use stall::{StallGuard, Verdict};

/// The number of requests and replies that one poll handles before other tasks get their turn.
const STEPS_PER_POLL: usize = 256;
/// How long a connection may hold memory that is short, without making progress.
const STUCK_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a client may leave its last replies unread, once the node is closing the connection.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(30);
/// How long input is still read after the last reply. Closing a socket with unread input resets
/// it, which can destroy replies that are on their way.
const LINGER: Duration = Duration::from_millis(500);
/// How often a connection checks its timeouts, and whether memory has become free.
const TICK: Duration = Duration::from_millis(100);
/// How often a connection checks whether the input from a stall has all arrived.
const CATCH_UP_TICK: Duration = Duration::from_millis(2);

const STOPPING: Error =
    Error::fixed("TRYAGAIN this node is stopping, and did not run the command; try another node");
const ABANDONED: Error = Error::fixed(
    "TRYAGAIN the command was not run, because it was delayed and the client has closed its side \
     of the connection; keep the connection open until the replies have arrived",
);

/// Serves a connection until it ends.
pub(super) async fn serve(socket: Socket, remote: Remote, backlog: Backlog, server: Arc<Server>) {
    let mut stopped = server.node.stopped.clone();
    let mut stopped = pin!(async move { drop(stopped.wait_for(|stopped| *stopped).await) });
    let mut connection = Connection::new(socket, Dispatcher::new(server, remote), backlog);
    poll_fn(|cx| {
        if connection.rejection.is_none() && stopped.as_mut().poll(cx).is_ready() {
            connection.read(cx, &connection.usage());
            connection.reject_rest(STOPPING);
        }
        connection.poll(cx)
    })
    .await;
}

struct Connection {
    socket: Socket,
    input: Input,
    output: Output,
    dispatcher: Dispatcher,
    pipeline: Pipeline<Args>,
    /// A command that waits until all earlier ones are answered. Nothing behind it is parsed,
    /// because it may change what later commands mean.
    local: Option<Local>,
    /// The reply to every command that has not started, once the connection is ending.
    rejection: Option<Error>,
    finished: Vec<(u64, Outcome)>,
    account: Account,
    guard: StallGuard,
    /// When a byte or a command last moved.
    active_at: Instant,
    /// Since when the oldest command has been waiting for its reply.
    waiting_since: Option<Instant>,
    timer: Option<Pin<Box<Sleep>>>,
}

/// What one poll has done.
#[derive(Default)]
struct Turn {
    steps: usize,
    has_replied: bool,
    /// A limit has held something back, for which no wake-up is arranged.
    is_limited: bool,
}

impl Turn {
    /// Whether one more step may be taken, if the limits on memory allow it.
    fn allows(&mut self, has_memory: bool) -> bool {
        let is_allowed = has_memory && self.steps < STEPS_PER_POLL;
        self.is_limited |= !is_allowed;
        is_allowed
    }
}

impl Connection {
    fn new(socket: Socket, dispatcher: Dispatcher, backlog: Backlog) -> Self {
        Self {
            socket,
            input: Input::default(),
            output: Output::default(),
            dispatcher,
            pipeline: Pipeline::default(),
            local: None,
            rejection: None,
            finished: Vec::new(),
            account: Account::default(),
            guard: StallGuard::new(backlog),
            active_at: Instant::now(),
            waiting_since: None,
            timer: None,
        }
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let now = Instant::now();
        let mut turn = Turn::default();
        let has_read = self.read(cx, &self.usage());
        if let Some(error) = self.dispatcher.revocation() {
            self.reject_rest(error);
        }
        match self.judge(now) {
            Verdict::Proceed => self.advance(cx, &mut turn),
            Verdict::Wait => self.wake_in(cx, CATCH_UP_TICK),
            // Polling the store would repeat requests that have failed.
            Verdict::Abandon { was_paused: true } if self.pipeline.running() > 0 => {
                return Poll::Ready(());
            }
            Verdict::Abandon { .. } => {
                self.reject_rest(ABANDONED);
                self.advance(cx, &mut turn);
            }
        }
        let has_written = self.output.write(&mut self.socket, cx);
        if has_read || has_written || turn.steps > 0 {
            self.active_at = now;
            if turn.is_limited || self.input.is_paused() {
                cx.waker().wake_by_ref();
            }
        }
        let since = self.waiting_since.filter(|_| !turn.has_replied).unwrap_or(now);
        self.waiting_since = self.has_commands().then_some(since);
        if !self.has_commands() {
            self.pipeline.shrink();
            if self.input.is_exhausted() && self.output.is_flushed() {
                return self.poll_close(cx, now);
            }
        }
        self.watch_memory(cx, now)
    }

    /// Returns whether any input has arrived.
    fn read(&mut self, cx: &mut Context<'_>, usage: &Usage) -> bool {
        let wanted = usage.readable_bytes(self.guard.is_waiting());
        let before = self.input.ahead_bytes();
        let bytes = self.input.read(&mut self.socket, cx, wanted);
        self.guard.record_read(bytes, &self.socket, self.input.is_at_end());
        self.input.ahead_bytes() > before
    }

    fn judge(&mut self, now: Instant) -> Verdict {
        if !self.has_commands() && self.input.ahead_bytes() == 0 {
            return Verdict::Proceed;
        }
        let waited = self.waiting_since.map_or(Duration::ZERO, |since| now - since);
        let can_read = !self.input.is_closed() && self.usage().readable_bytes(true) > 0;
        self.guard.judge(&self.socket, now, waited, can_read)
    }

    /// Moves commands and replies along until all of them wait for something.
    fn advance(&mut self, cx: &mut Context<'_>, turn: &mut Turn) {
        let mut must_poll = true;
        loop {
            self.admit(turn);
            let before = turn.steps;
            must_poll |= self.start(turn) | self.dispatcher.take_new_login();
            if std::mem::take(&mut must_poll) {
                self.collect(cx, turn);
            }
            self.reply(turn);
            if turn.steps == before {
                return;
            }
        }
    }

    /// Parses requests into the pipeline, and runs the local ones whose turn has come.
    fn admit(&mut self, turn: &mut Turn) {
        loop {
            if self.local.is_some() {
                if !self.pipeline.is_empty() || !turn.allows(self.usage().may_reply()) {
                    return;
                }
                self.run_local(turn);
            }
            if self.input.is_starved() || self.dispatcher.is_executing() {
                return;
            }
            let usage = self.usage();
            if !turn.allows(usage.may_parse(self.pipeline.len())) {
                return;
            }
            let step = match self.input.next(self.dispatcher.limits()) {
                Ok(None) => return,
                Ok(Some(request)) => match &self.rejection {
                    Some(error) => Step::Local(Local::Reply(error.clone().into())),
                    None => self.dispatcher.classify(request, usage.has_room()),
                },
                Err(error) => {
                    self.input.discard();
                    Step::Local(Local::Reply(Error::from(error).into()))
                }
            };
            turn.steps += 1;
            self.queue(step);
        }
    }

    fn queue(&mut self, step: Step) {
        match step {
            Step::Data(access, args) => {
                let bytes = weight(&args);
                self.pipeline.push(access, args, bytes);
            }
            Step::Local(local) => self.local = Some(local),
        }
    }

    fn run_local(&mut self, turn: &mut Turn) {
        let Some(local) = self.local.take() else { return };
        turn.steps += 1;
        match (local, &self.rejection) {
            (Local::Reply(reply), _) => self.send(&reply, turn),
            (Local::Replies(replies), _) => replies.iter().for_each(|it| self.send(it, turn)),
            (Local::Command(..), Some(error)) => self.send(&error.clone().into(), turn),
            (Local::Command(command, args), None) => {
                let step = self.dispatcher.run(command, args);
                self.queue(step);
                self.run_local(turn);
            }
        }
    }

    /// Starts the batches that may run, and returns whether there was one.
    fn start(&mut self, turn: &mut Turn) -> bool {
        let mut has_started = false;
        while !self.pipeline.is_empty() {
            if !self.usage().may_start(self.pipeline.running()) {
                turn.is_limited = true;
                break;
            }
            let Some(batch) = self.pipeline.start() else { break };
            turn.steps += 1;
            if let Some(error) = &self.rejection {
                self.dispatcher.cancel_exec();
                self.pipeline.finish(batch.id, vec![error.clone().into(); batch.commands.len()]);
            } else {
                self.dispatcher.start(batch);
                has_started = true;
            }
        }
        has_started
    }

    fn collect(&mut self, cx: &mut Context<'_>, turn: &mut Turn) {
        self.dispatcher.poll(cx, &mut self.finished);
        for (id, outcome) in self.finished.drain(..) {
            turn.steps += 1;
            self.pipeline.finish(id, self.dispatcher.replies(outcome));
        }
    }

    fn reply(&mut self, turn: &mut Turn) {
        while self.pipeline.reply_bytes() > 0 && turn.allows(self.usage().may_reply()) {
            let Some(reply) = self.pipeline.pop_reply() else { return };
            turn.steps += 1;
            self.send(&reply, turn);
        }
    }

    fn send(&mut self, reply: &Reply, turn: &mut Turn) {
        turn.has_replied = true;
        self.output.push(reply, self.dispatcher.protocol());
        if self.dispatcher.is_closing() {
            self.input.discard();
        }
    }

    /// Lets the running commands finish, answers the others that have arrived with `error`, and
    /// then closes the connection.
    fn reject_rest(&mut self, error: Error) {
        self.rejection.get_or_insert(error);
        self.input.close();
    }

    /// Accounts for the connection's memory, and ends a connection that only sits on it.
    fn watch_memory(&mut self, cx: &mut Context<'_>, now: Instant) -> Poll<()> {
        let usage = self.usage();
        self.account.set(usage.total());
        let is_closing = self.input.is_closed() && !self.input.is_at_end();
        let is_closing = is_closing || self.rejection.is_some();
        if !is_closing && !usage.is_large() {
            return Poll::Pending;
        }
        let idle = if self.pipeline.running() > 0 { Duration::ZERO } else { now - self.active_at };
        if is_closing && idle >= CLOSE_TIMEOUT {
            return Poll::Ready(());
        }
        if !is_closing && idle >= STUCK_TIMEOUT && !usage.has_room() {
            let error = usage.error();
            self.input.discard();
            self.local = Some(Local::Reply(error.clone().into()));
            self.reject_rest(error);
            self.active_at = now;
            cx.waker().wake_by_ref();
        }
        self.wake_in(cx, TICK);
        Poll::Pending
    }

    fn poll_close(&mut self, cx: &mut Context<'_>, now: Instant) -> Poll<()> {
        self.account.set(0);
        if now - self.active_at >= LINGER {
            let _ = self.output.poll_shutdown(&mut self.socket, cx);
            return Poll::Ready(());
        }
        self.wake_in(cx, TICK);
        ready!(self.output.poll_shutdown(&mut self.socket, cx));
        if self.input.is_at_end() { Poll::Ready(()) } else { Poll::Pending }
    }

    fn has_commands(&self) -> bool {
        !self.pipeline.is_empty() || self.local.is_some()
    }

    fn usage(&self) -> Usage {
        Usage {
            ahead: self.input.ahead_bytes(),
            request: self.input.request_bytes(),
            commands: self.pipeline.command_bytes(),
            transaction: self.dispatcher.transaction_bytes(),
            replies: self.pipeline.reply_bytes(),
            output: self.output.len(),
            others: self.account.others(),
        }
    }

    /// Has the task polled again after `delay` at the latest.
    fn wake_in(&mut self, cx: &mut Context<'_>, delay: Duration) {
        let at = tokio::time::Instant::now() + delay;
        let timer = self.timer.get_or_insert_with(|| Box::pin(tokio::time::sleep_until(at)));
        if timer.is_elapsed() || timer.deadline() > at {
            timer.as_mut().reset(at);
        }
        if timer.as_mut().poll(cx).is_ready() {
            cx.waker().wake_by_ref();
        }
    }
}
