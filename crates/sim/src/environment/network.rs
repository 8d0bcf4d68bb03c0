//! The network between hosts. It decides the fate of each message from the active partitions, loss
//! rates and broken connections, without inspecting or delivering it.
//!
//! It is harsher than the real TCP streams: it drops, duplicates and reorders individual messages,
//! and delivers some to a process that started after they were sent.

use core::fmt;
use core::time::Duration;
use std::collections::BTreeMap;

use crate::config::MOST_NODES;
use crate::environment::event::HostIndex;
use crate::random::Random;

/// A bit set of hosts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct HostSet(u128);

impl fmt::Debug for HostSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names =
            (0..MOST_NODES).filter(|host| self.contains(*host)).map(|host| format!("n{host}"));
        f.write_str(&names.collect::<Vec<_>>().join(" "))
    }
}

impl HostSet {
    pub(crate) const EMPTY: Self = Self(0);

    pub(crate) fn single(host: HostIndex) -> Self {
        Self(1 << host)
    }

    /// The hosts `0..hosts`.
    pub(crate) fn first(hosts: usize) -> Self {
        (0..hosts).fold(Self::EMPTY, Self::with)
    }

    pub(crate) fn with(self, host: HostIndex) -> Self {
        Self(self.0 | 1 << host)
    }

    pub(crate) fn union(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    pub(crate) fn without(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }

    /// Whether the set contains `host`.
    #[must_use]
    pub fn contains(self, host: usize) -> bool {
        host < MOST_NODES && self.0 >> host & 1 == 1
    }

    /// The number of hosts in the set.
    #[must_use]
    pub fn len(self) -> usize {
        self.0.count_ones() as usize
    }

    /// Whether the set is empty.
    #[must_use]
    pub fn is_empty(self) -> bool {
        self.0 == 0
    }
}

/// A network partition between two groups of hosts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cut {
    /// The senders whose messages to `to` are dropped.
    pub from: HostSet,
    /// The receivers that `from` cannot reach.
    pub to: HostSet,
    /// Whether messages in the opposite direction are dropped too.
    pub both_ways: bool,
    /// Whether connections are reset and refused, so that senders notice. Otherwise messages are
    /// dropped silently.
    pub reset: bool,
}

impl fmt::Display for Cut {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let arrow = if self.both_ways || self.reset { "<->" } else { "->" };
        let how = if self.reset { "connections reset" } else { "silent drops" };
        write!(f, "network partition {:?} {arrow} {:?}, {how}", self.from, self.to)
    }
}

impl Cut {
    fn covers(&self, from: HostIndex, to: HostIndex) -> bool {
        self.from.contains(from) && self.to.contains(to)
    }

    pub(crate) fn blocks(&self, from: HostIndex, to: HostIndex) -> bool {
        self.covers(from, to) || ((self.both_ways || self.reset) && self.covers(to, from))
    }
}

/// Network degradation, as rates per 1,000 messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Weather {
    /// The rate of dropped messages.
    pub drop: u16,
    /// The rate of duplicated messages.
    pub repeat: u16,
    /// The rate of messages delayed by up to 1.5 seconds.
    pub late: u16,
}

/// The fate of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fate {
    /// The message is dropped silently.
    Lost,
    /// There is no connection, and the sender learns that immediately.
    Unsent,
    /// The message arrives after a delay, and possibly a second time.
    Arrives { after: Duration, again: Option<Duration> },
}

pub(crate) struct Network {
    random: Random,
    cuts: BTreeMap<u32, Cut>,
    storms: BTreeMap<u32, Weather>,
    /// The maximum rates over all active storms.
    weather: Weather,
    /// Per-mille loss rate of client requests and responses.
    lost_clients: u16,
    /// For each host, the peers that it knows to be down.
    refused: Vec<HostSet>,
}

impl Network {
    pub(crate) fn new(random: Random, hosts: usize, lost_clients: u16) -> Self {
        Self {
            random,
            cuts: BTreeMap::new(),
            storms: BTreeMap::new(),
            weather: Weather::default(),
            lost_clients,
            refused: vec![HostSet::EMPTY; hosts],
        }
    }

    /// Decides a message's fate. `may_repeat` is false for messages that rely on streams never
    /// duplicating them.
    pub(crate) fn fate(&mut self, from: HostIndex, to: HostIndex, may_repeat: bool) -> Fate {
        let resets = |cut: &Cut| cut.reset && cut.blocks(from, to);
        if self.refused[from].contains(to) || self.cuts.values().any(resets) {
            return Fate::Unsent;
        }
        if self.cuts.values().any(|cut| cut.blocks(from, to))
            || self.random.permille(self.weather.drop)
        {
            return Fate::Lost;
        }
        let again = (may_repeat && self.random.permille(self.weather.repeat)).then(|| self.delay());
        Fate::Arrives { after: self.delay(), again }
    }

    fn delay(&mut self) -> Duration {
        if self.random.permille(self.weather.late) {
            self.random.millis(20, 1500)
        } else if self.random.permille(20) {
            self.random.millis(2, 30)
        } else {
            self.random.micros(80, 2000)
        }
    }

    /// The one-way latency between a client and a node.
    pub(crate) fn client_delay(&mut self) -> Duration {
        self.random.micros(50, 500)
    }

    /// Decides whether a client request or response is lost, along with its connection.
    pub(crate) fn loses_client(&mut self) -> bool {
        self.random.permille(self.lost_clients)
    }

    /// Decides whether a message in flight is lost when one of its endpoints dies.
    pub(crate) fn dies_with_its_connection(&mut self) -> bool {
        self.random.permille(600)
    }

    /// The delay until a peer notices that a connection is broken.
    pub(crate) fn until_noticed(&mut self) -> Duration {
        if self.random.permille(700) {
            self.random.millis(0, 5)
        } else {
            self.random.millis(5, 800)
        }
    }

    /// Starts a network partition. Returns the host pairs whose connections break.
    pub(crate) fn cut(&mut self, id: u32, cut: Cut) -> Vec<(HostIndex, HostIndex)> {
        self.cuts.insert(id, cut);
        let hosts = self.refused.len();
        let pairs = (0..hosts).flat_map(|a| (0..hosts).map(move |b| (a, b)));
        pairs.filter(|(a, b)| a != b && cut.reset && cut.blocks(*a, *b)).collect()
    }

    pub(crate) fn heal(&mut self, id: u32) {
        self.cuts.remove(&id);
    }

    pub(crate) fn storm(&mut self, id: u32, weather: Weather) {
        self.storms.insert(id, weather);
        self.update_weather();
    }

    pub(crate) fn end_storm(&mut self, id: u32) {
        self.storms.remove(&id);
        self.update_weather();
    }

    fn update_weather(&mut self) {
        let worst = |a: Weather, b: &Weather| Weather {
            drop: a.drop.max(b.drop),
            repeat: a.repeat.max(b.repeat),
            late: a.late.max(b.late),
        };
        self.weather = self.storms.values().fold(Weather::default(), worst);
    }

    /// Records that `at` noticed the death of `gone`. Sends to it fail immediately until it
    /// restarts.
    pub(crate) fn refuse(&mut self, at: HostIndex, gone: HostIndex) {
        self.refused[at] = self.refused[at].with(gone);
    }

    /// Records that a process started on `host`. `down` are the hosts without a process.
    pub(crate) fn started(&mut self, host: HostIndex, down: HostSet) {
        for refused in &mut self.refused {
            *refused = refused.without(HostSet::single(host));
        }
        self.refused[host] = down;
    }

    /// Ends all network faults. Hosts that are down stay unreachable.
    pub(crate) fn clear_faults(&mut self) {
        self.cuts.clear();
        self.storms.clear();
        self.update_weather();
        self.lost_clients = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::random::Purpose;

    fn network() -> Network {
        Network::new(Random::stream(1, Purpose::Network), 3, 0)
    }

    fn arrivals(network: &mut Network, from: HostIndex, to: HostIndex) -> usize {
        (0..100).filter(|_| matches!(network.fate(from, to, true), Fate::Arrives { .. })).count()
    }

    #[test]
    fn a_one_way_partition_drops_one_direction_silently() {
        let mut network = network();
        let cut = Cut {
            from: HostSet::single(0),
            to: HostSet::single(1),
            both_ways: false,
            reset: false,
        };
        assert!(network.cut(1, cut).is_empty());
        assert_eq!(network.fate(0, 1, true), Fate::Lost);
        assert_eq!((arrivals(&mut network, 1, 0), arrivals(&mut network, 0, 2)), (100, 100));
        network.heal(1);
        assert_eq!(arrivals(&mut network, 0, 1), 100);
    }

    #[test]
    fn a_resetting_partition_breaks_connections() {
        let mut network = network();
        let cut = Cut {
            from: HostSet::single(0),
            to: HostSet::first(3).without(HostSet::single(0)),
            both_ways: true,
            reset: true,
        };
        assert_eq!(network.cut(1, cut), [(0, 1), (0, 2), (1, 0), (2, 0)]);
        assert_eq!(
            (network.fate(0, 1, true), network.fate(2, 0, true)),
            (Fate::Unsent, Fate::Unsent)
        );
        network.clear_faults();
        assert_eq!(arrivals(&mut network, 2, 0), 100);
    }

    #[test]
    fn a_dead_process_is_refused_until_it_is_back() {
        let mut network = network();
        network.refuse(0, 2);
        assert_eq!(network.fate(0, 2, true), Fate::Unsent);
        assert_eq!(arrivals(&mut network, 1, 2), 100, "another has not noticed yet");
        network.started(2, HostSet::single(1));
        assert_eq!(arrivals(&mut network, 0, 2), 100);
        assert_eq!(network.fate(2, 1, true), Fate::Unsent);
    }

    #[test]
    fn a_storm_drops_and_duplicates_messages() {
        let mut network = network();
        network.storm(1, Weather { drop: 300, repeat: 100, late: 100 });
        network.storm(2, Weather { drop: 0, repeat: 300, late: 0 });
        let fates: Vec<Fate> = (0..1000).map(|_| network.fate(0, 1, true)).collect();
        assert!(fates.contains(&Fate::Lost));
        assert!(fates.iter().any(|fate| matches!(fate, Fate::Arrives { again: Some(_), .. })));
        assert!(
            (0..1000).all(|_| !matches!(
                network.fate(0, 1, false),
                Fate::Arrives { again: Some(_), .. }
            ))
        );
        network.end_storm(1);
        assert!(
            (0..1000).all(|_| network.fate(0, 1, true) != Fate::Lost),
            "the other storm loses nothing"
        );
    }
}
