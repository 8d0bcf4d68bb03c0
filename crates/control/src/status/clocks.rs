//! What operators learn about clocks that differ.

use super::Inspector;
use crate::{Problem, ProblemKind};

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

    pub(super) fn clock_warnings(&self) -> Vec<String> {
        Vec::new()
    }
}
