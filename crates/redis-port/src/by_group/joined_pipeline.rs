//! One connection's side of a [combined procedure](crate::shared::caller): admits its pipeline, and
//! waits for the replies. Commands that the procedure cannot run are sent again in a separate
//! request.

use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use kvorum_frontend::memory::{Cost, Permit, VALUE_COPIES};
use kvorum_frontend::{DEFAULT_TIMEOUT, Outcome, Part, Right, lock};
use kvorum_node::FailureKind;
use kvorum_redis::{Attribute, Reply};
use kvorum_redis_leader::tier::weight;
use kvorum_redis_leader::{Database, Resolved, check_key};
use kvorum_ring::Placement;
use tokio::sync::oneshot;

use super::wake_ups;
use crate::db::{JobResult, target_of};
use crate::fault::Fault;
use crate::shared::caller::{Admitted, Group, Returned};
use crate::shared::client::ClientState;

/// A larger pipeline gains little, and would hold up the others.
const MAX_ARGUMENTS: usize = 512;
const MAX_EXPECTED_BYTES: usize = 128 << 10;

/// Commands of one connection in one group.
pub(crate) struct Pipeline {
    pub(crate) job: u64,
    pub(crate) database: Database,
    pub(crate) commands: Vec<Resolved>,
    pub(crate) since: Duration,
}

/// A pipeline in a combined procedure.
pub(crate) struct Joined {
    /// Without its commands.
    pipeline: Pipeline,
    key: Bytes,
    returned: oneshot::Receiver<Returned>,
    _memory: Permit,
}

pub(crate) enum Ending {
    /// With the outcome that counts for a `TRYAGAIN`.
    Done(JobResult, Outcome),
    /// No command has run.
    Alone(Pipeline),
}

/// Returns the pipeline if it has to run alone.
pub(crate) fn join(client: &ClientState, mut pipeline: Pipeline) -> Result<Joined, Pipeline> {
    let Pipeline { job, database, commands, since } = &mut pipeline;
    let Some((admitted, permit)) = admit(client, *database, commands, Some(*job), *since) else {
        return Err(pipeline);
    };
    for Resolved { command, args } in &admitted.commands {
        wake_ups::anticipate(&client.shared, *database, command, args);
    }
    Ok(Joined {
        pipeline,
        key: admitted.key.clone(),
        returned: client.combiner().join(admitted),
        _memory: permit,
    })
}

/// Takes the commands if they may join. `job` is `None` if no other job runs beside theirs.
pub(super) fn admit(
    client: &ClientState,
    database: Database,
    commands: &mut Vec<Resolved>,
    job: Option<u64>,
    since: Duration,
) -> Option<(Admitted, Permit)> {
    let mut arguments = 0;
    let mut bytes = 0;
    let mut writes = false;
    for Resolved { command, args } in &*commands {
        arguments += args.len();
        // A script costs far more than its request, and may have to be looked up first.
        if arguments > MAX_ARGUMENTS || command.has(Attribute::Script) {
            return None;
        }
        bytes += args.iter().map(Bytes::len).sum::<usize>();
        writes |= command.is_write();
    }
    if !lock(&client.caching).mode.allows_combining(writes) {
        return None;
    }
    let Resolved { command, args } = commands.first()?;
    let key = command.keys(args).next().filter(|key| check_key(key).is_ok())?.clone();
    let group = client.shared.host.with_view(|view| {
        let keyspace = view.catalog.by_name(database.keyspace())?.id;
        let placement = view.catalog.placement(keyspace);
        if placement == Placement::Key || !view.catalog.is_strong(keyspace) {
            return None;
        }
        let range = match placement {
            Placement::Range(_) => view.partition_in(keyspace, &key),
            _ => None,
        };
        Some(Group { database, keyspace, slot: placement.token_of(&key), range, writes })
    })?;
    if writes && group.range.is_some_and(|range| client.has_unannounced_outside(range)) {
        return None;
    }
    if writes && !client.shared.is_writable(database, group.keyspace) {
        return None;
    }
    let copies = VALUE_COPIES * bytes;
    let cost = Cost::Request(copies + (commands.len() + arguments) * size_of::<Reply>());
    let permit = client.account.ticket().acquire(cost, job).now_or_never()?.ok()?;
    // The procedure runs for the node and not for a client, so this is the only check of rights.
    let right = if writes { Right::Write } else { Right::Read };
    let part =
        Part { target: target_of(database), keyspace: group.keyspace, right, key: &key, bytes };
    if permit.bytes > MAX_EXPECTED_BYTES || !lock(&client.session).admit_part(part) {
        return None;
    }
    let admitted = Admitted {
        group,
        key,
        commands: std::mem::take(commands),
        expected_bytes: permit.bytes,
        reply_bytes: permit.bytes - copies + permit.slack,
        since,
        pop: None,
    };
    Some((admitted, permit))
}

impl Joined {
    pub(crate) fn poll(&mut self, client: &ClientState, cx: &mut Context<'_>) -> Poll<Ending> {
        let Ok(Returned { result, rest, has_messages, journal, .. }) =
            ready!(self.returned.poll_unpin(cx))
        else {
            unreachable!("the task of a procedure outlasts the connections of its thread");
        };
        let is_late = || client.shared.host.elapsed() >= self.pipeline.since + DEFAULT_TIMEOUT;
        Poll::Ready(match result {
            Ok(replies) if !replies.is_empty() => {
                client.account.expect(weight(&replies));
                if has_messages
                    && let Some(feed) = client.shared.feed_of(self.pipeline.database, &self.key)
                {
                    client.note_messages(feed, journal);
                }
                Ending::Done(JobResult::partial(replies, rest), Outcome::Rejected)
            }
            // After an indeterminate result, any of the commands may have run, so none may again.
            Err(error) if error.kind == FailureKind::Indeterminate || is_late() => {
                let outcome = error.kind.into();
                Ending::Done(
                    JobResult::Replies(vec![Fault::from(*error).into(); rest.len()]),
                    outcome,
                )
            }
            // A refusal may be due to another connection's command.
            _ => Ending::Alone(Pipeline { commands: rest, ..self.pipeline }),
        })
    }
}
