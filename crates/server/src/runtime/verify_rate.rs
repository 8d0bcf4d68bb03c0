//! Divides `--verify-rate` among the shards that have something to verify.

use std::num::NonZeroU64;

#[derive(Debug)]
pub(crate) struct VerifyRate {
    bytes_per_second: u64,
    is_busy: Vec<bool>,
}

impl VerifyRate {
    pub(crate) fn new(bytes_per_second: u64, shards: usize) -> Self {
        Self { bytes_per_second, is_busy: vec![true; shards] }
    }

    /// Returns the new rate of each shard, if they have changed. An idle one has an equal share
    /// until it reports that it has begun.
    pub(crate) fn update(&mut self, shard: usize, is_busy: bool) -> Option<Vec<NonZeroU64>> {
        if std::mem::replace(&mut self.is_busy[shard], is_busy) == is_busy {
            return None;
        }
        let busy = self.is_busy.iter().filter(|is_busy| **is_busy).count();
        let rate = |is_busy: &bool| {
            let shares = if *is_busy { busy } else { self.is_busy.len() };
            NonZeroU64::new(self.bytes_per_second.div_ceil(shares as u64))
        };
        self.is_busy.iter().map(rate).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shard_that_verifies_alone_gets_the_whole_rate() {
        let mut rate = VerifyRate::new(600, 3);
        let mut of_first = |shard, is_busy| Some(rate.update(shard, is_busy)?[0].get());
        assert_eq!(of_first(1, false), Some(300));
        assert_eq!(of_first(2, false), Some(600));
        assert_eq!(of_first(2, false), None);
        assert_eq!(of_first(0, false), Some(200));
    }
}
