//! Error messages for requests that miss their quorum: how many replicas are needed, which are
//! missing and why, and the remedy. Operators read these during incidents, so each fact appears
//! once. The failure's kind conveys the outcome.

use core::num::NonZeroU8;

use kvorum_quorum::{Level, Outcome, QuorumSet, ReplicaSet, Requirement};

use super::preference::Preference;
use crate::{FailureKind, RequestError};

/// The state of each replica when a request failed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Standing {
    pub(crate) answered: ReplicaSet,
    /// Replicas that rejected the request or were unreachable.
    pub(crate) failed: ReplicaSet,
    /// Replicas that were contacted but did not respond.
    pub(crate) silent: ReplicaSet,
    pub(crate) outcome: Outcome,
}

impl Preference {
    /// Checks, before anything is sent, that the live replicas and available fallbacks can meet the
    /// quorum.
    ///
    /// # Errors
    /// Names the replicas that are down, and the remedy. `min_replicas` is the lowest level to
    /// suggest, if a lower level would help.
    pub(crate) fn enough_are_up(
        &self,
        requirement: &Requirement,
        fallbacks: usize,
        min_replicas: Option<u8>,
    ) -> Result<(), RequestError> {
        let up = self.all().difference(self.down());
        if requirement.is_met(up) {
            return Ok(());
        }
        let shortfall = requirement.missing(up);
        if shortfall <= fallbacks {
            return Ok(());
        }
        let message = self.too_few_are_up(requirement, shortfall - fallbacks, min_replicas);
        Err(RequestError::new(FailureKind::Rejected, message))
    }

    /// The message for a request that is `shortfall` replicas short of its requirement.
    /// `min_replicas` is the lowest level to suggest, if a lower level would help.
    fn too_few_are_up(
        &self,
        requirement: &Requirement,
        shortfall: usize,
        min_replicas: Option<u8>,
    ) -> String {
        let need = requirement.minimum();
        let up = self.all().difference(self.down());
        let level = lower_level(up.len(), need, min_replicas);
        let outage = self.describe_outage(requirement, shortfall);
        format!("needs {need} of {} replicas; {outage}{level}", self.len())
    }

    /// The cause and its remedies, if `shortfall` of the replicas that are down are required:
    /// `n2 and n3 are down. Start one`.
    pub(crate) fn describe_outage(&self, requirement: &Requirement, shortfall: usize) -> String {
        let down = self.down();
        let start = match (down.len(), shortfall) {
            (0 | 1, _) => "Start it".to_owned(),
            (_, 0 | 1) => "Start one".to_owned(),
            (all, shortfall) if shortfall >= all => "Start them".to_owned(),
            (_, shortfall) => format!("Start {shortfall} of them"),
        };
        let down = self.describe_down();
        let centre = self.needed_centre(requirement).unwrap_or_default();
        format!("{down}{centre}. {start}")
    }

    /// The cause and its remedies, if a majority is out of reach because of one data centre.
    fn needed_centre(&self, requirement: &Requirement) -> Option<String> {
        let majority = QuorumSet { members: self.all(), need: (self.len() / 2 + 1) as u8 };
        if !requirement.sets().contains(&majority) {
            return None;
        }
        let centre = self.missing_centre()?;
        Some(format!(
            ", so data centre {centre} is down, and this keyspace needs it. To survive that, add \
             a third data centre, or run `kvctl keyspace alter NAME -r local_quorum -w \
             local_quorum`, after which reads can miss writes from other data centres"
        ))
    }

    /// The message for a request that failed after it was sent: `needs 2 of 3 replicas; n2 is down,
    /// n3 did not respond in time`.
    pub(crate) fn too_few_answered(&self, need: usize, standing: Standing) -> String {
        let missing = self.missing(standing);
        let separator = if missing.is_empty() { "" } else { "; " };
        format!("needs {need} of {} replicas{separator}{missing}", self.len())
    }

    /// `n1 and n2 are down`.
    pub(crate) fn describe_down(&self) -> String {
        let down = self.down();
        format!("{} {} down", self.names(down), are(down))
    }

    /// `n1 and n2 are recovering`.
    pub(crate) fn describe_recovering(&self, silent: ReplicaSet) -> String {
        format!("{} {} recovering", self.names(silent), are(silent))
    }

    /// Lists the missing replicas by reason: `n2 and n3 are down, n4 failed`.
    pub(crate) fn missing(&self, standing: Standing) -> String {
        let Standing { answered, failed, silent, outcome } = standing;
        let down = self.down().difference(answered);
        let failed = failed.difference(answered.union(down));
        let recovering: ReplicaSet =
            failed.iter().filter(|position| self.replica(*position).silent).collect();
        let failed = failed.difference(recovering);
        // If the request failed early, the remaining replicas had no time to respond and are not
        // listed.
        let is_late = outcome == Outcome::TimedOut;
        let silent = if is_late {
            silent.difference(answered.union(down).union(failed))
        } else {
            ReplicaSet::EMPTY
        };
        let groups = [
            (down, format!("{} down", are(down))),
            (recovering, format!("{} recovering", are(recovering))),
            (failed, "failed".to_owned()),
            (silent, "did not respond in time".to_owned()),
        ];
        let listed = groups.iter().filter(|(members, _)| !members.is_empty());
        listed
            .map(|(members, reason)| format!("{} {reason}", self.names(*members)))
            .collect::<Vec<_>>()
            .join(", ")
    }

    /// `n1`, `n1 and n2`, `n1, n2 and n3`.
    fn names(&self, members: ReplicaSet) -> String {
        let mut names: Vec<String> = members.iter().map(|position| self.name(position)).collect();
        names.sort_unstable();
        let last = names.pop().unwrap_or_default();
        if names.is_empty() { last } else { format!("{} and {last}", names.join(", ")) }
    }
}

fn are(members: ReplicaSet) -> &'static str {
    if members.len() == 1 { "is" } else { "are" }
}

/// Suggests a lower level that `available` replicas can meet, if the keyspace allows it.
pub(crate) fn lower_level(available: usize, need: usize, min_replicas: Option<u8>) -> String {
    let available = u8::try_from(available).ok().and_then(NonZeroU8::new);
    let available = available.filter(|available| {
        usize::from(available.get()) < need
            && min_replicas.is_some_and(|min_replicas| available.get() >= min_replicas)
    });
    let level = available.map(|available| match available.get() {
        1 => Level::One,
        2 => Level::Two,
        3 => Level::Three,
        _ => Level::Number(available),
    });
    level.map_or_default(|level| format!(", or use level `{level}`"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lower_level_is_offered_only_where_it_helps_and_is_allowed() {
        assert_eq!(lower_level(1, 2, Some(1)), ", or use level `one`");
        assert_eq!(lower_level(4, 5, Some(1)), ", or use level `4`");
        for (available, need, min_replicas) in
            [(0, 2, Some(1)), (1, 2, Some(2)), (1, 2, None), (2, 2, Some(1))]
        {
            assert_eq!(
                lower_level(available, need, min_replicas),
                "",
                "{available} of {need}, at least {min_replicas:?}"
            );
        }
    }
}
