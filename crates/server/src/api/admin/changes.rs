//! Changes to the agreed state: submits them to the voters and waits until they are visible.
//! `kvorum-node` defines their semantics.

use std::sync::Arc;
use std::time::Duration;

use kvorum_cluster::{Keyspace, KeyspaceChange, View};
use kvorum_control::{ChangeErrorKind, Changed, ClusterChange, ClusterStatus, Proposal};
use kvorum_frontend::Right;
use kvorum_gossip::State;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use super::{Action, Admin, AdminError, NodeHandle};
use crate::host::random;
use crate::runtime::control_loop::ControlEvent;

pub(super) const MAX_TIMEOUT: Duration = Duration::from_secs(60);
/// How long the response to a change waits for all live members to have it, so that a new keyspace
/// is immediately usable through any node.
const PROPAGATION_TIMEOUT: Duration = Duration::from_secs(2);
/// Extra time for the control plane to respond after its own timeout for the voters.
const GRACE: Duration = Duration::from_millis(250);
/// The timeout for saving a recovered state, or a hold.
const SAVE_TIMEOUT: Duration = Duration::from_secs(5);

impl Admin {
    /// Creates, alters or drops a keyspace.
    pub(crate) async fn change_keyspace(
        &self,
        change: KeyspaceChange,
        timeout: Duration,
    ) -> Result<Keyspace, AdminError> {
        let changed = self.change_catalog(change, timeout).await?;
        changed.keyspace.ok_or_else(|| {
            AdminError::Internal("the keyspace change returned no keyspace".to_owned())
        })
    }

    pub(super) async fn change_catalog(
        &self,
        change: KeyspaceChange,
        timeout: Duration,
    ) -> Result<Changed, AdminError> {
        let (name, keyspaces) = match &change {
            KeyspaceChange::Create { name, .. } => ("keyspace.create", vec![Arc::clone(name)]),
            KeyspaceChange::Alter { name, .. } => ("keyspace.alter", vec![Arc::clone(name)]),
            KeyspaceChange::Drop { name } => ("keyspace.drop", vec![Arc::clone(name)]),
            KeyspaceChange::Truncate { names } => ("keyspace.truncate", names.clone()),
            KeyspaceChange::RaiseVersionFloor { name, .. } => {
                ("keyspace.raise_floor", vec![Arc::clone(name)])
            }
            _ => return Err(AdminError::Internal("the keyspace change has no rule".to_owned())),
        };
        let action = Action::new(name, Right::Manage);
        let actions: Vec<_> = keyspaces.iter().map(|name| action.on_keyspace(name)).collect();
        let proposal = Proposal::new(ClusterChange::Keyspace(change), self.requester(&actions));
        self.administer_all(&actions, async |node| node.propose(proposal, timeout).await).await
    }

    /// Restores the metadata quorum after a majority of the voters is lost.
    pub(crate) async fn recover(&self, is_forced: bool) -> Result<ClusterStatus, AdminError> {
        let action = Action::new("cluster.recover", Right::Admin);
        self.administer(action, async |node| node.recover(is_forced).await).await
    }

    /// Keeps the cluster at its peer protocol, or lets it switch again.
    pub(crate) async fn hold_upgrade(&self, is_held: bool) -> Result<ClusterStatus, AdminError> {
        let name = if is_held { "upgrade.hold" } else { "upgrade.finish" };
        let action = Action::new(name, Right::Admin);
        self.administer(action, async |node| node.hold_upgrade(is_held).await).await
    }
}

impl NodeHandle {
    async fn hold_upgrade(&self, is_held: bool) -> Result<ClusterStatus, AdminError> {
        let pending = self.ask(|reply| ControlEvent::HoldUpgrade { is_held, reply }).await??;
        if !pending.wait_until_saved(SAVE_TIMEOUT).await {
            let message = "the node has not saved the change yet; check its log, and try again";
            return Err(AdminError::change(ChangeErrorKind::Indeterminate, message));
        }
        self.ask(ControlEvent::ClusterStatus).await
    }

    async fn recover(&self, is_forced: bool) -> Result<ClusterStatus, AdminError> {
        let secret = random::secret().map_err(|error| {
            AdminError::Internal(format!(
                "cannot get random numbers from the operating system: {error}"
            ))
        })?;
        let before = self.ask(ControlEvent::ClusterStatus).await?;
        let before = before.cluster.map_or(0, |cluster| cluster.version.number);
        let recovered =
            self.ask(|reply| ControlEvent::Recover { is_forced, secret, reply }).await?;
        recovered.map_err(|why| AdminError::change(ChangeErrorKind::Refused, why))?;
        let mut snapshot = self.snapshot.clone();
        let saved = snapshot.wait_for(|it| it.view.catalog.version() > before);
        if tokio::time::timeout(SAVE_TIMEOUT, saved).await.is_err() {
            let message =
                "the node has not saved the recovered state yet; see `kvctl cluster show`";
            return Err(AdminError::change(ChangeErrorKind::Indeterminate, message));
        }
        self.ask(ControlEvent::ClusterStatus).await
    }

    /// Proposes a change to the voters, and waits briefly until all live members have it.
    pub(in crate::api) async fn propose(
        &self,
        proposal: Proposal,
        timeout: Duration,
    ) -> Result<Changed, AdminError> {
        // A slow member must not keep the outcome from reaching the caller in time.
        let deadline = Instant::now() + timeout.min(MAX_TIMEOUT).saturating_sub(GRACE);
        let changed = self.decide(proposal, timeout).await?;
        self.wait_until_known(changed.version, deadline).await;
        Ok(changed)
    }

    /// Proposes a change to the voters, and waits for their decision.
    pub(in crate::api) async fn decide(
        &self,
        proposal: Proposal,
        timeout: Duration,
    ) -> Result<Changed, AdminError> {
        let timeout = timeout.min(MAX_TIMEOUT);
        let deadline = Instant::now() + timeout;
        let indeterminate = |why: &str| {
            let message = format!("{why}, so the change may or may not have been made");
            AdminError::change(ChangeErrorKind::Indeterminate, message)
        };
        let (reply, outcome) = oneshot::channel();
        let event = ControlEvent::Propose { proposal: Box::new(proposal), timeout, reply };
        if self.control.send(event).await.is_err() {
            return Err(AdminError::change(ChangeErrorKind::Rejected, "this node is stopping"));
        }
        match timeout_at(deadline + GRACE, outcome).await {
            Ok(Ok(outcome)) => Ok(outcome?),
            Ok(Err(_)) => Err(indeterminate("this node is stopping")),
            Err(_) => Err(indeterminate("this node could not save the new state in time")),
        }
    }

    /// The sorted names of the members that are not known to have this catalog version.
    pub(super) fn unconfirmed(&self, version: u64) -> Vec<String> {
        let view = self.view();
        let lagging =
            view.members.values().filter(|it| it.state != State::Left && it.catalog < version);
        let mut names: Vec<String> = lagging.map(|member| member.name.to_string()).collect();
        names.sort_by(|a, b| kvorum_control::compare_names(a, b));
        names
    }

    /// Waits briefly until this node and all live members have at least this catalog version.
    pub(super) async fn wait_until_known(&self, version: u64, deadline: Instant) {
        let known = |view: &View| {
            let lagging = |state: State, has: u64| state == State::Up && has < version;
            view.catalog.version() >= version
                && !view.members.values().any(|member| lagging(member.state, member.catalog))
        };
        let mut snapshot = self.snapshot.clone();
        let view = self.view();
        let round_trip = view.members.keys().map(|id| view.round_trip(*id)).max();
        // A member hears of the version, fetches the state, and announces that it has it.
        let timeout = PROPAGATION_TIMEOUT + 3 * round_trip.unwrap_or_default();
        let until = deadline.min(Instant::now() + timeout);
        // The change is committed regardless, and lagging members will catch up.
        let _ = timeout_at(until, snapshot.wait_for(|snapshot| known(&snapshot.view))).await;
    }
}
