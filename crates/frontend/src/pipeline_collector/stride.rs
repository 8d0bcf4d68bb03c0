//! Chooses how many commands of a pipeline go into its next call, with placement `range`.
//!
//! A call within one journal costs one commit, and can be combined with those of other connections.
//! A call across journals is a transaction, so its commands stay in order too. It costs about three
//! commits, locks its keys, and ends before the first key that is not free.

use std::sync::atomic::{AtomicUsize, Ordering};

/// With fewer changes of the journal, calls one after another are as fast as a transaction.
const MIN_CHANGES: usize = 3;
const MIN_COMMANDS: usize = 8;
const MAX_COMMANDS: usize = 1024;

/// The most commands in one connection's next call across journals. It shrinks when such calls end
/// early, because the locks on their remaining keys have only held up other clients.
pub struct Stride(AtomicUsize);

/// What the choice depends on for one command.
#[derive(Clone, Copy)]
pub struct Destination {
    pub journal: u32,
    /// Whether the command may run in a call that another journal coordinates.
    pub may_cross: bool,
}

/// The first commands of a pipeline, which go into one call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Leg {
    pub commands: usize,
    pub crosses_journals: bool,
}

impl Default for Stride {
    fn default() -> Self {
        Self(AtomicUsize::new(MAX_COMMANDS))
    }
}

impl Stride {
    /// Chooses among the waiting commands. A leg within one journal has at most `max_local`.
    pub fn next_leg(
        &self,
        commands: impl Iterator<Item = Destination> + Clone,
        max_local: usize,
    ) -> Leg {
        let first = commands.clone().next().map(|command| command.journal);
        let local = commands.clone().take(max_local);
        let local = local.take_while(|command| Some(command.journal) == first).count();
        let within = Leg { commands: local, crosses_journals: false };
        if local == max_local {
            return within;
        }
        let mut across = Leg { commands: 0, crosses_journals: true };
        let mut changes = 0;
        let mut previous = first;
        let limit = self.0.load(Ordering::Relaxed);
        for command in commands.take(limit).take_while(|command| command.may_cross) {
            across.commands += 1;
            if previous.replace(command.journal) != Some(command.journal) {
                changes += 1;
            }
        }
        if changes >= MIN_CHANGES { across } else { within }
    }

    /// Notes how many commands of a leg have run.
    pub fn on_finished(&self, leg: Leg, answered: usize) {
        let limit = self.0.load(Ordering::Relaxed);
        let next = if leg.crosses_journals && answered < leg.commands {
            (2 * answered).max(leg.commands / 4)
        } else {
            limit + answered
        };
        self.0.store(next.clamp(MIN_COMMANDS, MAX_COMMANDS), Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each letter is a command's journal. A command with a capital one may not cross.
    fn leg(stride: &Stride, commands: &str) -> (usize, bool) {
        let destinations = commands.chars().map(|letter| Destination {
            journal: letter.to_ascii_lowercase().into(),
            may_cross: letter.is_lowercase(),
        });
        let leg = stride.next_leg(destinations, 4);
        (leg.commands, leg.crosses_journals)
    }

    #[test]
    fn a_call_crosses_journals_only_if_that_saves_commits() {
        let stride = Stride::default();
        assert_eq!(leg(&stride, "aabbc"), (2, false));
        assert_eq!(leg(&stride, "aabbca"), (6, true));
        assert_eq!(leg(&stride, "aaaaabcd"), (4, false));
        assert_eq!(leg(&stride, "ababAbab"), (4, true));
        assert_eq!(leg(&stride, "Aababab"), (2, false));
    }

    #[test]
    fn calls_shrink_while_they_end_early_and_then_grow_again() {
        let stride = Stride::default();
        let pipeline = "ab".repeat(MAX_COMMANDS);
        let run = |most: usize| {
            let (commands, crosses_journals) = leg(&stride, &pipeline);
            stride.on_finished(Leg { commands, crosses_journals }, commands.min(most));
            commands
        };
        assert_eq!([1; 6].map(run), [1024, 256, 64, 16, 8, 8]);
        assert_eq!([usize::MAX; 4].map(run), [8, 16, 32, 64]);
    }
}
