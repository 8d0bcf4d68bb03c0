//! One client connection: reads requests, starts them as the [`Pipeline`] allows, and writes the
//! replies in order. What a command means is left to `dispatch`.
//!
//! One task polls the socket and all running commands, so a command needs no task or channel. Each
//! poll does a bounded amount of work, and writes all of its replies together.

mod input;
mod memory;
mod output;
mod turn;

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use kvorum_frontend::Accepted;
use kvorum_frontend::arrival::{Backlog, CATCH_UP_TICK, StallGuard, Verdict};
use kvorum_frontend::memory::{Grant, STUCK_TIMEOUT};
use kvorum_frontend::socket::Socket;
use kvorum_redis::Error;
use kvorum_redis::pipeline::Pipeline;
use tokio::time::Sleep;

use crate::db::JobResult;
use crate::dispatch::{Dispatcher, Item, Local};
use crate::fault::STOPPING;
use crate::server::{Buffers, Server};
use crate::settings::RedisPort;
use input::Input;
use memory::Usage;
use output::Output;
use turn::Turn;

/// How long a client may leave its last replies unread, once the node is closing the connection.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(30);
/// How long input is still read after the last reply. Closing a socket with unread input resets
/// it, which can destroy replies that are on their way.
const LINGER: Duration = Duration::from_millis(500);
/// How often a connection checks its timeouts, and whether memory has become free.
const TICK: Duration = Duration::from_millis(100);

const ABANDONED: Error = Error::fixed(
    "TRYAGAIN the command was not run, because it was delayed and the client has closed its side \
     of the connection; keep the connection open until the replies have arrived",
);

/// Serves a connection until it ends.
pub(crate) async fn serve(
    Accepted { socket, remote, backlog, .. }: Accepted,
    server: Arc<Server>,
    port: RedisPort,
) {
    let mut stopped = server.host.stopped();
    stopped.mark_unchanged();
    let signal = stopped.clone();
    let mut is_registered = false;
    let mut switch_delay = Some(server.discovery.delay_switch());
    let mut stopped = pin!(tokio::task::unconstrained(async move {
        drop(stopped.wait_for(|stopped| *stopped).await);
    }));
    let mut connection = Connection::new(socket, Dispatcher::new(server, remote, port), backlog);
    poll_fn(|cx| {
        if !is_registered {
            connection.dispatcher.await_messages(cx.waker());
        }
        // Once the signal can wake this task, a look at its version is cheaper than a poll.
        let may_have_stopped =
            !std::mem::replace(&mut is_registered, true) || signal.has_changed().unwrap_or(true);
        if may_have_stopped
            && connection.rejection.is_none()
            && stopped.as_mut().poll(cx).is_ready()
        {
            connection.read(cx, &connection.usage());
            connection.reject_rest(STOPPING);
        }
        let ended = connection.poll(cx);
        switch_delay.take_if(|_| connection.has_sent_last_reply());
        ended
    })
    .await;
}

struct Connection {
    socket: Socket,
    input: Input,
    output: Output,
    dispatcher: Dispatcher,
    pipeline: Pipeline<Item>,
    /// A command that waits until all earlier ones are answered. Nothing behind it is parsed,
    /// because it may change what later commands mean.
    local: Option<Local>,
    /// The reply to every command that has not started, once the connection is ending.
    rejection: Option<Error>,
    /// Whether the client has given up. Only the commands that ask for no reply still start.
    is_abandoned: bool,
    /// Whether it gives no more replies.
    has_hung_up: bool,
    finished: Vec<(u64, JobResult)>,
    grant: Grant,
    /// When the output last shrank or was empty, and whether that is a [`TICK`] ago.
    written_at: Instant,
    is_unread: bool,
    guard: StallGuard,
    /// When a byte or a command last moved.
    active_at: Instant,
    /// Since when the oldest command has been waiting for its reply.
    waiting_since: Option<Instant>,
    timer: Option<Pin<Box<Sleep>>>,
}

impl Connection {
    fn new(socket: Socket, dispatcher: Dispatcher, backlog: Backlog) -> Self {
        Self {
            socket,
            input: Input::default(),
            output: Output::default(),
            grant: dispatcher.account.grant(),
            dispatcher,
            pipeline: Pipeline::default(),
            local: None,
            rejection: None,
            is_abandoned: false,
            has_hung_up: false,
            finished: Vec::new(),
            written_at: Instant::now(),
            is_unread: false,
            guard: StallGuard::new(backlog),
            active_at: Instant::now(),
            waiting_since: None,
            timer: None,
        }
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let now = Instant::now();
        let mut turn = Turn::default();
        self.grant = self.dispatcher.account.grant();
        if self.output.len() == 0 {
            self.written_at = now;
        }
        self.is_unread = self.output.len() > 0 && now - self.written_at >= TICK;
        let has_read = self.read(cx, &self.usage());
        let unparsed = self.input.ahead_bytes();
        if let Some(error) = self.dispatcher.revocation() {
            self.reject_rest(error);
        }
        match self.judge(now) {
            Verdict::Proceed => self.advance(cx, &mut turn),
            Verdict::Wait => self.wake_in(cx, CATCH_UP_TICK),
            Verdict::Abandon { was_paused } => {
                self.abandon();
                // Polling the jobs would repeat requests that have failed.
                if was_paused && self.pipeline.running() > 0 && self.dispatcher.wants_reply() {
                    self.dispatcher.abandon_running();
                    self.pipeline = Pipeline::default();
                    self.has_hung_up = true;
                }
                self.advance(cx, &mut turn);
            }
        }
        if self.input.is_exhausted() && !self.has_commands() {
            self.dispatcher.unsubscribe_all();
        }
        self.attach_messages();
        let has_written = self.output.write(&mut self.socket, cx);
        self.dispatcher.counters().count_output(self.output.take_sent_bytes());
        if has_written {
            self.written_at = now;
        }
        // Parsing a part of a request makes room to read, although it is not a step.
        let has_parsed = self.input.ahead_bytes() < unparsed;
        if has_read || has_parsed || has_written || turn.steps > 0 {
            self.active_at = now;
            if turn.is_limited || self.input.is_paused() {
                cx.waker().wake_by_ref();
            }
        }
        let since = self.waiting_since.filter(|_| !turn.has_replied).unwrap_or(now);
        self.waiting_since = if self.has_commands() { Some(since) } else { None };
        if !self.has_commands() {
            self.shrink();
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
        self.dispatcher.counters().count_input(bytes);
        self.guard.record_read(bytes, &self.socket, self.input.is_at_end());
        self.input.ahead_bytes() > before
    }

    fn judge(&mut self, now: Instant) -> Verdict {
        if !self.has_commands() && self.input.ahead_bytes() == 0 {
            return Verdict::Proceed;
        }
        let waited = self.waiting_since.map_or(Duration::ZERO, |since| now - since);
        let can_read = !self.input.is_closed() && self.usage().readable_bytes(true) > 0;
        let verdict = self.guard.judge(&self.socket, now, waited, can_read);
        self.dispatcher.input_delay = self.guard.delay();
        verdict
    }

    /// Lets the running commands finish, answers the others that have arrived with `error`, and
    /// then closes the connection.
    fn reject_rest(&mut self, error: Error) {
        self.dispatcher.end(self.rejection.get_or_insert(error));
        self.input.close();
    }

    /// Notes that the client has given up. The input is still read to its end, because any later
    /// command may ask for no reply.
    fn abandon(&mut self) {
        self.is_abandoned = true;
        if self.dispatcher.wants_reply() || self.dispatcher.is_blocking() {
            self.dispatcher.end(&ABANDONED);
        }
    }

    /// The error that the next command gets instead of being started.
    ///
    /// The commands in the pipeline all want a reply, or none does: `CLIENT REPLY` waits for the
    /// earlier ones, and nothing joins a command whose reply is skipped.
    fn refusal(&self) -> Option<Error> {
        match &self.rejection {
            Some(error) => Some(error.clone()),
            None if self.is_abandoned && self.dispatcher.wants_reply() => Some(ABANDONED),
            None => None,
        }
    }

    /// Accounts for the connection's memory, and ends a connection that only sits on it.
    fn watch_memory(&mut self, cx: &mut Context<'_>, now: Instant) -> Poll<()> {
        let usage = self.usage();
        let account = &self.dispatcher.account;
        account.settle(usage.total(), usage.needs_overdraft(), cx.waker());
        let is_queued = account.awaits_overdraft();
        self.dispatcher.client.set_buffers(Buffers {
            input_bytes: usage.ahead + usage.request,
            command_bytes: usage.commands,
            transaction_bytes: usage.transaction,
            queued_commands: self.dispatcher.queued_commands(),
            reply_bytes: usage.replies + usage.output,
            output_chunks: self.output.chunks(),
            waiting_since: self.waiting_since,
            awaits_memory: is_queued,
        });

        let has_quit = self.input.is_closed() && !self.input.is_at_end();
        let is_closing = has_quit || self.is_abandoned || self.rejection.is_some();
        if !is_closing && !is_queued && !usage.is_large() {
            return Poll::Pending;
        }
        if is_queued || self.pipeline.running() > 0 && usage.output == 0 {
            self.active_at = now;
        }
        let idle = now - self.active_at;
        let is_in_the_way = idle >= if is_closing { 2 * LINGER } else { STUCK_TIMEOUT }
            && (usage.grant.has_overdraft || usage.total() >= usage.grant.room)
            && account.is_contended();
        if is_closing && (idle >= CLOSE_TIMEOUT || is_in_the_way) {
            return Poll::Ready(());
        }
        let is_full = idle >= STUCK_TIMEOUT && usage.total() >= usage.grant.limit;
        if !is_closing && (is_full || is_in_the_way) {
            self.dispatcher
                .remote
                .log_disconnect("its requests and unread replies hold too much memory");
            self.dispatcher.counters().count_closed_for_memory();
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
        self.dispatcher.account.settle(0, false, cx.waker());
        if now - self.active_at >= LINGER {
            let _ = self.output.poll_shutdown(&mut self.socket, cx);
            return Poll::Ready(());
        }
        self.wake_in(cx, TICK);
        ready!(self.output.poll_shutdown(&mut self.socket, cx));
        if self.input.is_at_end() { Poll::Ready(()) } else { Poll::Pending }
    }

    /// Frees what only commands need. Most of a node's connections are idle at any time.
    fn shrink(&mut self) {
        self.pipeline.shrink();
        self.finished.shrink_to_fit();
        self.dispatcher.shrink();
    }

    fn has_sent_last_reply(&self) -> bool {
        self.rejection.is_some() && !self.has_commands() && self.output.is_flushed()
    }

    fn attach_messages(&mut self) {
        if self.output.messages.is_none() {
            self.output.messages = self.dispatcher.messages().cloned();
        }
    }

    fn has_commands(&self) -> bool {
        !self.pipeline.is_empty() || self.local.is_some()
    }

    fn usage(&self) -> Usage {
        Usage {
            ahead: self.input.ahead_bytes(),
            request: self.input.request_bytes(),
            commands: self.pipeline.command_bytes() + self.local.as_ref().map_or(0, Local::bytes),
            transaction: self.dispatcher.transaction_bytes(),
            replies: self.pipeline.reply_bytes(),
            output: self.output.len(),
            is_unread: self.is_unread,
            grant: self.grant,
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
