//! The local health score of Lifeguard (Dadgar et al. 2018, section IV.A). A higher score means a
//! less healthy node.

const MAX_SCORE: u32 = 8;
/// Missing responses raise the score no higher than this, because the peers may really be dead.
const MAX_UNANSWERED_SCORE: u32 = 2;
/// Minimum number of exchanges in a round for the response rate to be meaningful.
const MIN_EXCHANGES: u32 = 4;

/// How far a node can trust its own observations. All its timeouts are multiplied by
/// [`Health::factor`].
#[derive(Clone, Debug, Default)]
pub(crate) struct Health {
    score: u32,
    /// Exchanges opened with live members since the last round, and responses received since then.
    opened: u32,
    answered: u32,
}

impl Health {
    pub(crate) fn factor(&self) -> u64 {
        u64::from(self.score) + 1
    }

    pub(crate) fn opened(&mut self) {
        self.opened = self.opened.saturating_add(1);
    }

    pub(crate) fn answered(&mut self) {
        self.answered = self.answered.saturating_add(1);
    }

    /// Records that this node was falsely suspected.
    pub(crate) fn accused(&mut self) {
        self.score = (self.score + 1).min(MAX_SCORE);
    }

    /// Starts a round that is `late` whole intervals behind schedule.
    pub(crate) fn round(&mut self, late: u64) {
        let deaf = self.opened >= MIN_EXCHANGES && self.answered < self.opened / 4;
        if late > 0 {
            self.score = (self.score + late.min(3) as u32).min(MAX_SCORE);
        } else if deaf {
            self.score = self.score.max((self.score + 1).min(MAX_UNANSWERED_SCORE));
        } else {
            self.score = self.score.saturating_sub(1);
        }
        (self.opened, self.answered) = (0, 0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn late_rounds_and_accusations_raise_the_score_and_good_rounds_lower_it() {
        let mut health = Health::default();
        assert_eq!(health.factor(), 1);
        health.round(1);
        health.round(100);
        assert_eq!(health.factor(), 5, "one pause counts for at most three");
        (0..20).for_each(|_| health.accused());
        assert_eq!(health.factor(), 9);
        (0..3).for_each(|_| health.round(0));
        assert_eq!(health.factor(), 6);
        (0..30).for_each(|_| health.round(0));
        assert_eq!(health.factor(), 1);
    }

    #[test]
    fn only_a_very_low_response_rate_raises_the_score_up_to_a_cap() {
        let mut health = Health::default();
        let mut round = |opened, answered| {
            (0..opened).for_each(|_| health.opened());
            (0..answered).for_each(|_| health.answered());
            health.round(0);
            health.factor()
        };
        assert_eq!(round(3, 0), 1, "too few exchanges");
        assert_eq!(round(8, 2), 1);
        assert_eq!(round(8, 1), 2);
        assert_eq!(round(8, 0), 3);
        assert_eq!(round(8, 0), 3);
        assert_eq!(round(8, 8), 2);
    }
}
