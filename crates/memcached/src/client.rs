//! A logged-in client's requests to the keyspace, with their rights, memory and retries.

mod flush;
mod keys;
mod keyspace;
mod large;
mod stats;

use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::join_all;
use kvorum_frontend::memory::{Account, Cost, MEMORY_TIMEOUT, Permit, Reservation, VALUE_COPIES};
use kvorum_frontend::pipeline_collector::stride::Stride;
use kvorum_frontend::{
    ApiRequest, Failure, Host, KeyDraw, Link, Part, Principal, RequestKind, Retry, Right, Session,
    lock, random,
};
use kvorum_record::KeyspaceId;
use prost::Message;

use crate::combiner::{Admitted, Group};
use crate::command::{Answers, Call, Command, OVERHEAD_BYTES, Outcome, Pipeline, Status};
use crate::stats::Counters;
pub(crate) use flush::Scope;
use keys::RunningKeys;
pub(crate) use keyspace::Port;

/// A larger pipeline gains little from being combined, and would hold up the others.
const MAX_COMBINED_BYTES: usize = 128 << 10;
/// The values that one request returns, unless a single one is larger.
const MAX_REPLY_BYTES: usize = 2 << 20;
/// With placement `tag`, the groups that a `get` reads at once.
const CONCURRENT_GROUPS: usize = 8;

pub(crate) struct Client {
    pub(crate) port: Arc<Port>,
    pub(crate) principal: Arc<dyn Principal>,
    shard: usize,
    account: Account,
    link: Arc<Link>,
    stride: Stride,
    draw: KeyDraw,
    /// All of a connection runs in one task, so the lock is never contended.
    session: Mutex<Box<dyn Session>>,
}

/// The results of the first commands of a pipeline. There is at least one.
pub(crate) struct Results {
    pub(crate) all: Vec<Result<Outcome, Failure>>,
    memory: Vec<Reservation>,
}

impl Client {
    pub(crate) fn new(
        port: Arc<Port>,
        shard: usize,
        principal: Arc<dyn Principal>,
        account: Account,
    ) -> Self {
        let (link, mut session) = Link::open(&*principal, account.clone());
        session.take_over_keys();
        let draw = KeyDraw::new(random());
        let stride = Stride::default();
        Self { port, principal, shard, account, link, stride, draw, session: Mutex::new(session) }
    }

    pub(crate) fn counters(&self) -> &Counters {
        &self.port.counters[self.shard]
    }

    /// Frees the memory that answered requests have left unused.
    pub(crate) fn shrink(&self) {
        self.link.shrink();
    }

    /// Why the connection must end, once its credentials are no longer accepted.
    pub(crate) fn revocation(&self) -> Option<Failure> {
        lock(&self.session).refusal().cloned().map(Failure::from)
    }

    /// Runs the first command, and as many more as it can. They may have waited for `delay` in the
    /// socket.
    pub(crate) async fn run(&self, commands: &[Command], delay: Duration) -> Results {
        let since = self.host().elapsed();
        let keys = RunningKeys::new(self, commands);
        let mut work = pin!(self.run_first(commands));
        let results = poll_fn(|cx| {
            loop {
                let poll = work.as_mut().poll(cx);
                if !self.link.submit(&mut **lock(&self.session)) || poll.is_ready() {
                    return poll;
                }
            }
        })
        .await;
        keys.finish(&results);
        self.count(commands, &results, since, delay);
        results
    }

    fn host(&self) -> &dyn Host {
        &*self.port.host
    }

    async fn run_first(&self, commands: &[Command]) -> Results {
        let count = commands.iter().take_while(|command| !large::must_stage(command)).count();
        let commands = &commands[..count.max(1)];
        let locator = self.port.locator();
        let leg = locator.next_leg(&self.stride, commands);
        let groups = commands
            .chunk_by(|left, right| locator.locate(&left.key) == locator.locate(&right.key));
        // Only plain reads may overtake each other, or run without their result being used.
        let is_harmless = |command: &Command| !command.is_write() && !command.may_win;
        let harmless = groups.clone().take_while(|group| group.iter().all(is_harmless));
        let mut results = match harmless.take(CONCURRENT_GROUPS).count() {
            _ if count == 0 => Box::pin(self.store_large(&commands[0])).await,
            _ if let Some(leg) = leg => {
                let results = self.run_group(&commands[..leg.commands], leg.crosses_journals).await;
                self.stride.on_finished(leg, results.all.len());
                results
            }
            0 | 1 => self.run_group(groups.clone().next().unwrap_or_default(), false).await,
            count => Box::pin(self.read_groups(groups.take(count).collect())).await,
        };
        if results.ends_with_root() {
            Box::pin(self.read_large(&commands[results.all.len() - 1], &mut results)).await;
        }
        results
    }

    async fn read_groups(&self, groups: Vec<&[Command]>) -> Results {
        let parts = join_all(groups.iter().map(|group| self.run_group(group, false))).await;
        let mut results = Results { all: Vec::new(), memory: Vec::new() };
        for (part, group) in parts.into_iter().zip(groups) {
            let is_partial = part.all.len() < group.len() || part.ends_with_root();
            results.all.extend(part.all);
            results.memory.extend(part.memory);
            if is_partial {
                break;
            }
        }
        results
    }

    /// Sends commands in one call, and repeats them while they have certainly not run.
    async fn run_group(&self, mut commands: &[Command], crosses_journals: bool) -> Results {
        let mut retry = Retry::new(self.host(), false);
        let mut last: Option<Answers> = None;
        loop {
            let result =
                self.attempt(commands, crosses_journals, last.as_ref(), retry.timeout()).await;
            let is_first = last.is_none();
            let needs = last.get_or_insert_default();
            match result {
                Ok(answers) if !answers.outcomes.is_empty() => {
                    let bytes = answers.outcomes.iter().map(|outcome| outcome.value.len()).sum();
                    let all = answers.outcomes.into_iter().map(Ok).collect();
                    return Results { all, memory: vec![self.account.hold(bytes)] };
                }
                Ok(answers) if answers.needs_write => needs.needs_write = true,
                Ok(answers) if answers.reply_bytes > 0 => needs.reply_bytes = answers.reply_bytes,
                // The leader could not run them together.
                Ok(_) if is_first || commands.len() > 1 => {
                    commands = &commands[..commands.len().div_ceil(4)];
                }
                Ok(_) => return Results::repeat(Ok(Status::TooLarge.into()), 1),
                // A refused write must not fail the commands around it, or those of other clients.
                Err(Failure::Full(_) | Failure::PermissionDenied(_)) if commands.len() > 1 => {
                    commands = &commands[..1];
                }
                Err(Failure::Full(_)) if is_first => {}
                Err(failure) => {
                    if let Err(failure) = retry.after(failure).await {
                        // If the first command's journal is unavailable, the others may not be.
                        let is_local =
                            crosses_journals && matches!(failure, Failure::Unavailable(_));
                        let count = if is_local { 1 } else { commands.len() };
                        return Results::repeat(Err(failure), count);
                    }
                }
            }
        }
    }

    /// `needs` has what earlier attempts have shown. Only the first may be combined with others.
    async fn attempt(
        &self,
        commands: &[Command],
        crosses_journals: bool,
        needs: Option<&Answers>,
        timeout: Duration,
    ) -> Result<Answers, Failure> {
        let writes =
            commands.iter().any(Command::is_write) || needs.is_some_and(|needs| needs.needs_write);
        let right = if writes { Right::Write } else { Right::Read };
        let Some(keyspace) = self.open(right, timeout).await? else {
            self.principal.admit(self.port.target, right)?;
            let outcomes = vec![Status::NotFound.into(); commands.len()];
            return Ok(Answers { outcomes, ..Answers::default() });
        };
        let bytes: usize = commands.iter().map(Command::bytes).sum();
        let request_bytes = VALUE_COPIES * bytes + OVERHEAD_BYTES * commands.len();
        let needed = needs.map_or(0, |needs| needs.reply_bytes as usize);
        let permit = acquire(&self.account, Cost::Request(request_bytes + needed)).await?;
        let reply_bytes = (permit.bytes - request_bytes + permit.slack).min(MAX_REPLY_BYTES);
        let pipeline = Pipeline { commands: commands.to_vec(), reply_bytes: reply_bytes as u64 };
        // A combined call runs for the node, so this is its only check of the client's rights.
        let part = Part { target: self.port.target, keyspace, right, key: &commands[0].key, bytes };
        let is_combined = needs.is_none()
            && !crosses_journals
            && permit.bytes <= MAX_COMBINED_BYTES
            && lock(&self.session).admit_part(part);
        let answers = if is_combined {
            let answers = self.port.combiners[self.shard].join(Admitted {
                group: self.group(keyspace, &commands[0], writes),
                pipeline,
                expected_bytes: permit.bytes,
                since: self.host().elapsed(),
            });
            answers
                .await
                .unwrap_or_else(|_| Err(Failure::Indeterminate("the node has stopped".into())))?
        } else {
            let call = Call {
                pipelines: vec![pipeline],
                may_write: writes,
                crosses_journals,
                reads_whole: false,
            };
            Box::pin(self.send_alone(call, right, timeout)).await?
        };
        let growth = if answers.outcomes.len() < commands.len() { 2 } else { 1 };
        self.account.expect((growth * answers.reply_bytes as usize).min(MAX_REPLY_BYTES));
        Ok(answers)
    }

    fn group(&self, keyspace: KeyspaceId, command: &Command, writes: bool) -> Group {
        Group { keyspace, location: self.port.locator().locate(&command.key), writes }
    }

    async fn send_alone(
        &self,
        call: Call,
        right: Right,
        timeout: Duration,
    ) -> Result<Answers, Failure> {
        let bytes = call.encoded_len();
        let keyspace = self.port.target.keyspace.to_owned();
        let mut request = ApiRequest::procedure(keyspace, timeout, call.operation(), right);
        request.bytes = Some(bytes);
        request.commands = call.commands().count() as u32;
        let answer = self.link.send(RequestKind::Transact, bytes, usize::MAX, request).await?;
        let (response, _) = answer.expect("the leader has kept the reply within its permit");
        Ok(call.answers(response)?.swap_remove(0))
    }

    fn count(&self, commands: &[Command], results: &Results, since: Duration, delay: Duration) {
        use kvorum_frontend::Outcome as Counted;
        let mut counted = commands.iter().zip(&results.all).map(|(command, result)| {
            let outcome = match result {
                Ok(_) => Counted::Ok,
                Err(Failure::Unavailable(_) | Failure::Full(_)) => Counted::Rejected,
                Err(Failure::Indeterminate(_)) => Counted::Indeterminate,
                Err(Failure::RateLimited { .. }) => Counted::Overloaded,
                Err(_) => Counted::Invalid,
            };
            (command.operation(), outcome)
        });
        let session = lock(&self.session);
        session.count_delay(delay);
        session.count(self.port.target.keyspace, since, &mut counted);
        session.flush_counts();
        for (command, result) in commands.iter().zip(&results.all) {
            if let Ok(outcome) = result {
                self.counters().count(command, outcome.status());
            }
        }
    }
}

impl Results {
    pub(crate) fn repeat(result: Result<Outcome, Failure>, count: usize) -> Self {
        Self { all: vec![result; count], memory: Vec::new() }
    }

    fn ends_with_root(&self) -> bool {
        matches!(self.all.last(), Some(Ok(Outcome { root: Some(_), .. })))
    }
}

/// Waits for memory from the allowance of all ports.
pub(crate) async fn acquire(account: &Account, cost: Cost) -> Result<Permit, Failure> {
    let ticket = account.ticket();
    let permit = match futures_util::FutureExt::now_or_never(ticket.acquire(cost, None)) {
        Some(permit) => Some(permit),
        None => {
            Box::pin(tokio::time::timeout(MEMORY_TIMEOUT, ticket.acquire(cost, None))).await.ok()
        }
    };
    permit.and_then(Result::ok).ok_or_else(|| {
        let why = "other clients' requests and replies use this node's memory; raise its --memory";
        Failure::Unavailable(why.to_owned())
    })
}
