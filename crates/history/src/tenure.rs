//! Actor incarnations ("tenures"): checks the rules by which an actor issues dots. The caller
//! reports each new dot and answers a query about the state that it is based on. The checker keeps
//! none of the store's state.
//!
//! A context holds one dot per actor, which covers all of that actor's earlier dots on the key. So
//! a record with a dot must have absorbed (hold or supersede) every earlier dot of the same actor
//! on that key: the prefix rule. An actor that loses state breaks this rule. Suppose that a
//! coordinator's last write reached other replicas but not its own disk. After a restart it issues
//! a later dot on a state without the earlier one, and a context with the later dot then erases a
//! write that no client saw. An actor must therefore be a single incarnation, with a new id at
//! every process start and whenever state may have been lost.
//!
//! Sources: Preguiça, Baquero, Almeida, Fonte, Gonçalves, "Dotted Version Vectors: Logical Clocks
//! for Optimistic Replication" (2010), for dots and contexts; issue 679 of Riak's `riak_kv` for the
//! scenario above and its fix, per-key actor epochs.

use core::fmt;
use std::collections::BTreeMap;

/// Checks the dots that actors issue, keeping the latest dot per actor and key.
///
/// ```
/// use kvorum_history::tenure::{Rule, Tenures};
///
/// let mut tenures = Tenures::default();
/// tenures.minted(&"a1", &"cart", 5, |_| unreachable!("there is no earlier dot"));
/// tenures.minted(&"a1", &"cart", 8, |earlier| *earlier == 5);
/// assert!(tenures.broken().is_empty());
/// // The process restarts as the same actor, and has lost both.
/// tenures.minted(&"a1", &"cart", 9, |_| false);
/// assert_eq!(tenures.broken()[0].rule, Rule::Prefix);
/// ```
#[derive(Clone, Debug)]
pub struct Tenures<A, K, T> {
    last: BTreeMap<A, BTreeMap<K, T>>,
    broken: Vec<Broken<A, K, T>>,
}

/// A dot that violates a rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Broken<A, K, T> {
    /// The violated rule.
    pub rule: Rule,
    /// The actor that issued the dot.
    pub actor: A,
    /// The key.
    pub key: K,
    /// The actor's previous latest dot on the key.
    pub earlier: T,
    /// The new dot.
    pub time: T,
}

/// A rule for issuing dots.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Rule {
    /// An actor's dots on a key strictly increase, so each dot identifies one write.
    Increasing,
    /// The state that a dot is based on has absorbed the actor's earlier dots on the key.
    Prefix,
}

impl<A, K, T> Default for Tenures<A, K, T> {
    fn default() -> Self {
        Self { last: BTreeMap::new(), broken: Vec::new() }
    }
}

impl<A: Ord + Clone, K: Ord + Clone, T: Ord + Clone> Tenures<A, K, T> {
    /// Records that a coordinator issued the dot (`actor`, `time`) on a key. If the actor has an
    /// earlier dot, `has_absorbed` must return whether the underlying state holds or supersedes it.
    /// Checking the latest dot suffices, by induction.
    ///
    /// O(log(actors) + log(keys)) and one call of `has_absorbed` at most.
    pub fn minted(&mut self, actor: &A, key: &K, time: T, has_absorbed: impl FnOnce(&T) -> bool) {
        if !self.last.contains_key(actor) {
            self.last.insert(actor.clone(), BTreeMap::new());
        }
        let keys = self.last.get_mut(actor).expect("inserted above");
        let Some(earlier) = keys.get_mut(key) else {
            keys.insert(key.clone(), time);
            return;
        };
        let rule = if time <= *earlier {
            Some(Rule::Increasing)
        } else {
            (!has_absorbed(earlier)).then_some(Rule::Prefix)
        };
        if let Some(rule) = rule {
            let (actor, key) = (actor.clone(), key.clone());
            self.broken.push(Broken {
                rule,
                actor,
                key,
                earlier: earlier.clone(),
                time: time.clone(),
            });
        }
        if time > *earlier {
            *earlier = time;
        }
    }

    /// The dots that break a rule, in the order in which they were minted.
    #[must_use]
    pub fn broken(&self) -> &[Broken<A, K, T>] {
        &self.broken
    }
}

impl<A: fmt::Debug, K: fmt::Debug, T: fmt::Debug> fmt::Display for Broken<A, K, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { rule, actor, key, earlier, time } = self;
        writeln!(f, "actor {actor:?} minted a dot on {key:?}")?;
        writeln!(f, "  at          {time:?}")?;
        writeln!(f, "  previous    {earlier:?}")?;
        f.write_str(match rule {
            Rule::Increasing => "  which is not earlier",
            Rule::Prefix => "  which the underlying state had not absorbed",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn increasing_dots_that_absorb_their_predecessors_pass() {
        let mut tenures = Tenures::default();
        for time in 1..5 {
            tenures.minted(&'a', &"k", time, |earlier| *earlier == time - 1);
        }
        tenures.minted(&'b', &"k", 1, |_| false);
        tenures.minted(&'a', &"l", 1, |_| false);
        assert_eq!(tenures.broken(), [], "other actors and keys are independent");
    }

    #[test]
    fn a_dot_upon_a_state_without_the_earlier_one_breaks_the_prefix_rule() {
        let mut tenures = Tenures::default();
        tenures.minted(&'a', &"k", 1, |_| true);
        tenures.minted(&'a', &"k", 2, |_| false);
        let broken = Broken { rule: Rule::Prefix, actor: 'a', key: "k", earlier: 1, time: 2 };
        assert_eq!(tenures.broken(), [broken]);
        assert_eq!(
            tenures.broken()[0].to_string(),
            "actor 'a' minted a dot on \"k\"\n  at          2\n  previous    1\n  which the \
             underlying state had not absorbed"
        );
    }

    #[test]
    fn a_dot_that_repeats_or_goes_back_is_found_and_the_largest_stays_the_last() {
        let mut tenures = Tenures::default();
        for time in [5, 5, 3, 4, 6] {
            tenures.minted(&'a', &"k", time, |earlier| *earlier == 5);
        }
        let times: Vec<_> = tenures
            .broken()
            .iter()
            .map(|broken| (broken.rule, broken.earlier, broken.time))
            .collect();
        assert_eq!(times, [5, 3, 4].map(|time| (Rule::Increasing, 5, time)));
    }

    /// Models a coordinator whose disk loses the last write at each restart. The rules hold with a
    /// new actor per start, and fail with a permanent one.
    #[test]
    fn a_new_actor_at_every_start_keeps_the_prefix_rule_and_an_old_one_breaks_it() {
        for new_at_every_start in [true, false] {
            let mut tenures = Tenures::default();
            let (mut state, mut actor) = (Vec::new(), 0);
            for time in 0..40_u64 {
                if time % 5 == 4 {
                    // The disk loses the last dot, which another replica already has.
                    state.pop();
                    actor += u64::from(new_at_every_start);
                }
                tenures.minted(&actor, &"k", time, |earlier| state.contains(&(actor, *earlier)));
                state.push((actor, time));
            }
            assert_eq!(tenures.broken().len(), if new_at_every_start { 0 } else { 8 });
        }
    }
}
