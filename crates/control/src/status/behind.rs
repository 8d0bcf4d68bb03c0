//! The members that have missed writes, and are fetching them.

use core::time::Duration;

use kvorum_cluster::{CatchUpProgress, PeerBacklog};

use super::Inspector;
use crate::{Problem, ProblemKind};

impl Inspector<'_> {
    pub(super) fn members_behind(&self) -> Vec<Problem> {
        let members = self.topo.members;
        let Some(layout) = self.topo.layout() else { return Vec::new() };
        let backlogs = members.backlogs();
        let mut problems = Vec::new();
        let mut by_name: Vec<_> = layout.members().iter().collect();
        by_name.sort_by(|one, other| alphanumeric_sort::compare_str(&*one.name, &*other.name));
        for member in by_name {
            // A node that is down or recovering is reported as that.
            let is_recovering =
                members.meta_of(&member.id).is_some_and(|meta| meta.in_doubt.is_some());
            if !members.is_live(member.id) || layout.is_removed(member.id) || is_recovering {
                continue;
            }
            let own = backlogs.iter().filter(|backlog| backlog.node == member.id);
            let Some(backlog) = own.copied().reduce(widest) else { continue };
            let age = Duration::from_millis(self.cx.now().unix_ms.saturating_sub(backlog.since_ms));
            let progress = members.catch_up_progress(member.id);
            let message = format!(
                "{} is behind: it lacks writes of the last {} in {} of its {} partitions; {}",
                member.name,
                roughly(age),
                progress.map_or(backlog.partitions, |progress| progress.left.max(1)),
                layout.share(member.id),
                outlook(progress),
            );
            problems.push(Problem::new(ProblemKind::Behind, Some(&member.name), message));
        }
        problems
    }
}

/// Combines what two members know of one peer. They mostly mean the same partitions.
fn widest(one: PeerBacklog, other: PeerBacklog) -> PeerBacklog {
    PeerBacklog {
        node: one.node,
        partitions: one.partitions.max(other.partitions),
        since_ms: one.since_ms.min(other.since_ms),
    }
}

/// What is left, if the remaining partitions are like the finished ones.
fn outlook(progress: Option<CatchUpProgress>) -> String {
    match progress {
        Some(CatchUpProgress { done: done @ 1.., left, keys, elapsed }) => format!(
            "repair has fetched {keys} keys, and needs about {} more",
            roughly((elapsed / done).saturating_mul(left))
        ),
        Some(CatchUpProgress { keys, .. }) => format!("repair has fetched {keys} keys so far"),
        None => "repair is comparing them".to_owned(),
    }
}

fn roughly(time: Duration) -> String {
    match time.as_secs() {
        seconds @ ..120 => format!("{} s", seconds.max(1)),
        seconds @ ..7200 => format!("{} min", seconds.div_ceil(60)),
        seconds => format!("{} h", seconds.div_ceil(3600)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_that_is_left_follows_the_finished_partitions() {
        let elapsed = Duration::from_secs(60);
        let progress = CatchUpProgress { done: 64, left: 192, keys: 5000, elapsed };
        assert_eq!(
            outlook(Some(progress)),
            "repair has fetched 5000 keys, and needs about 3 min more"
        );
        let begun = CatchUpProgress { done: 0, ..progress };
        assert_eq!(outlook(Some(begun)), "repair has fetched 5000 keys so far");
    }
}
