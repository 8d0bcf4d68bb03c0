//! Combines the policy with the tracking of decommissions, and takes the caller's feedback.

use std::time::Duration;

use kvorum_client::{HotKey, Hotspot, Layout, Problem, Status};

use crate::departures::Departures;
use crate::plan::{Plan, check_pools};
use crate::policy::{History, dead_nodes, is_serving, next_to_leave};
use crate::{Decision, Policy};

/// Makes scaling decisions from successive statuses of one cluster. Every `now` is the time since a
/// fixed instant of the caller's choice.
#[derive(Debug)]
pub struct Autoscaler {
    policy: Policy,
    history: History,
    departures: Departures,
}

/// A status is outdated, has no layout, or comes from another cluster.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct UnusableStatus(String);

impl Autoscaler {
    /// Creates an autoscaler that has seen no status yet.
    #[must_use]
    pub fn new(policy: Policy) -> Self {
        Self { policy, history: History::default(), departures: Departures::default() }
    }

    /// Takes a new status, and returns the names of decommissioned nodes to stop, each only once.
    /// If there are none, call [`Autoscaler::decide`] with the same status.
    ///
    /// # Errors
    /// If no decision may be based on this status.
    pub fn observe(
        &mut self,
        now: Duration,
        status: &Status,
    ) -> Result<Vec<String>, UnusableStatus> {
        self.departures.observe(now, status).map_err(UnusableStatus)
    }

    /// Takes the hotspots of a health check. Call it before each [`Autoscaler::decide`], or nodes
    /// are added for load that they cannot divide. `hot_keys` only add to the reason.
    pub fn observe_hotspots(&mut self, hotspots: &[Hotspot], hot_keys: &[HotKey]) {
        self.history.hotspots = hotspots.to_vec();
        for spot in self.history.hotspots.iter_mut().filter(|spot| !spot.is_data) {
            let is_there =
                |hot: &&HotKey| hot.keyspace == spot.keyspace && hot.partition == spot.partition;
            if let Some(key) = hot_keys.iter().filter(is_there).find_map(|hot| hot.key.as_ref()) {
                spot.message += &format!("; its busiest key is \"{}\"", key.escape_ascii());
            }
        }
    }

    /// The node whose decommission the cluster should plan now, for [`Autoscaler::observe_plan`].
    /// Call it before each [`Autoscaler::decide`], because no node leaves without a plan.
    #[must_use]
    pub fn wanted_plan<'a>(&self, status: &'a Status) -> Option<&'a str> {
        let serving = status.members.iter().filter(|member| is_serving(member)).count();
        let may_shrink = self.policy.operations.is_some() && serving > self.policy.min;
        let plan = self.history.plan.as_ref();
        let has_plan = plan.is_some_and(|plan| is_current(plan, status) && plan.replicas.is_ok());
        if !may_shrink || has_plan || is_rebalancing(status) {
            return None;
        }
        Some(&next_to_leave(&status.members)?.name)
    }

    /// Takes the layout that the cluster of `status` plans without the node `name`, or the reason
    /// why it plans none.
    pub fn observe_plan(&mut self, status: &Status, name: &str, planned: Result<Layout, String>) {
        let replicas = planned.and_then(|layout| {
            if let Some(leaver) = status.members.iter().find(|member| member.name == name) {
                check_pools(&layout, &leaver.dc)?;
            }
            Ok(layout.nodes.into_iter().map(|node| (node.name, node.wanted)).collect())
        });
        self.history.plan = Some(Plan { leaver: name.to_owned(), epoch: status.epoch, replicas });
    }

    /// Decides the next step. `problems` come from a health check and only add to the reason; they
    /// matter only while the cluster is rebalancing.
    pub fn decide(&mut self, now: Duration, status: &Status, problems: &[Problem]) -> Decision {
        self.history.plan.take_if(|plan| !is_current(plan, status));
        let stalls = problems.iter().filter(|problem| problem.blocks_rebalancing());
        let stalls =
            stalls.map(|it| it.message.clone()).reduce(|all, next| format!("{all}; {next}"));
        let obstacles = stalls.clone().or_else(|| dead_nodes(&status.members));
        let explained = |why: String| match &obstacles {
            Some(obstacles) => format!("{why}; {obstacles}"),
            None => why,
        };
        match self.history.decide(&self.policy, now, &status.members, is_rebalancing(status)) {
            Decision::Wait(why) => Decision::Wait(stalls.unwrap_or_else(|| explained(why))),
            Decision::Add(why) => Decision::Add(explained(why)),
            decommission @ Decision::Decommission { .. } => decommission,
        }
    }

    /// Records that the node of a [`Decision::Add`] was not started.
    pub fn add_failed(&mut self) {
        self.history.on_add_failed();
    }

    /// Records that a decommission is about to be requested for the serving node `name` of
    /// `status`. The node is tracked even if the response is lost.
    pub fn decommission_requested(&mut self, now: Duration, status: &Status, name: &str) {
        if let Some(id) = serving_id(status, name) {
            self.departures.request(id, now);
        }
    }

    /// Records that the cluster accepted that request, in the layout `epoch`.
    pub fn decommission_accepted(&mut self, status: &Status, name: &str, epoch: u64) {
        if let Some(id) = serving_id(status, name) {
            self.departures.confirm(id, epoch);
        }
    }

    /// Starts the cooldown. Call it after adding, decommissioning or stopping, also on failure.
    pub fn start_cooldown(&mut self, now: Duration) {
        self.history.on_change(now);
    }
}

/// Whether replicas are moving, or a node is being decommissioned.
fn is_rebalancing(status: &Status) -> bool {
    status.phase == "moving" || status.members.iter().any(|member| member.state == "leaving")
}

/// Whether a plan starts from the layout of `status`, and takes out the node that is next.
fn is_current(plan: &Plan, status: &Status) -> bool {
    plan.epoch == status.epoch
        && next_to_leave(&status.members).is_some_and(|next| next.name == plan.leaver)
}

fn serving_id<'a>(status: &'a Status, name: &str) -> Option<&'a str> {
    status.members.iter().find(|it| it.name == name && is_serving(it)).map(|it| it.id.as_str())
}
