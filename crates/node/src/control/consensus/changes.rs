//! What the operators of this node want changed. Each change is proposed here, one after the other,
//! on the newest state there is; the state remembers which changes it came from, so nothing is done
//! twice and none is answered that was not made.

use core::time::Duration;
use std::collections::VecDeque;

use kvorum_gossip::State;
use kvorum_paxos::majority;

use super::layout_requests::LayoutRequest;
use super::outcome::{ChangeError, ChangeOutcome, Changed};
use crate::control::{Control, ControlEffect, emit};
use crate::{CatalogChange, ChangeId, Cluster, ClusterVersion, Keyspace, NodeId};

/// How many changes of this node's operators may be under way.
const MOST: usize = 64;

/// What an operator wants changed.
#[derive(Clone, Debug)]
pub(in crate::control) enum ChangeKind {
    Keyspace(CatalogChange),
    Layout(LayoutRequest),
}

#[derive(Debug)]
struct Change {
    ticket: u64,
    wanted: ChangeKind,
    until: Duration,
    /// In which state it was proposed last, and what becomes of the keyspace by it, if it is about
    /// one.
    proposed: Option<(ClusterVersion, Option<Keyspace>)>,
}

/// Oldest first.
#[derive(Debug, Default)]
pub(in crate::control) struct Changes(VecDeque<Change>);

impl Changes {
    pub(in crate::control) fn are_wanted(&self) -> bool {
        !self.0.is_empty()
    }
}

impl Control {
    /// An operator asks this node for a change.
    pub(in crate::control) fn change(
        &mut self,
        ticket: u64,
        wanted: ChangeKind,
        timeout: Duration,
        out: &mut impl Extend<ControlEffect>,
    ) {
        if self.changes.0.len() >= MOST {
            let message = format!("{MOST} changes are under way here already; try again later");
            return answer(ticket, Err(ChangeError::rejected(message)), out);
        }
        let until = self.now.elapsed.saturating_add(timeout);
        self.changes.0.push_back(Change { ticket, wanted, until, proposed: None });
    }

    /// The next state by what operators want. What needs no new state is answered.
    pub(in crate::control) fn next_by_changes(
        &mut self,
        held: &Cluster,
        out: &mut impl Extend<ControlEffect>,
    ) -> Option<Cluster> {
        while let Some(Change { ticket, wanted, .. }) = self.changes.0.front() {
            let (ticket, id) = (*ticket, ChangeId { node: self.me, ticket: *ticket });
            let outcome = match self.changed(held, id, wanted) {
                Ok((next, keyspace)) if next.version > held.version => {
                    let first = self.changes.0.front_mut();
                    first.into_iter().for_each(|first| {
                        first.proposed = Some((next.version, keyspace.clone()));
                    });
                    return Some(next);
                }
                Ok((same, keyspace)) => Ok(Changed { keyspace, version: same.version.number }),
                Err(error) => Err(error),
            };
            self.changes.0.pop_front();
            answer(ticket, outcome, out);
        }
        None
    }

    /// The next state by one of them; the same one if there is nothing to change.
    fn changed(
        &self,
        held: &Cluster,
        id: ChangeId,
        wanted: &ChangeKind,
    ) -> Result<(Cluster, Option<Keyspace>), ChangeError> {
        match wanted {
            ChangeKind::Keyspace(change) => {
                let (next, keyspace) = held.changed(id, change)?;
                Ok((next, Some(keyspace)))
            }
            ChangeKind::Layout(request) => Ok((self.with_request(held, id, request)?, None)),
        }
    }

    /// A newer state is in force: answers the changes that it has come from. Those that were
    /// proposed in vain are proposed again.
    pub(in crate::control) fn answer_changes(
        &mut self,
        held: &Cluster,
        out: &mut impl Extend<ControlEffect>,
    ) {
        let me = self.me;
        self.changes.0.retain_mut(|change| {
            let Some((version, keyspace)) = &change.proposed else { return true };
            let ticket = change.ticket;
            if held.changes.contains(&ChangeId { node: me, ticket }) {
                let changed = Changed { keyspace: keyspace.clone(), version: held.version.number };
                answer(ticket, Ok(changed), out);
                return false;
            }
            if *version <= held.version {
                change.proposed = None;
            }
            true
        });
    }

    /// Gives up what is out of time, or cannot be decided as things are.
    pub(in crate::control) fn give_changes_up(
        &mut self,
        now: Duration,
        out: &mut impl Extend<ControlEffect>,
    ) {
        if !self.changes.are_wanted() {
            return;
        }
        let hopeless = self
            .why_undecidable()
            .map(|(why, remedy)| format!("nothing can be decided now: {why}; {remedy}"));
        let why_late = || {
            let silent = self.silent_voters();
            let silent = if silent.is_empty() { "voters".to_owned() } else { silent.join(" and ") };
            format!("no answer from {silent} in time")
        };
        let late = self.changes.0.iter().any(|change| change.until <= now).then(why_late);
        self.changes.0.retain(|change| {
            let error = match (&change.proposed, &hopeless, &late) {
                (Some(_), _, Some(late)) if change.until <= now => ChangeError::indeterminate(
                    format!("{late}; the change may or may not have been made"),
                ),
                (None, Some(why), _) => ChangeError::rejected(why.clone()),
                (None, None, Some(late)) if change.until <= now => {
                    ChangeError::rejected(format!("{late}; nothing changed: try again"))
                }
                _ => return true,
            };
            answer(change.ticket, Err(error), out);
            false
        });
    }

    /// Why nothing can be decided now, and what to do about it; none if it can, as far as is known
    /// here.
    pub(in crate::control) fn why_undecidable(&self) -> Option<(String, &'static str)> {
        let Some(held) = self.held().filter(|held| held.layout.is_some()) else {
            let why = "the cluster is not founded yet, or this node has not learned of it";
            return Some((why.to_owned(), "try again when it is ready"));
        };
        self.why_undecidable_by(held)
    }

    /// Before data is laid out, too, by the voters of this state.
    pub(in crate::control) fn why_undecidable_by(
        &self,
        held: &Cluster,
    ) -> Option<(String, &'static str)> {
        if held.version.line == 0 {
            let why =
                "the node that founded this cluster has not been started with this version yet";
            return Some((why.to_owned(), "start it; if it is lost, see `kvctl cluster recover`"));
        }
        let (away, forgetful) = self.absent_voters(held);
        let (voters, needed) = (held.voters.len(), majority(held.voters.len()));
        if voters - away.len() - forgetful.len() >= needed {
            return None;
        }
        let clause = |names: &[String], one: &str, many: &str| match names {
            [] => None,
            [name] => Some(format!("{name} {one}")),
            names => Some(format!("{} {many}", names.join(" and "))),
        };
        let reasons = [
            clause(&away, "is not up", "are not up"),
            clause(&forgetful, "has lost its data directory", "have lost their data directories"),
        ];
        let mut reasons: Vec<String> = reasons.into_iter().flatten().collect();
        if away.is_empty() {
            // Even one without a place: it had one perhaps in a state that the others have lost.
            let missing = self.members().filter(|(member, _)| {
                !matches!(member.state(), State::Up | State::Suspect | State::Left)
            });
            let missing: Vec<String> = missing.map(|(_, meta)| meta.name.to_string()).collect();
            let may_know = "is away and may know what they knew";
            reasons.extend(clause(&missing, may_know, "are away and may know what they knew"));
        }
        let why = format!("{needed} of {voters} voters must agree, and {}", reasons.join(", and "));
        Some((why, "start who is missing; if it is lost for good, see `kvctl cluster recover`"))
    }

    /// The names of the voters that are not up, and of those that have lost what they voted for.
    fn absent_voters(&self, held: &Cluster) -> (Vec<String>, Vec<String>) {
        let (mut away, mut forgetful) = (Vec::new(), Vec::new());
        for voter in &held.voters {
            let meta = self.meta_of(&voter.node).filter(|meta| meta.is_whole());
            let is_up = match self.gossip.member(&voter.node) {
                Some(member) => matches!(member.state(), State::Up | State::Suspect),
                None => self.is_in_grace(self.now.elapsed),
            };
            if !is_up {
                away.push(self.member_name(voter.node));
            } else if meta.is_some_and(|meta| meta.directory != voter.directory) {
                forgetful.push(self.member_name(voter.node));
            }
        }
        away.sort();
        forgetful.sort();
        (away, forgetful)
    }

    fn silent_voters(&self) -> Vec<String> {
        let silent = self.proposing.silent().into_iter().filter(|node| *node != self.me);
        silent.map(|node| self.member_name(node)).collect()
    }

    /// A member's name, also of one that was not heard of since the start.
    pub(in crate::control) fn member_name(&self, id: NodeId) -> String {
        let placed = || self.held()?.members().iter().find(|member| member.id == id);
        match self.gossip.member(&id) {
            Some(_) => self.name_of(id),
            None => placed().map_or_else(|| id.to_string(), |member| member.name.to_string()),
        }
    }
}

fn answer(ticket: u64, outcome: ChangeOutcome, out: &mut impl Extend<ControlEffect>) {
    emit(out, ControlEffect::Changed { ticket, outcome });
}
