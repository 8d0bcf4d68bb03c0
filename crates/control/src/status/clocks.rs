//! What operators learn about clocks that differ.

use kvorum_record::NodeId;

use super::Inspector;
use crate::{Problem, ProblemKind};

/// A larger difference between two clocks is worth a warning. Peers' clocks are known only to about
/// a second.
const MAX_SKEW_MS: u64 = 3000;
/// The most nodes that a warning names on each side.
const MAX_NAMED: usize = 5;

impl Inspector<'_> {
    pub(super) fn clock_disagreement(&self) -> Option<Problem> {
        let members = self.topo.members;
        let (peer, ahead_ms) = self.clock.disagreement(members, self.cx.now())?;
        let ids = if ahead_ms > 0 { [peer, self.topo.me] } else { [self.topo.me, peer] };
        let [ahead, behind] = ids.map(|id| members.name_of(id));
        let message = format!(
            "{ahead}'s clock is {} s ahead of {behind}'s, and no third node is in contact to tell \
             which is wrong: check the time (NTP) on both",
            (ahead_ms.unsigned_abs() + 500) / 1000
        );
        Some(Problem::new(ProblemKind::ClocksDisagree, None, message))
    }

    /// Warns of clocks that differ, but not by enough to stop a minority, and explains a tie.
    pub(super) fn clock_warnings(&self) -> Vec<String> {
        let members = self.topo.members;
        let now = self.cx.now();
        let is_tied = self.clock.is_tied(now);
        let mut clocks = Vec::new();
        for (member, meta) in self.topo.remaining() {
            let id = *member.id();
            let is_me = id == self.topo.me;
            let clock =
                if is_me { Some(now.wall_at_zero_ms()) } else { members.clock_at_zero_ms(id) };
            // A clock that is known to be wrong is reported as that.
            if let Some(clock) = clock
                && member.state().is_live()
                && (is_tied || !meta.clock_wrong)
            {
                clocks.push((clock, id));
            }
        }
        clocks.sort_unstable();
        let gap = |at: &usize| clocks[*at].0.abs_diff(clocks[at - 1].0);
        let Some(split) = (1..clocks.len()).max_by_key(gap) else { return Vec::new() };
        let skew_ms = clocks[clocks.len() - 1].0.abs_diff(clocks[0].0);
        if skew_ms <= MAX_SKEW_MS || self.clock_disagreement().is_some() {
            return Vec::new();
        }
        let (behind, ahead) = clocks.split_at(split);
        let consequence = if is_tied {
            "neither half is a majority, so it is unknown which is wrong, and only one of them \
             coordinates writes"
        } else {
            "TTLs can end that much too early, and at local levels an earlier write can win"
        };
        vec![format!(
            "the clocks of {} are up to {} s ahead of those of {}: {consequence}; check the time \
             (NTP)",
            self.names(ahead),
            (skew_ms + 500) / 1000,
            self.names(behind),
        )]
    }

    fn names(&self, clocks: &[(i64, NodeId)]) -> String {
        let mut names: Vec<_> =
            clocks.iter().map(|(_, id)| self.topo.members.name_of(*id)).collect();
        alphanumeric_sort::sort_str_slice(&mut names);
        match names.len().saturating_sub(MAX_NAMED) {
            0 => names.join(", "),
            more => format!("{} and {more} more", names[..MAX_NAMED].join(", ")),
        }
    }
}
