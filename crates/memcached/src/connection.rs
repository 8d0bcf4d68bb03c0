//! One client connection: it takes the requests that have arrived, runs them in order, and replies.

use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Poll;
use std::time::{Duration, Instant};

use kvorum_frontend::memory::{Account, Reservation};
use kvorum_frontend::remote::Remote;
use kvorum_frontend::{Accepted, Bearer, Failure, random};

use crate::arrival::OwnWrites;
use crate::binary::{Code, Echo, Response};
use crate::client::{Client, Port, Results, Scope};
use crate::command::{Command, Outcome, Status, Verb};
use crate::flush::fingerprint;
use crate::parser::{Credentials, Parser, Request};
use crate::reply::{Form, Style, line};
use crate::stats::VERSION;
use crate::stream::Stream;

/// The most commands in one call.
const MAX_COMMANDS: usize = 256;
/// The limit on a line and on a value, until the client has logged in.
const MAX_UNAUTHENTICATED_BYTES: usize = 4 << 10;
/// After a shorter call, it does not matter whether other requests have waited.
const NOTABLE_DELAY: Duration = Duration::from_millis(100);
/// Every token starts with this.
const TOKEN_PREFIX: &str = "kvt_";

struct Connection {
    port: Arc<Port>,
    shard: usize,
    remote: Remote,
    account: Account,
    stream: Stream,
    parser: Parser,
    login: Login,
    /// Whether the rest of a `get` is left out, because an error has ended its reply.
    is_skipping: bool,
    /// How long the last call has taken, if more requests were waiting behind it.
    waited: Duration,
    own_writes: OwnWrites,
    /// For `own_writes`, during a long pipeline.
    own_writes_memory: Option<Reservation>,
}

enum Login {
    NotYet,
    /// The client has sent a wrong token, so it does not count as anonymous.
    Failed,
    Done(Client),
}

/// The first commands of a pipeline that may run together.
struct Call {
    count: usize,
    /// Whether one of them asks for no reply, so that the call has to finish in any case.
    has_quiet: bool,
}

impl Call {
    /// Keeps quiet commands apart from writes that expect a reply. The former must run although the
    /// client has closed the connection, and the latter must not once it has given up.
    fn of(commands: &[Command], styles: &[Style]) -> Self {
        let mut call = Self { count: 0, has_quiet: false };
        let mut has_awaited_write = false;
        for (command, style) in commands.iter().zip(styles) {
            has_awaited_write |= !style.is_quiet && command.is_write();
            if has_awaited_write && (call.has_quiet || style.is_quiet) {
                break;
            }
            call.has_quiet |= style.is_quiet;
            call.count += 1;
        }
        call
    }
}

/// The future lasts as long as the connection, so it holds only what an idle connection needs. The
/// state of running requests is allocated when they arrive.
pub(crate) fn serve(port: Arc<Port>, accepted: Accepted) -> impl Future<Output = ()> {
    let Accepted { socket, remote, backlog, shard, .. } = accepted;
    // The ids of Redis connections, which use the same allowance, lack this bit.
    let account = Account::open(&port.host.facts().allowance, random() | 1 << 63);
    port.counters[shard].accepted.fetch_add(1, Ordering::Relaxed);
    port.counters[shard].open.fetch_add(1, Ordering::Relaxed);
    let mut connection = Box::new(Connection {
        stream: Stream::new(Arc::clone(&port), shard, socket, backlog, account.clone()),
        port,
        shard,
        remote,
        account: account.clone(),
        parser: Parser::default(),
        login: Login::NotYet,
        is_skipping: false,
        waited: Duration::ZERO,
        own_writes: OwnWrites::default(),
        own_writes_memory: None,
    });
    let mut work = Box::pin(async move {
        if let Err(error) = connection.run().await
            && let Some(reason) = disconnect_reason(error.kind())
        {
            connection.remote.log_disconnect(reason);
        }
        Box::pin(connection.stream.close()).await;
    });
    poll_fn(move |cx| {
        account.grant();
        account.prepare(0, 1, None);
        let poll = work.as_mut().poll(cx);
        account.settle(0, false, cx.waker());
        poll
    })
}

/// `None` if the client has ended the connection, or its session has logged the reason.
fn disconnect_reason(cause: io::ErrorKind) -> Option<&'static str> {
    match cause {
        io::ErrorKind::InvalidData => Some("it has violated the protocol"),
        io::ErrorKind::OutOfMemory => Some("there is no memory for its request"),
        io::ErrorKind::TimedOut => Some("it neither sends nor reads, and others need its memory"),
        _ => None,
    }
}

impl Connection {
    async fn run(&mut self) -> io::Result<()> {
        loop {
            self.stream.read_first().await?;
            Box::pin(self.run_until_idle()).await?;
            if let Login::Done(client) = &self.login {
                client.shrink();
            }
        }
    }

    /// Answers requests until no part of one is left.
    async fn run_until_idle(&mut self) -> io::Result<()> {
        let mut has_answered = false;
        loop {
            let mut commands = Vec::new();
            let mut styles = Vec::new();
            let other = self.take_requests(&mut commands, &mut styles);
            if commands.is_empty() && other.is_none() {
                let awaited_bytes = self.parser.awaited_bytes();
                let is_idle = awaited_bytes.is_none() && self.stream.input.is_empty();
                if std::mem::take(&mut has_answered) || is_idle {
                    self.stream.release();
                    // Look before the replies leave. Afterwards, the client's next request could
                    // seem to have been waiting.
                    if !self.stream.check_unread() {
                        self.own_writes.on_caught_up();
                        self.own_writes_memory = None;
                    }
                    self.stream.flush().await?;
                }
                if is_idle {
                    return Ok(());
                }
                self.stream.read_more(awaited_bytes).await?;
                continue;
            }
            has_answered = true;
            self.run_commands(&commands, &styles).await?;
            if let Some(request) = other {
                Box::pin(self.answer(request)).await?;
            }
        }
    }

    /// Takes consecutive commands on items, and returns the other request that follows them.
    fn take_requests(
        &mut self,
        commands: &mut Vec<Command>,
        styles: &mut Vec<Style>,
    ) -> Option<Request> {
        let is_logged_in = matches!(self.login, Login::Done(_));
        let mut max_bytes = self.port.host.facts().allowance.current_limits().value;
        if !is_logged_in && !self.port.host.accepts_without_token(&self.remote) {
            max_bytes = MAX_UNAUTHENTICATED_BYTES;
        }
        // The first command may be a login, which changes the limit for the next.
        while commands.len() < if is_logged_in { MAX_COMMANDS } else { 1 } {
            match self.parser.next(&mut self.stream.input, max_bytes)? {
                Request::Item(command, style) => {
                    commands.push(*command);
                    styles.push(style);
                }
                other => return Some(other),
            }
        }
        None
    }

    async fn run_commands(
        &mut self,
        mut commands: &[Command],
        mut styles: &[Style],
    ) -> io::Result<()> {
        if let [command] = commands
            && !matches!(self.login, Login::Done(_))
            && styles[0].echo().is_none()
            && let Some(reply) = self.log_in_with(command)
        {
            if !styles[0].hides_errors() {
                line(&mut self.stream.output, reply);
            }
            return Ok(());
        }
        while let Some(style) = styles.first() {
            let mut count = 1;
            if self.is_skipping {
                self.is_skipping = style.has_more();
            } else if let Some(results) = self.run_unless_abandoned(commands, styles).await {
                count = results.all.len();
                if self.waited >= NOTABLE_DELAY
                    && count == commands.len()
                    && !self.stream.has_input()
                {
                    self.waited = Duration::ZERO;
                }
                self.reply(commands, styles, &results).await?;
            }
            commands = &commands[count..];
            styles = &styles[count..];
        }
        Ok(())
    }

    /// Runs the first command, and as many more as it can. Returns `None` if the first expects a
    /// reply, and its client has given up.
    async fn run_unless_abandoned(
        &mut self,
        commands: &[Command],
        styles: &[Style],
    ) -> Option<Results> {
        let is_abandoned = self.stream.check_abandoned(self.waited).await;
        if is_abandoned && !styles[0].is_quiet {
            return None;
        }
        let Call { count, has_quiet } = Call::of(commands, styles);
        let commands = &commands[..count];
        if let Err(failure) = self.client() {
            return Some(Results::repeat(Err(failure), 1));
        }
        let since = Instant::now();
        let Login::Done(client) = &self.login else { unreachable!("the client has logged in") };
        let stream = &mut self.stream;
        let results = async {
            let mut running = pin!(client.run(commands, stream.delay()));
            poll_fn(|cx| {
                // Polling the commands could send or repeat them, although their client may have
                // written newer values elsewhere by now.
                if !has_quiet
                    && since.elapsed() >= NOTABLE_DELAY
                    && stream.is_abandoned_after_pause()
                {
                    return Poll::Ready(None);
                }
                running.as_mut().poll(cx).map(Some)
            })
            .await
        };
        let results = results.await;
        self.waited = since.elapsed();
        if results.is_none() {
            self.stream.abandon().await;
        }
        results
    }

    async fn reply(
        &mut self,
        commands: &[Command],
        styles: &[Style],
        results: &Results,
    ) -> io::Result<()> {
        for ((command, style), result) in commands.iter().zip(styles).zip(&results.all) {
            if let Ok(outcome) = result {
                self.note_write(command, outcome);
            }
            match result {
                _ if self.is_skipping => self.is_skipping = style.has_more(),
                Ok(outcome) => {
                    let value = style.begin(command, outcome, &mut self.stream.output);
                    if let Some(value) = value {
                        self.stream.push(value).await?;
                    }
                    style.end(value.is_some(), &mut self.stream.output);
                }
                Err(failure) => {
                    style.fail(failure, &mut self.stream.output);
                    self.is_skipping = style.has_more();
                }
            }
        }
        match &self.login {
            Login::Done(client) if client.revocation().is_some() => {
                Err(io::ErrorKind::PermissionDenied.into())
            }
            _ => Ok(()),
        }
    }

    /// Remembers a write that has left a new value, for a flush that may follow it.
    fn note_write(&mut self, command: &Command, outcome: &Outcome) {
        let has_new_value = match command.verb() {
            Verb::Get => outcome.is_created,
            Verb::Delete => command.keeps_item || command.invalidates,
            _ => true,
        };
        if !has_new_value || outcome.status() != Status::Done {
            return;
        }
        let old_bytes = self.own_writes.bytes();
        self.own_writes.push(fingerprint(&command.key, outcome.cas), Instant::now);
        if self.own_writes.bytes() > old_bytes {
            self.own_writes_memory = Some(self.account.hold(self.own_writes.bytes()));
        }
    }

    async fn answer(&mut self, request: Request) -> io::Result<()> {
        let mut out = Vec::new();
        match request {
            Request::Item(..) | Request::Nothing => {}
            Request::Close(last) => {
                self.stream.push(&last).await?;
                return Err(io::ErrorKind::InvalidData.into());
            }
            Request::Quit(last) => {
                self.stream.push(&last).await?;
                return Err(io::ErrorKind::ConnectionAborted.into());
            }
            Request::Reply(text) => line(&mut out, text),
            Request::Encoded(response) => out = response,
            Request::Version => line(&mut out, &format!("VERSION {VERSION}")),
            Request::LogIn(credentials, echo) => self.log_in_by_sasl(credentials, echo, &mut out),
            Request::Stats(topic, style) => {
                match async { self.client()?.stats(topic.as_deref()).await }.await {
                    Ok(statistics) => style.statistics(&statistics, &mut out),
                    Err(failure) => style.fail(&failure, &mut out),
                }
            }
            Request::FlushAll { delay, style } => {
                if !style.is_quiet && self.stream.check_abandoned(self.waited).await {
                    return Ok(());
                }
                let scope = Scope {
                    arrived: self.own_writes.start_of_flush(self.stream.arrived),
                    own_writes: self.own_writes.sorted(),
                };
                match async { self.client()?.flush(delay, scope).await }.await {
                    Ok(()) => style.succeed(&mut out),
                    Err(failure) => style.fail(&failure, &mut out),
                }
            }
        }
        self.stream.push(&out).await
    }

    /// The client, who is `anonymous` or has a certificate unless it has sent a token.
    fn client(&mut self) -> Result<&Client, Failure> {
        if matches!(self.login, Login::NotYet) {
            self.log_in(Bearer::Absent, None)?;
        }
        match &self.login {
            Login::Done(client) => Ok(client),
            _ => Err(Failure::Unauthenticated("the user or the token is wrong".into())),
        }
    }

    /// Returns the reply if the command is a login: a `set` whose value is a user and a token. Even
    /// a wrong token is a secret, and is not stored.
    fn log_in_with(&mut self, command: &Command) -> Option<&'static str> {
        let (user, token) = str::from_utf8(&command.value).ok()?.split_once(' ')?;
        if command.verb() != Verb::Set || !token.starts_with(TOKEN_PREFIX) {
            return None;
        }
        let result = self.log_in_as(user, token);
        // A cluster without users ignores a text that only begins like a token. That is the
        // client's data, which must not be answered with `STORED` and then dropped.
        if let Login::Done(client) = &self.login
            && client.principal.is_anonymous()
        {
            return None;
        }
        Some(match result {
            Ok(()) => "STORED",
            Err(Failure::Unavailable(_)) => "SERVER_ERROR the node is not ready",
            Err(_) => "CLIENT_ERROR authentication failure",
        })
    }

    fn log_in_by_sasl(&mut self, credentials: Option<Credentials>, echo: Echo, out: &mut Vec<u8>) {
        let Some(Credentials { user, token }) = credentials else {
            self.login = Login::Failed;
            return Response::error(Code::AuthenticationError).write(echo, out);
        };
        match self.log_in_as(&user, &token) {
            Ok(()) => Response { value: b"Authenticated", ..Response::default() }.write(echo, out),
            Err(failure) => {
                let form = Form::Binary { echo, has_key: false };
                Style { form, is_quiet: false }.fail(&failure, out);
            }
        }
    }

    /// A connection whose login fails loses the rights that it had.
    fn log_in_as(&mut self, user: &str, token: &str) -> Result<(), Failure> {
        self.login = Login::Failed;
        // As on the Redis port, the name `default` stands for the token's user.
        let name = (user != "default").then_some(user.as_bytes());
        let result = self.log_in(Bearer::Text(token), name);
        let counters = &self.port.counters[self.shard];
        counters.logins.fetch_add(1, Ordering::Relaxed);
        if result.is_err() {
            counters.failed_logins.fetch_add(1, Ordering::Relaxed);
        }
        result
    }

    fn log_in(&mut self, token: Bearer<'_>, user: Option<&[u8]>) -> Result<(), Failure> {
        let principal = self.port.host.authenticate(&self.remote, token, user)?;
        let client =
            Client::new(Arc::clone(&self.port), self.shard, principal, self.account.clone());
        self.login = Login::Done(client);
        Ok(())
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.port.counters[self.shard].open.fetch_sub(1, Ordering::Relaxed);
    }
}
