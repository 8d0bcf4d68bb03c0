//! The simulated network, which is the same for all libraries: delay, loss, partitions and traffic
//! counters.

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::peer::Micros;

/// The minimum delay. An exponentially distributed delay is added to it, up to `MOST_ABOVE`.
const LEAST: Micros = 200;
const MEAN_ABOVE: f64 = 300.0;
const MOST_ABOVE: f64 = 20_000.0;

/// Counts all datagrams sent, including lost ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Traffic {
    pub(crate) messages: u64,
    pub(crate) bytes: u64,
    pub(crate) largest: usize,
}

#[derive(Debug)]
pub(crate) struct Network {
    random: SmallRng,
    /// The probability of losing a datagram, regardless of its size.
    loss: f64,
    /// A network partition between the nodes below this index and the rest.
    cut: Option<usize>,
    pub(crate) traffic: Traffic,
}

impl Network {
    pub(crate) fn new(seed: u64, loss: f64) -> Self {
        Self { random: SmallRng::seed_from_u64(seed), loss, cut: None, traffic: Traffic::default() }
    }

    pub(crate) fn cut(&mut self, at: Option<usize>) {
        self.cut = at;
    }

    /// Sends a datagram. Returns its delay, or `None` if it is lost.
    pub(crate) fn carry(&mut self, from: usize, to: usize, bytes: usize) -> Option<Micros> {
        let traffic = &mut self.traffic;
        traffic.messages += 1;
        traffic.bytes += bytes as u64;
        traffic.largest = traffic.largest.max(bytes);
        let (lost, above) = (self.random.random::<f64>() < self.loss, self.random.random::<f64>());
        if lost || self.cut.is_some_and(|cut| (from < cut) != (to < cut)) {
            return None;
        }
        let above = (-(1.0 - above).ln() * MEAN_ABOVE).min(MOST_ABOVE);
        Some(LEAST + above as Micros)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loss_and_delay_match_their_distributions() {
        let mut network = Network::new(1, 0.2);
        let delays: Vec<Micros> = (0..100_000).filter_map(|_| network.carry(0, 1, 10)).collect();
        assert!((79_000..81_000).contains(&delays.len()), "{}", delays.len());
        assert_eq!(network.traffic, Traffic { messages: 100_000, bytes: 1_000_000, largest: 10 });
        let mean = delays.iter().sum::<Micros>() / delays.len() as Micros;
        assert!((490..510).contains(&mean) && delays.iter().all(|delay| *delay >= LEAST), "{mean}");
    }

    #[test]
    fn a_partition_blocks_only_traffic_between_its_sides() {
        let mut network = Network::new(1, 0.0);
        network.cut(Some(2));
        assert!(network.carry(0, 2, 1).is_none() && network.carry(3, 1, 1).is_none());
        assert!(network.carry(0, 1, 1).is_some() && network.carry(3, 2, 1).is_some());
        network.cut(None);
        assert!(network.carry(0, 2, 1).is_some());
    }
}
