//! The cluster's health, what it means for the data, and whether nodes may be stopped. All three
//! come from one check, which asks every member.

use std::collections::{BTreeMap, BTreeSet};

use kvorum_control::{Health, Problem, ProblemKind};
use kvorum_frontend::Right;
use kvorum_gossip::State;
use kvorum_node::{FailureKind, RequestError};
use kvorum_record::NodeId;

use crate::api::Action;
use crate::api::admin::{Admin, AdminError, NodeHandle};
use crate::api::ranges::unfinished_comparison;
use crate::report::{Content, Safety, Topic};
use crate::runtime::control_loop::ControlEvent;
use crate::runtime::monitor::{held_up, long_locks};

/// What stopping some nodes would do.
#[derive(Debug)]
pub(crate) struct StopCheck {
    /// By keyspace, the number of partitions whose default reads or writes would fail.
    pub(crate) without_quorum: BTreeMap<String, usize>,
    /// The other nodes that cannot be counted on.
    pub(crate) problems: Vec<Problem>,
}

/// The result of the health check.
struct Checkup {
    health: Health,
    /// The members that serve no data. One that only some peers cannot reach still serves.
    absent: BTreeSet<NodeId>,
}

impl Admin {
    pub(crate) async fn health(&self) -> Result<Health, AdminError> {
        Ok(self.checkup().await?.health)
    }

    /// The health, and what it means for the data if there is a layout.
    pub(crate) async fn safety(&self) -> Result<(Health, Option<Safety>), AdminError> {
        let Checkup { health, absent } = self.checkup().await?;
        let view = self.view();
        let judged = tokio::task::spawn_blocking(move || {
            let safety = Safety::judge(&view, &absent, &health.problems);
            (health, safety)
        });
        judged.await.map_err(|_| AdminError::stopping())
    }

    async fn checkup(&self) -> Result<Checkup, AdminError> {
        let node = self.authorize(Action::new("health", Right::Monitor))?;
        let Checkup { mut health, absent } = node.checkup().await?;
        if health.problems.is_empty() {
            health.problems.extend(unfinished_comparison(node).await);
        }
        health.warnings.extend(held_up::warnings(&node.view()));
        health.warnings.extend(long_locks::warnings(&node.view()));
        health.warnings.extend(kvorum_split::warnings(&node.view()));
        Ok(Checkup { health, absent })
    }

    pub(crate) async fn check_stop(&self, names: &[String]) -> Result<StopCheck, AdminError> {
        let node = self.authorize(Action::new("node.ok_to_stop", Right::Monitor))?;
        let mut problems = node.checkup().await?.health.problems;
        let view = node.view();
        let Some(layout) = &view.layout else {
            let why = "this node has no layout yet, so it cannot tell; ask another one";
            return Err(RequestError::new(FailureKind::Rejected, why).into());
        };
        let members = view.members.iter().map(|(id, member)| (*id, &*member.name));
        let placed = layout.members().iter().map(|member| (member.id, &*member.name));
        let known: Vec<_> = members.chain(placed).collect();
        if let Some(name) = names.iter().find(|name| known.iter().all(|(_, it)| it != name)) {
            return Err(AdminError::invalid(format!(
                "no node is called {name}; `kvctl status` lists the nodes"
            )));
        }
        problems.retain(|problem| {
            takes_node_out(problem.kind)
                && problem.node.as_ref().is_some_and(|it| !names.contains(it))
        });
        let failing = problems.iter().filter_map(|problem| problem.node.as_deref());
        let absent: BTreeSet<&str> = names.iter().map(String::as_str).chain(failing).collect();
        let absent = known.iter().filter(|(_, name)| absent.contains(name)).map(|(id, _)| *id);
        let affected = view.lost_quorums(&absent.collect()).keyspaces;
        let without_quorum = affected.into_iter().map(|(name, count)| (name.to_owned(), count));
        Ok(StopCheck { without_quorum: without_quorum.collect(), problems })
    }
}

/// Whether a node with this problem counts for no quorum. A recovering node, or one with a full
/// disk, still counts for some, and the view knows for which.
fn takes_node_out(kind: ProblemKind) -> bool {
    use ProblemKind::{DiskStalled, NodeDown, NotReady, StoreFailed};
    matches!(kind, NodeDown | NotReady | StoreFailed | DiskStalled)
}

impl NodeHandle {
    /// The control plane's verdict, and what only the members' own answers show.
    async fn checkup(&self) -> Result<Checkup, AdminError> {
        let contacts = self.monitor.gather(Topic::Contacts, Content::into_contacts).await;
        let contacts = contacts.ok_or_else(AdminError::stopping)?;
        let mut health = self.ask(ControlEvent::Health).await?;
        let view = self.view();
        let mut absent = BTreeSet::new();
        let Some(layout) = &view.layout else { return Ok(Checkup { health, absent }) };
        for member in layout.members() {
            let state = view.members.get(&member.id).map(|member| member.state);
            let has_left = state == Some(State::Left) && layout.share(member.id) == 0;
            let is_known = |problem: &Problem| {
                problem.node.as_deref() == Some(&*member.name) && takes_node_out(problem.kind)
            };
            if has_left || layout.is_removed(member.id) {
                continue;
            }
            if health.problems.iter().any(is_known) {
                absent.insert(member.id);
                continue;
            }
            health.problems.extend(contacts.problem_of(member.id));
            if contacts.is_silent(member.id) && layout.share(member.id) > 0 {
                health.nodes_up = health.nodes_up.saturating_sub(1);
            }
            if contacts.is_silent(member.id) || contacts.has_withdrawn(member.id) {
                absent.insert(member.id);
            }
        }
        Ok(Checkup { health, absent })
    }
}
