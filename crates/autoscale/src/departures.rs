//! Derives from the members' states which decommissioned nodes to stop.
//!
//! Nothing is stored between runs. The policy always decommissions the node whose name sorts last,
//! so a new run adopts a decommission that it finds if the node sorts after all serving ones. Any
//! other decommission is an operator's, may be temporary, and is left alone.

use std::collections::BTreeMap;
use std::time::Duration;

use kvorum_client::{Member, Status};

use crate::policy::{is_serving, rank};

/// How long an unacknowledged decommission request may still take effect. Also how long statuses
/// with an older layout are ignored: `cluster recover` can revert to one.
const STALE_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(crate) struct Departures {
    /// The cluster's id, once its layout has been seen.
    cluster: Option<String>,
    /// The highest epoch seen.
    epoch: u64,
    /// When a status with an older layout was first seen since the last current one.
    stale_since: Option<Duration>,
    /// The name and stage of each member, by id.
    nodes: BTreeMap<String, (String, Stage)>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Stage {
    Serving,
    /// This run requested the node's decommission at the given time.
    Requested(Duration),
    /// The node is to be stopped once it has left.
    Leaving,
    /// The node was stopped, or an operator decommissioned it.
    Ignored,
}

impl Departures {
    /// Records that this run is about to decommission a node.
    pub(crate) fn request(&mut self, id: &str, now: Duration) {
        if let Some((_, stage)) = self.nodes.get_mut(id) {
            *stage = Stage::Requested(now);
        }
    }

    /// Records that the cluster accepted the decommission in `epoch`.
    pub(crate) fn confirm(&mut self, id: &str, epoch: u64) {
        self.epoch = self.epoch.max(epoch);
        if let Some((_, stage)) = self.nodes.get_mut(id) {
            *stage = Stage::Leaving;
        }
    }

    /// Returns the names of the nodes to stop now, each once per decommission.
    ///
    /// # Errors
    /// The reason why this status is unusable.
    pub(crate) fn observe(
        &mut self,
        now: Duration,
        status: &Status,
    ) -> Result<Vec<String>, String> {
        self.check_is_current(now, status)?;
        let mut before = std::mem::take(&mut self.nodes);
        let serving = status.members.iter().filter(|member| is_serving(member));
        let last_serving = serving.map(rank).max();
        let mut to_stop = Vec::new();
        for member in &status.members {
            let stage = before.remove(&member.id).map(|(_, stage)| stage);
            let stage = match (stage, is_decommissioned(member)) {
                (Some(Stage::Requested(at)), false) if now < at + STALE_TIMEOUT => {
                    Stage::Requested(at)
                }
                (_, false) => Stage::Serving,
                // Stop it at the next poll at the earliest: it may be about to rejoin.
                (None, true) if Some(rank(member)) > last_serving => Stage::Leaving,
                (Some(Stage::Requested(_) | Stage::Leaving), true) if has_left(member) => {
                    to_stop.push(member.name.clone());
                    Stage::Ignored
                }
                (Some(Stage::Requested(_) | Stage::Leaving), true) => Stage::Leaving,
                (None | Some(Stage::Serving | Stage::Ignored), true) => Stage::Ignored,
            };
            self.nodes.insert(member.id.clone(), (member.name.clone(), stage));
        }
        // The process exited between two polls, but its machine may still have to be released.
        let vanished = before.into_values().filter(|(_, stage)| *stage == Stage::Leaving);
        to_stop.extend(vanished.map(|(name, _)| name));
        // The command gets only a name, so it would also stop another node with that name.
        let is_in_use = |name: &String| {
            status.members.iter().any(|member| member.name == *name && !has_left(member))
        };
        to_stop.retain(|name| !is_in_use(name));
        Ok(to_stop)
    }

    fn check_is_current(&mut self, now: Duration, status: &Status) -> Result<(), String> {
        let node = &status.answered_by;
        if status.epoch == 0 {
            return Err(format!("{node} has no layout yet"));
        }
        if *self.cluster.get_or_insert_with(|| status.cluster.clone()) != status.cluster {
            return Err(format!(
                "{node} now belongs to another cluster; restart autoscale if that is intended"
            ));
        }
        if status.epoch < self.epoch {
            if now < *self.stale_since.get_or_insert(now) + STALE_TIMEOUT {
                return Err(format!("{node} does not have the latest layout yet"));
            }
            self.nodes.retain(|_, (_, stage)| *stage == Stage::Ignored);
        }
        self.epoch = status.epoch;
        self.stale_since = None;
        Ok(())
    }
}

/// A node that was started with weight 0 is `up`, and is not decommissioned.
fn is_decommissioned(member: &Member) -> bool {
    member.weight == 0 && member.state != "up"
}

fn has_left(member: &Member) -> bool {
    member.state == "left" && member.partitions == 0
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::policy::member;

    fn node(name: &str, state: &str, weight: u32) -> Member {
        let partitions = u32::from(state != "left");
        Member { id: name.into(), partitions, ..member(name, state, weight) }
    }

    /// A status with a serving node n3 and these members.
    fn status(epoch: u64, members: &[Member]) -> Status {
        Status {
            cluster: "c".into(),
            epoch,
            phase: "stable".into(),
            partitions: 256,
            members: [&[node("n3", "up", 1)], members].concat(),
            warnings: Vec::new(),
            answered_by: "n3".into(),
            version: "0.1.0".into(),
            ready: true,
            in_step: Vec::new(),
        }
    }

    /// Observes one member in successive states, and returns the number of nodes stopped each time.
    fn stops(departures: &mut Departures, name: &str, polls: &[(&str, u32)]) -> Vec<usize> {
        let poll = |(state, weight): &(&str, u32)| {
            let status = status(8, &[node(name, state, *weight)]);
            departures.observe(Duration::ZERO, &status).unwrap().len()
        };
        polls.iter().map(poll).collect()
    }

    fn decommissioning_n4() -> Departures {
        let mut departures = Departures::default();
        stops(&mut departures, "n4", &[("up", 1)]);
        departures.request("n4", Duration::ZERO);
        departures.confirm("n4", 8);
        departures
    }

    #[test]
    fn a_node_is_stopped_once_and_only_after_it_has_left() {
        let polls = [("leaving", 0), ("down", 0), ("left", 0), ("left", 0)];
        for mut departures in [decommissioning_n4(), Departures::default()] {
            assert_eq!(stops(&mut departures, "n4", &polls), [0, 0, 1, 0]);
            assert_eq!(departures.observe(Duration::ZERO, &status(9, &[])), Ok(vec![]));
        }
        let found_left = [("left", 0); 3];
        assert_eq!(stops(&mut Departures::default(), "n4", &found_left), [0, 1, 0]);
    }

    #[test]
    fn a_decommission_is_tracked_if_its_response_is_lost() {
        let mut departures = Departures::default();
        stops(&mut departures, "n4", &[("up", 1)]);
        departures.request("n4", Duration::ZERO);
        assert_eq!(stops(&mut departures, "n4", &[("up", 1), ("left", 0)]), [0, 1]);
    }

    #[test]
    fn an_operators_decommissions_and_rejoins_are_ignored() {
        let none = |mut departures, name, polls: &[(&str, u32)]| {
            assert_eq!(stops(&mut departures, name, polls), vec![0; polls.len()], "{polls:?}");
        };
        none(Departures::default(), "n4", &[("up", 1), ("leaving", 0), ("left", 0), ("left", 0)]);
        none(Departures::default(), "n2", &[("leaving", 0), ("left", 0), ("left", 0)]);
        none(Departures::default(), "n4", &[("left", 0), ("joining", 1)]);
        none(Departures::default(), "n4", &[("up", 0), ("up", 0)]);
        none(decommissioning_n4(), "n4", &[("leaving", 0), ("up", 1), ("left", 0)]);
    }

    #[test]
    fn only_a_current_status_shows_that_a_node_is_gone() {
        let mut departures = decommissioning_n4();
        let foreign = Status { cluster: "other".into(), ..status(9, &[]) };
        for status in [status(0, &[]), status(7, &[]), foreign] {
            assert!(departures.observe(Duration::ZERO, &status).is_err());
        }
        assert_eq!(departures.observe(Duration::ZERO, &status(9, &[])), Ok(vec!["n4".into()]));
        let duplicate = Member { id: "new".into(), ..node("n4", "joining", 1) };
        let replaced = decommissioning_n4().observe(Duration::ZERO, &status(9, &[duplicate]));
        assert_eq!(replaced, Ok(vec![]));
    }
}
