//! Diagnoses seeds that are unreachable, are not a node's peer port, or are this node itself.
//! Control connections report their outcomes here, and this module decides when to warn. Once a
//! seed has been reached, gossip tracks it like any other member.

use std::collections::BTreeMap;
use std::time::Duration;

use kvorum_node::Address;

/// The delay before the first warning, since nodes that start together may not all be up yet.
const GRACE: Duration = Duration::from_secs(3);
/// The interval before a warning is repeated. It doubles each time, up to the maximum.
const FIRST_PAUSE: Duration = Duration::from_secs(60);
const LAST_PAUSE: Duration = Duration::from_secs(3600);

/// The outcome of connecting to a seed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Met {
    /// A node, which either accepted the connection or gave its reason for rejecting it.
    Node,
    /// This process: the seed is its own address.
    Itself,
    /// No connection, with the reason.
    Nobody(String),
    /// A server that is not a node's peer port, with its response.
    Stranger(String),
}

/// A message to log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Word {
    /// Informational.
    Note(String),
    /// Needs the operator's attention.
    Warning(String),
}

/// The seeds that have not been reached yet.
#[derive(Debug)]
pub(crate) struct Seeds {
    waiting: BTreeMap<Address, Trouble>,
}

#[derive(Debug, Default)]
struct Trouble {
    since: Option<Duration>,
    /// After the first warning: when the next one is due, and the interval that follows it.
    next: Option<(Duration, Duration)>,
}

impl Seeds {
    /// `own` is this node's advertised peer address.
    pub(crate) fn new(seeds: impl IntoIterator<Item = Address>, own: &str) -> (Self, Option<Word>) {
        let (mine, waiting): (Vec<Address>, Vec<Address>) =
            seeds.into_iter().partition(|seed| **seed == *own);
        let waiting = waiting.into_iter().map(|seed| (seed, Trouble::default())).collect();
        let word = (!mine.is_empty()).then(|| itself(own));
        (Self { waiting }, word)
    }

    /// Records the outcome of a connection attempt, and returns a message if one is due.
    pub(crate) fn met(&mut self, address: &Address, met: Met, now: Duration) -> Option<Word> {
        let trouble = self.waiting.get_mut(address)?;
        let what = match met {
            Met::Node => {
                self.waiting.remove(address);
                return None;
            }
            Met::Itself => {
                self.waiting.remove(address);
                return Some(itself(address));
            }
            Met::Nobody(why) => format!(
                "the seed {address} cannot be reached: {why}; check that the node is running and \
                 that this is its --peer-advertise address; retrying"
            ),
            Met::Stranger(why) => format!(
                "the seed {address} is not the peer port of a node: {why}; use its --peer-listen \
                 port, not its --listen or --http-listen port"
            ),
        };
        let since = *trouble.since.get_or_insert(now);
        let (due, pause) = trouble.next.unwrap_or((since.saturating_add(GRACE), FIRST_PAUSE));
        if now < due {
            return None;
        }
        trouble.next = Some((now.saturating_add(pause), (pause * 2).min(LAST_PAUSE)));
        Some(Word::Warning(what))
    }
}

/// Not a warning: all nodes may share one seed list.
fn itself(address: &str) -> Word {
    Word::Note(format!("the seed {address} is this node itself"))
}

impl Word {
    pub(crate) fn log(&self) {
        match self {
            Self::Note(note) => tracing::info!("{note}"),
            Self::Warning(warning) => tracing::warn!("{warning}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn seconds(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    fn seeds(names: &[&str]) -> Seeds {
        let (seeds, word) = Seeds::new(names.iter().map(|name| Address::from(*name)), "me:1");
        assert_eq!(word, None);
        seeds
    }

    #[test]
    fn a_dead_seed_is_told_after_a_moment_and_then_ever_more_seldom() {
        let mut seeds = seeds(&["a:1", "b:1"]);
        let refused = || Met::Nobody("connection refused".to_owned());
        let told: Vec<u64> = (0..20_000)
            .filter(|second| seeds.met(&"a:1".into(), refused(), seconds(*second)).is_some())
            .collect();
        assert_eq!(told, [3, 63, 183, 423, 903, 1863, 3783, 7383, 10983, 14583, 18183]);
        assert_eq!(
            seeds.met(&"b:1".into(), refused(), seconds(20_000)),
            None,
            "each seed has its own timer"
        );
        let Some(Word::Warning(told)) = seeds.met(&"b:1".into(), refused(), seconds(20_003)) else {
            panic!()
        };
        assert!(
            told.contains("b:1")
                && told.contains("connection refused")
                && told.contains("--peer-advertise")
        );
    }

    #[test]
    fn a_seed_that_was_reached_or_never_was_one_is_no_trouble() {
        let mut seeds = seeds(&["a:1"]);
        assert_eq!(seeds.met(&"a:1".into(), Met::Nobody(String::new()), seconds(1)), None);
        assert_eq!(seeds.met(&"a:1".into(), Met::Node, seconds(2)), None);
        for address in ["a:1", "c:1"] {
            assert_eq!(seeds.met(&address.into(), Met::Nobody(String::new()), seconds(1000)), None);
        }
    }

    #[test]
    fn a_wrong_port_is_told_as_such() {
        let mut seeds = seeds(&["a:1"]);
        seeds.met(&"a:1".into(), Met::Stranger("unknown service".to_owned()), seconds(0));
        let word =
            seeds.met(&"a:1".into(), Met::Stranger("unknown service".to_owned()), seconds(9));
        let Some(Word::Warning(told)) = word else { panic!("{word:?}") };
        assert!(
            told.contains("a:1")
                && told.contains("unknown service")
                && told.contains("--peer-listen"),
            "{told}"
        );
    }

    #[test]
    fn a_node_among_its_own_seeds_is_no_trouble() {
        let own = ["me:1", "a:1"].map(Address::from);
        assert!(matches!(Seeds::new(own, "me:1").1, Some(Word::Note(_))));
        // Under an alias, the node recognises itself when it connects.
        let mut two = seeds(&["alias:1", "a:1"]);
        assert!(matches!(two.met(&"alias:1".into(), Met::Itself, seconds(0)), Some(Word::Note(_))));
    }
}
