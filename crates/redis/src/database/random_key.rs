//! Chooses a key for `RANDOMKEY` with a few short reads, from a store that has its keys in order
//! but cannot find one by its rank.
//!
//! It reads both ends of the keys, makes up a *probe* between them that resembles those keys, and
//! chooses among the keys next to that. If the probe has fallen between two groups of keys, such as
//! `cart:*` and `user:*`, it starts again within the group that it has found.

use std::ops::ControlFlow;

use bytes::Bytes;

use super::KeyQuery;
use crate::Context;

const KEYS_PER_READ: u32 = 16;
const MAX_PROBES: usize = 4;
/// The number of random bytes in a probe.
const PROBE_BYTES: usize = 8;
/// How often a probe is drawn again because it is outside the keys.
const MAX_DRAWS: usize = 32;
/// If the known keys use this many of the bytes that a probe can begin with, it uses no others.
/// Hexadecimal digits, for example, leave out most bytes between `0` and `f`.
const MIN_ALPHABET: usize = 8;

/// The choice of one key. Read the [`query`](Self::query), and pass the result to
/// [`advance`](Self::advance), until that breaks. The choice is not uniform.
#[derive(Debug)]
pub struct KeyPicker {
    random: Context,
    stage: Stage,
    query: KeyQuery,
    /// The keys that were read at the ends of the current group.
    known: Vec<Bytes>,
    probes: usize,
}

/// What the query is for.
#[derive(Debug)]
enum Stage {
    FirstEnd,
    OtherEnd,
    Probe(Bytes),
}

impl KeyPicker {
    /// The same seed and keys give the same choice.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self {
            random: Context::new(0, seed),
            stage: Stage::FirstEnd,
            query: KeyQuery { limit: Some(KEYS_PER_READ), ..KeyQuery::default() },
            known: Vec::new(),
            probes: 0,
        }
    }

    /// The keys to read next.
    #[must_use]
    pub fn query(&self) -> &KeyQuery {
        &self.query
    }

    /// Takes a page for the query. Breaks with the chosen key, or with `None` if there are no keys.
    pub fn advance(
        &mut self,
        keys: Vec<Bytes>,
        resume_after: Option<Bytes>,
    ) -> ControlFlow<Option<Bytes>> {
        let (Some(nearest), Some(farthest)) = (keys.first(), keys.last()) else {
            if resume_after.is_none() {
                return self.choose();
            }
            self.query.after = resume_after;
            return ControlFlow::Continue(());
        };
        let mut is_final = resume_after.is_none();
        match &self.stage {
            Stage::FirstEnd => {}
            Stage::OtherEnd => {
                // If the two ends meet, the whole group is known.
                is_final |= self.known.iter().any(|key| keys.contains(key));
                self.known.extend(keys);
                self.known.sort_unstable();
                self.known.dedup();
                if is_final {
                    return self.choose();
                }
                self.start_probe();
                return ControlFlow::Continue(());
            }
            Stage::Probe(probe) => {
                // The keys that share more with the nearest one than the probe does are a group,
                // and the page is at one of its ends.
                let group = nearest.slice(..nearest.len().min(shared_bytes(nearest, probe) + 1));
                is_final |= !farthest.starts_with(&group) || self.probes == MAX_PROBES;
                self.query.prefix = group;
            }
        }
        self.known = keys;
        if is_final {
            return self.choose();
        }
        self.stage = Stage::OtherEnd;
        self.query.after = None;
        self.query.is_reverse = !self.query.is_reverse;
        ControlFlow::Continue(())
    }

    fn choose(&mut self) -> ControlFlow<Option<Bytes>> {
        ControlFlow::Break(pick(&mut self.random, &self.known).cloned())
    }

    fn start_probe(&mut self) {
        let probe = draw_probe(&mut self.random, &self.known);
        self.probes += 1;
        self.query.after = Some(probe.clone());
        // A group is found from either side, or the first one would hardly ever be.
        self.query.is_reverse = self.random.random().is_multiple_of(2);
        self.stage = Stage::Probe(probe);
    }
}

/// Makes up a key between the first and the last of some sorted, distinct keys.
fn draw_probe(random: &mut Context, keys: &[Bytes]) -> Bytes {
    let lowest = &keys[0];
    let highest = &keys[keys.len() - 1];
    let shared = shared_bytes(lowest, highest);
    let mut is_used = [false; 256];
    for byte in keys.iter().flat_map(|key| key[shared..].iter().take(PROBE_BYTES)) {
        is_used[usize::from(*byte)] = true;
    }
    let alphabet: Vec<_> = (0..=u8::MAX).filter(|byte| is_used[usize::from(*byte)]).collect();
    let possible = lowest.get(shared).copied().unwrap_or(0)..=highest[shared];
    let mut initials: Vec<_> = possible.clone().filter(|byte| alphabet.contains(byte)).collect();
    if initials.len() < MIN_ALPHABET {
        initials = possible.collect();
    }
    let mut probe = lowest[..shared].to_vec();
    for _ in 0..MAX_DRAWS {
        probe.truncate(shared);
        probe.extend(pick(random, &initials));
        for _ in 1..PROBE_BYTES {
            probe.extend(pick(random, &alphabet));
        }
        if (&lowest[..]..&highest[..]).contains(&&probe[..]) {
            break;
        }
    }
    probe.into()
}

fn pick<'a, T>(random: &mut Context, items: &'a [T]) -> Option<&'a T> {
    items.get((random.random() as usize).checked_rem(items.len())?)
}

fn shared_bytes(left: &[u8], right: &[u8]) -> usize {
    left.iter().zip(right).take_while(|(left, right)| left == right).count()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::ops::Bound;

    use super::*;

    const PICKS: usize = 300;

    /// The chosen keys, and the number of keys that were read for them.
    fn sample(keys: impl Iterator<Item = String>) -> (Vec<Option<Bytes>>, usize) {
        let keys: BTreeSet<Bytes> = keys.map(Bytes::from).collect();
        let mut read = 0;
        let choose = |seed| {
            let mut picker = KeyPicker::new(seed as u64);
            loop {
                let KeyQuery { prefix, after, is_reverse, limit } = picker.query().clone();
                let mut lower = Bound::Included(prefix.clone());
                let mut upper = Bound::Excluded([&prefix[..], &[u8::MAX]].concat().into());
                if let Some(after) = after {
                    *(if is_reverse { &mut upper } else { &mut lower }) = Bound::Excluded(after);
                }
                let mut within = keys.range((lower, upper)).cloned();
                let next = || if is_reverse { within.next_back() } else { within.next() };
                let page = Vec::from_iter(std::iter::from_fn(next).take(limit.unwrap() as usize));
                let resume_after = within.next().and(page.last().cloned());
                read += page.len();
                if let ControlFlow::Break(key) = picker.advance(page, resume_after) {
                    return key;
                }
            }
        };
        ((0..PICKS).map(choose).collect(), read)
    }

    #[test]
    fn a_few_reads_reach_all_groups_and_all_parts_of_each() {
        let mut random = Context::new(0, 1);
        let names = (0..5000).flat_map(|number| {
            let session = format!("session:{:016x}", random.random());
            [format!("cart:{number}"), session, format!("user:{number:07}")]
        });
        let (chosen, read) = sample(names);
        assert!(read < 120 * PICKS, "{read} keys were read");
        let distinct: BTreeSet<_> = chosen.into_iter().flatten().collect();
        assert!(distinct.len() > 2 * PICKS / 3, "{} distinct keys", distinct.len());
        for prefix in ["cart:1", "cart:4", "session:2", "session:d", "user:0001", "user:0003"] {
            assert!(distinct.iter().any(|key| key.starts_with(prefix.as_bytes())), "{prefix}");
        }
    }

    #[test]
    fn every_key_of_a_small_database_is_chosen() {
        for count in [0, 1, 16, 17, 32] {
            let (chosen, _) = sample((1..=count).map(|length| "k".repeat(length)));
            assert!(chosen.iter().all(|key| key.is_some() == (count > 0)));
            assert_eq!(BTreeSet::from_iter(chosen.into_iter().flatten()).len(), count);
        }
    }
}
