//! Chooses the *home key* of a transaction across ranges, whose journal coordinates it.
//!
//! A coordinator reads and writes its own keys in one step, without a lock. So any number of
//! transactions on a hot key share a commit if that key is their home. Elsewhere, each would lock
//! the key for several commits. Any declared key is a correct home, so a wrong guess only costs
//! time.

use std::cmp::Reverse;

use bytes::Bytes;
use kvorum_ring::Token;

const COUNTERS: usize = 8192;
/// All counters are halved after this many keys, so that they show the recent transactions.
const KEYS_PER_PERIOD: usize = 1024;
/// A key is hot from this count on. It is low, because the transactions before that queue for its
/// lock, and hold up the later ones.
const HOT_COUNT: u16 = 4;

/// How often keys have lately been used in transactions across ranges, by their hash.
pub(crate) struct HotKeys {
    counters: Vec<u16>,
    keys_in_period: usize,
}

impl Default for HotKeys {
    fn default() -> Self {
        Self { counters: vec![0; COUNTERS], keys_in_period: 0 }
    }
}

impl HotKeys {
    /// Notes the distinct keys of a transaction, and returns the hottest, if any is hot. Among keys
    /// of similar heat it returns the lowest, so that all nodes tend to choose the same.
    pub(crate) fn choose<'k>(&mut self, keys: &[&'k Bytes]) -> Option<&'k Bytes> {
        if self.keys_in_period >= KEYS_PER_PERIOD {
            self.keys_in_period = 0;
            for counter in &mut self.counters {
                *counter /= 2;
            }
        }
        self.keys_in_period += keys.len();
        let mut hottest = None;
        for &key in keys {
            let counter = &mut self.counters[Token::of_whole(key).0 as usize % COUNTERS];
            *counter = counter.saturating_add(1);
            if *counter >= HOT_COUNT {
                hottest = hottest.max(Some((counter.ilog2(), Reverse(key))));
            }
        }
        hottest.map(|(_, Reverse(key))| key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn user(number: usize) -> Bytes {
        format!("user:{number}").into()
    }

    #[test]
    fn a_shared_key_becomes_the_home_until_it_is_no_longer_used() {
        let mut hot = HotKeys::default();
        let index = Bytes::from("users");
        for number in 0..2000 {
            let user = user(number);
            let home = hot.choose(&[&user, &index]);
            let is_hot = number + 1 >= usize::from(HOT_COUNT);
            assert_eq!(home, is_hot.then_some(&index), "{number}");
        }
        for number in 2000..16_000 {
            hot.choose(&[&user(number)]);
        }
        assert_eq!(hot.choose(&[&user(0), &index]), None);
    }

    #[test]
    fn equally_hot_keys_have_one_home_in_either_order() {
        let mut hot = HotKeys::default();
        let [ada, zoe] = ["ada", "zoe"].map(Bytes::from);
        for _ in 0..HOT_COUNT {
            hot.choose(&[&ada, &zoe]);
        }
        assert_eq!(hot.choose(&[&zoe, &ada]), Some(&ada));
        assert_eq!(hot.choose(&[&ada, &zoe]), Some(&ada));
    }
}
