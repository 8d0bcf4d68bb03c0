//! Splits and merges ranges for an operator, cancels moves, and unpins boundaries.

use std::time::Duration;

use bytes::Bytes;
use kvorum_cluster::{KeyspaceChange, SAFE_DEFAULTS_PROTOCOL};
use kvorum_control::{ChangeErrorKind, ClusterChange, Proposal};
use kvorum_frontend::Right;
use kvorum_journal::{Range, RangeMap};
use kvorum_split::{Move, Nodes, Survey};
use tokio::time::{Instant, sleep};

use super::journals_of;
use crate::api::admin::{Action, Admin, AdminError, NodeHandle};
use crate::api::ranges::{Journals, MoveState};

/// The pause before a move that could not begin is tried again.
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// A journal may hear of a truncation this much earlier than this node.
const TRUNCATION_LAG: Duration = Duration::from_millis(500);
/// The timeout for a change of the pins on the way to another goal.
const PIN_TIMEOUT: Duration = Duration::from_secs(5);

/// What an operator wants at a key.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Goal {
    Split,
    Merge,
}

pub(crate) struct MoveRequest<'a> {
    pub(crate) keyspace: &'a str,
    pub(crate) goal: Goal,
    pub(crate) key: Bytes,
    /// Whether the client has seen the move run, so that a cancellation refers to it.
    pub(crate) has_begun: bool,
}

impl Admin {
    /// Begins or continues the move that a goal needs, and waits for it up to half the timeout.
    pub(crate) async fn move_range(
        &self,
        request: MoveRequest<'_>,
        timeout: Duration,
    ) -> Result<MoveState, AdminError> {
        let deadline = Instant::now() + timeout / 2;
        let name = request.keyspace;
        let verb = if request.goal == Goal::Split { "keyspace.split" } else { "keyspace.merge" };
        self.administer(Action::new(verb, Right::Manage).on_keyspace(name), async |node| {
            let length = request.key.len();
            if !(1..=RangeMap::MAX_KEY_BYTES).contains(&length) {
                let why = format!("a boundary has 1 to 1,024 bytes, and this has {length}");
                return Err(AdminError::invalid(why));
            }
            loop {
                let journals = journals_of(&node.view(), name)?;
                let state = match node.pursue(&journals, &request, deadline).await {
                    Ok(MoveState::Cancelled) => {
                        return Err(refused(format!(
                            "the move was cancelled with `kvctl keyspace cancel {name}`, and its \
                             keys stay where they were"
                        )));
                    }
                    Ok(state) => state,
                    // A truncation ends the journals with their moves. The new ones take the goal.
                    Err(_) if node.has_replaced(&journals).await => MoveState::NotRunning,
                    Err(error) => return Err(error),
                };
                if !matches!(state, MoveState::NotRunning) || Instant::now() >= deadline {
                    return Ok(state);
                }
                sleep(RETRY_PAUSE).await;
            }
        })
        .await
    }

    /// Cancels all moves of a keyspace, or those of the ranges that have `key`, and returns them.
    pub(crate) async fn cancel_moves(
        &self,
        name: &str,
        key: Option<Bytes>,
        timeout: Duration,
    ) -> Result<Vec<Move>, AdminError> {
        let action = Action::new("keyspace.cancel", Right::Manage).on_keyspace(name);
        self.administer(action, async |node| {
            let view = node.view();
            let journals = journals_of(&view, name)?;
            if view.protocol() < SAFE_DEFAULTS_PROTOCOL {
                return Err(refused(
                    "a move can be cancelled once the cluster has finished its upgrade; see \
                     `kvctl status`"
                        .to_owned(),
                ));
            }
            let survey = journals.survey(false, timeout / 2).await;
            let mut chosen: Vec<Move> = survey.moves().collect();
            chosen.retain(|running| key.as_ref().is_none_or(|key| running.range.contains(key)));
            let silent = survey.silent().next();
            if let Some(journal) = silent.filter(|_| chosen.is_empty()) {
                return Err(cannot_cancel(journal));
            }
            let mut cancelled = Vec::new();
            for running in chosen {
                let report = journals.cancel(&running).await;
                let report = report.ok_or_else(|| cannot_cancel(running.target))?;
                let ended = Move::cancelled(running.target, &report);
                cancelled.extend(ended.filter(|ended| ended.range == running.range));
            }
            let mut keys = node.view().catalog.awaited_pins(journals.keyspace);
            keys.retain(|pin| cancelled.iter().any(|ended| ended.range.start == pin));
            if !keys.is_empty() {
                let change = KeyspaceChange::Unpin { name: name.into(), keys };
                node.change_pins(change, PIN_TIMEOUT).await?;
            }
            Ok(cancelled)
        })
        .await
    }

    /// Lets merges remove the boundaries at `keys`, or with `None` all boundaries.
    pub(crate) async fn unpin_boundaries(
        &self,
        name: &str,
        keys: Option<Vec<Bytes>>,
        timeout: Duration,
    ) -> Result<(), AdminError> {
        let action = Action::new("keyspace.unpin", Right::Manage).on_keyspace(name);
        self.administer(action, async |node| {
            let view = node.view();
            let pins = view.catalog.pins(journals_of(&view, name)?.keyspace);
            let keys = match (keys, pins) {
                (Some(keys), _) => keys,
                (None, Some(pins)) => pins.iter().cloned().collect(),
                (None, None) => Vec::new(),
            };
            node.change_pins(KeyspaceChange::Unpin { name: name.into(), keys }, timeout).await
        })
        .await
    }
}

impl NodeHandle {
    async fn pursue(
        &self,
        journals: &Journals,
        request: &MoveRequest<'_>,
        deadline: Instant,
    ) -> Result<MoveState, AdminError> {
        let MoveRequest { keyspace: name, goal, ref key, has_begun } = *request;
        if self.view().catalog.conversion_of(journals.keyspace).is_some() {
            return Err(refused(format!(
                "no range of `{name}` moves while it is converted; see `kvctl status`"
            )));
        }
        let survey = journals.survey(false, deadline - Instant::now()).await;
        let source = survey.ranges.owner(key);
        if !survey.reports.contains_key(&source) {
            let waiting = survey.moves().find(|running| running.range.start == *key);
            let silent = format!("partition {source} does not respond; see `kvctl status`");
            let rejected = AdminError::change(ChangeErrorKind::Rejected, silent);
            return waiting.map(MoveState::Running).ok_or(rejected);
        }
        let mut before = Range::default();
        before.end = Some(key.clone());
        before.reverse = true;
        let previous = survey.ranges.first_portion(&before).journal;
        if (source == previous) == (goal == Goal::Merge) {
            if goal == Goal::Split && survey.moves().any(|running| joins_at(&survey, &running, key))
            {
                return Ok(MoveState::NotRunning);
            }
            self.record_goal(journals, &survey, request).await?;
            return Ok(MoveState::Done);
        }
        let is_wanted = |running: &Move| running.source == source && running.range.start == *key;
        let running = survey.moves().find(is_wanted);
        let mut moved = survey.ranges.range_of(key);
        moved.start = key.clone();
        let planned = match running {
            Some(running) => running,
            None if has_begun && survey.cancelled().any(|ended| is_wanted(&ended)) => {
                return Ok(MoveState::Cancelled);
            }
            None if survey.moves().any(|other| other.source == source) => {
                return Ok(MoveState::NotRunning);
            }
            None if goal == Goal::Merge => Move::new(moved, source, previous),
            None => Move::new(moved, source, self.target_of_split(name, &survey, source)?),
        };
        self.record_goal(journals, &survey, request).await?;
        // Its result may not be the goal yet, if it was begun for another.
        match journals.run(self, planned, deadline).await {
            MoveState::Done => {
                let journals = journals_of(&self.view(), name)?;
                Box::pin(self.pursue(&journals, request, deadline + RETRY_PAUSE * 10)).await
            }
            state => Ok(state),
        }
    }

    fn target_of_split(&self, name: &str, survey: &Survey, source: u32) -> Result<u32, AdminError> {
        let view = self.view();
        let refuse = |why: &str| refused(format!("cannot split keyspace `{name}`: {why}"));
        if let Some(obstacle) = view.catalog.obstacle_to_splitting(survey.keyspace) {
            return Err(refuse(&format!("{obstacle}; merge some ranges first")));
        }
        let target = Nodes::of(&view, survey).for_data().or_else(|| survey.smallest_except(source));
        let none = "no other partition has all its replicas up, with free disk space; see `kvctl \
                    status`";
        target.ok_or_else(|| refuse(none))
    }

    /// Records the moves that a survey has found, and then pins the key of a split. In the other
    /// order, the record of an earlier merge at that key would drop the pin.
    async fn record_goal(
        &self,
        journals: &Journals,
        survey: &Survey,
        request: &MoveRequest<'_>,
    ) -> Result<(), AdminError> {
        journals.publish(self, &survey.ranges).await?;
        let key = &request.key;
        if request.goal == Goal::Split && !self.view().catalog.is_pinned(journals.keyspace, key) {
            let pin = KeyspaceChange::Pin { name: request.keyspace.into(), key: key.clone() };
            self.change_pins(pin, PIN_TIMEOUT).await?;
        }
        Ok(())
    }

    async fn change_pins(
        &self,
        change: KeyspaceChange,
        timeout: Duration,
    ) -> Result<(), AdminError> {
        self.propose(Proposal::new(ClusterChange::Keyspace(change), None), timeout).await?;
        Ok(())
    }

    /// Whether a truncation, a conversion or a drop has ended these journals.
    async fn has_replaced(&self, journals: &Journals) -> bool {
        let mut snapshot = self.snapshot.clone();
        let replaced = snapshot.wait_for(|current| {
            current.view.catalog.storage_id(journals.keyspace) != Some(journals.storage_id)
        });
        matches!(tokio::time::timeout(TRUNCATION_LAG, replaced).await, Ok(Ok(_)))
    }
}

/// Whether a move gives the keys on both sides of the boundary `key` to one journal.
fn joins_at(survey: &Survey, running: &Move, key: &Bytes) -> bool {
    let has_neighbour = |range: Range| {
        range.end.as_ref() == Some(key) && running.range.start == *key
            || range.start == *key && running.range.end.as_ref() == Some(key)
    };
    survey.ranges_of(running.target).into_iter().any(has_neighbour)
}

fn cannot_cancel(journal: u32) -> AdminError {
    refused(format!(
        "partition {journal} does not respond, and only it can cancel a move of keys to it; start \
         its nodes, which `kvctl status` shows, and try again"
    ))
}

fn refused(why: String) -> AdminError {
    AdminError::change(ChangeErrorKind::Refused, why)
}
