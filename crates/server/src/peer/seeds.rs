//! Diagnoses seeds that are unreachable, are not a node's peer port, or are this node itself.
//! Control connections report their outcomes here, and this module decides when to warn. Once a
//! seed has been reached, gossip tracks it like any other member.

use std::collections::BTreeMap;
use std::time::Duration;

use kvorum_cluster::Address;

/// The delay before the first warning, since nodes that start together may not all be up yet.
const GRACE: Duration = Duration::from_secs(3);
/// The interval before a warning is repeated. It doubles each time, up to the maximum.
const FIRST_WARNING_INTERVAL: Duration = Duration::from_secs(60);
const MAX_WARNING_INTERVAL: Duration = Duration::from_secs(3600);

/// The outcome of connecting to a seed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Contact {
    /// A node, which either accepted the connection or gave its reason for rejecting it.
    Node,
    /// This process: the seed is its own address.
    Itself,
    /// No connection, with the reason.
    Unreachable(String),
    /// A server that is not a node's peer port, with its response.
    NotAPeer(String),
}

/// A message to log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum SeedNotice {
    /// Informational.
    Note(String),
    /// Needs the operator's attention.
    Warning(String),
}

/// The seeds that have not been reached yet.
#[derive(Debug)]
pub(crate) struct Seeds {
    waiting: BTreeMap<Address, Failures>,
}

#[derive(Debug, Default)]
struct Failures {
    since: Option<Duration>,
    /// After the first warning: when the next one is due, and the interval that follows it.
    next: Option<(Duration, Duration)>,
}

impl Seeds {
    /// `own` is this node's advertised peer address.
    pub(crate) fn new(
        seeds: impl IntoIterator<Item = Address>,
        own: &str,
    ) -> (Self, Option<SeedNotice>) {
        let (mine, waiting): (Vec<Address>, Vec<Address>) =
            seeds.into_iter().partition(|seed| **seed == *own);
        let waiting = waiting.into_iter().map(|seed| (seed, Failures::default())).collect();
        let notice = (!mine.is_empty()).then(|| itself(own));
        (Self { waiting }, notice)
    }

    /// Records the outcome of a connection attempt, and returns a message if one is due.
    pub(crate) fn on_contact(
        &mut self,
        address: &Address,
        contact: Contact,
        now: Duration,
    ) -> Option<SeedNotice> {
        let failures = self.waiting.get_mut(address)?;
        let what = match contact {
            Contact::Node => {
                self.waiting.remove(address);
                return None;
            }
            Contact::Itself => {
                self.waiting.remove(address);
                return Some(itself(address));
            }
            Contact::Unreachable(why) => format!(
                "the seed {address} cannot be reached: {why}; check that the node is running and \
                 that this is its --peer-advertise address; retrying"
            ),
            Contact::NotAPeer(why) => format!(
                "the seed {address} is not the peer port of a node: {why}; use its --peer-listen \
                 port, not its --listen or --http-listen port"
            ),
        };
        let since = *failures.since.get_or_insert(now);
        let (due, pause) =
            failures.next.unwrap_or((since.saturating_add(GRACE), FIRST_WARNING_INTERVAL));
        if now < due {
            return None;
        }
        failures.next = Some((now.saturating_add(pause), (pause * 2).min(MAX_WARNING_INTERVAL)));
        Some(SeedNotice::Warning(what))
    }
}

/// Not a warning: all nodes may share one seed list.
fn itself(address: &str) -> SeedNotice {
    SeedNotice::Note(format!("the seed {address} is this node itself"))
}

impl SeedNotice {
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
        let (seeds, notice) = Seeds::new(names.iter().map(|name| Address::from(*name)), "me:1");
        assert_eq!(notice, None);
        seeds
    }

    #[test]
    fn warnings_about_a_dead_seed_back_off() {
        let mut seeds = seeds(&["a:1", "b:1"]);
        let rejected = || Contact::Unreachable("connection refused".to_owned());
        let message: Vec<u64> = (0..20_000)
            .filter(|second| {
                seeds.on_contact(&"a:1".into(), rejected(), seconds(*second)).is_some()
            })
            .collect();
        assert_eq!(message, [3, 63, 183, 423, 903, 1863, 3783, 7383, 10983, 14583, 18183]);
        assert_eq!(
            seeds.on_contact(&"b:1".into(), rejected(), seconds(20_000)),
            None,
            "each seed has its own timer"
        );
        let Some(SeedNotice::Warning(message)) =
            seeds.on_contact(&"b:1".into(), rejected(), seconds(20_003))
        else {
            panic!()
        };
        assert!(
            message.contains("b:1")
                && message.contains("connection refused")
                && message.contains("--peer-advertise")
        );
    }

    #[test]
    fn reached_seeds_and_other_addresses_cause_no_warning() {
        let mut seeds = seeds(&["a:1"]);
        assert_eq!(
            seeds.on_contact(&"a:1".into(), Contact::Unreachable(String::new()), seconds(1)),
            None
        );
        assert_eq!(seeds.on_contact(&"a:1".into(), Contact::Node, seconds(2)), None);
        for address in ["a:1", "c:1"] {
            assert_eq!(
                seeds.on_contact(
                    &address.into(),
                    Contact::Unreachable(String::new()),
                    seconds(1000)
                ),
                None
            );
        }
    }

    #[test]
    fn a_wrong_port_is_diagnosed() {
        let mut seeds = seeds(&["a:1"]);
        seeds.on_contact(
            &"a:1".into(),
            Contact::NotAPeer("unknown service".to_owned()),
            seconds(0),
        );
        let notice = seeds.on_contact(
            &"a:1".into(),
            Contact::NotAPeer("unknown service".to_owned()),
            seconds(9),
        );
        let Some(SeedNotice::Warning(message)) = notice else { panic!("{notice:?}") };
        assert!(
            message.contains("a:1")
                && message.contains("unknown service")
                && message.contains("--peer-listen"),
            "{message}"
        );
    }

    #[test]
    fn a_node_may_be_its_own_seed() {
        let own = ["me:1", "a:1"].map(Address::from);
        assert!(matches!(Seeds::new(own, "me:1").1, Some(SeedNotice::Note(_))));
        // Under an alias, the node recognises itself when it connects.
        let mut two = seeds(&["alias:1", "a:1"]);
        assert!(matches!(
            two.on_contact(&"alias:1".into(), Contact::Itself, seconds(0)),
            Some(SeedNotice::Note(_))
        ));
    }
}
