//! Chooses the keys that a journal gives away: an interval of about the wanted weight that hardly
//! any call crosses. The keys of a queue then stay together, and sessions spread.

use std::collections::BTreeMap;

use bytes::Bytes;
use kvorum_journal::{Range, Sample, Sizes};

use crate::obstacles::Obstacle;

/// The most places in one range that are tried as boundaries.
const MAX_BOUNDARIES: u64 = 64;
/// An interval is no choice if one call in this many would cross it.
const CROSSING_ONE_IN: usize = 100;

/// The bytes or the calls from a key up to the next such key.
#[derive(Clone, Debug)]
pub(crate) struct Weight {
    start: Bytes,
    pub(crate) amount: u64,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Interval {
    pub(crate) range: Range,
    pub(crate) amount: u64,
}

/// The keys that a call has used together.
struct Group<'a> {
    keys: &'a [Bytes],
    /// All keys with their common prefix, such as `bull:mail:`. Later calls use others of those.
    family: Option<Range>,
}

/// The part of a range whose sizes are known, and those sizes.
pub(crate) fn weights_of_sizes(range: &Range, sizes: Sizes) -> (Range, Vec<Weight>) {
    let mut known = range.clone();
    let buckets = sizes.buckets.into_iter();
    let mut weights: Vec<_> =
        buckets.map(|bucket| Weight { start: bucket.start, amount: bucket.bytes }).collect();
    if sizes.resume_after.is_some() {
        let last = weights.pop().map(|last| last.start);
        let end = weights.last().zip(last).map(|(before, last)| separator(&before.start, &last));
        known.end = Some(end.unwrap_or_else(|| range.start.clone()));
    }
    (known, weights)
}

/// For each range, how often the samples have used its keys. A call counts for one of them.
pub(crate) fn weights_of_calls(ranges: &[Range], samples: &[Sample]) -> Vec<Vec<Weight>> {
    let mut calls = vec![BTreeMap::new(); ranges.len()];
    for sample in samples {
        let place = |key| Some((ranges.iter().position(|range| range.contains(key))?, key));
        if let Some((index, key)) = sample.keys.iter().find_map(|key: &Bytes| place(key)) {
            *calls[index].entry(Bytes::copy_from_slice(key)).or_insert(0) += 1;
        }
    }
    let weights = |calls: BTreeMap<_, _>| {
        calls.into_iter().map(|(start, amount)| Weight { start, amount }).collect()
    };
    calls.into_iter().map(weights).collect()
}

/// Finds an interval within one of the ranges, for a journal of this `total` weight.
pub(crate) fn choose(
    ranges: &[(Range, Vec<Weight>)],
    samples: &[Sample],
    wanted: u64,
    total: u64,
) -> Result<Interval, Obstacle> {
    let least = (wanted / 2).max(1);
    let acceptable = least..=(wanted + wanted / 2).min(total.saturating_sub(least));
    let groups: Vec<_> = samples.iter().filter_map(Group::of).collect();
    let mut candidates = Vec::new();
    for (range, weights) in ranges {
        let boundaries = boundaries(range, weights);
        for (index, (start, before)) in boundaries.iter().enumerate() {
            for (end, until) in &boundaries[index + 1..] {
                if acceptable.contains(&(until - before)) {
                    let mut range = Range::default();
                    range.start = start.clone().expect("only the last boundary can be open");
                    range.end.clone_from(end);
                    candidates.push((*before, Interval { range, amount: until - before }));
                }
            }
        }
    }
    let crossings =
        |interval: &Interval| groups.iter().filter(|group| group.crosses(&interval.range)).count();
    // Of equal ones, that with fewer groups leaves a queue where it is. Then the first is best,
    // because the keys in front of it may be too few to move later.
    let cost = |(before, interval): &(u64, Interval)| {
        let within = groups.iter().filter(|group| interval.range.contains(&group.keys[0]));
        (crossings(interval), within.count(), *before, interval.amount.abs_diff(wanted))
    };
    let (_, best) = candidates.into_iter().min_by_key(cost).ok_or(Obstacle::OneKey)?;
    if crossings(&best) * CROSSING_ONE_IN >= samples.len().max(1) {
        return Err(Obstacle::UsedTogether);
    }
    Ok(best)
}

/// The places at which an interval may begin or end, each with the weight before it.
fn boundaries(range: &Range, weights: &[Weight]) -> Vec<(Option<Bytes>, u64)> {
    let step = weights.iter().map(|weight| weight.amount).sum::<u64>() / MAX_BOUNDARIES;
    let mut boundaries = vec![(Some(range.start.clone()), 0)];
    let mut sum = 0;
    let mut last_sum = 0;
    for (index, weight) in weights.iter().enumerate() {
        sum += weight.amount;
        match weights.get(index + 1) {
            None => boundaries.push((range.end.clone(), sum)),
            Some(next) if sum - last_sum + next.amount > step => {
                boundaries.push((Some(separator(&weight.start, &next.start)), sum));
                last_sum = sum;
            }
            Some(_) => {}
        }
    }
    boundaries
}

/// The shortest key above `lower`, up to `upper`. Boundaries are part of the cluster state, so
/// their total size is limited.
fn separator(lower: &[u8], upper: &Bytes) -> Bytes {
    upper.slice(..upper.len().min(common_length(lower, upper) + 1))
}

fn common_length(left: &[u8], right: &[u8]) -> usize {
    left.iter().zip(right).take_while(|(left, right)| left == right).count()
}

impl<'a> Group<'a> {
    fn of(sample: &'a Sample) -> Option<Self> {
        let [first, .., last] = &sample.keys[..] else { return None };
        let common = &first[..common_length(first, last)];
        let end = common.iter().rposition(u8::is_ascii_punctuation);
        let family = end.map(|end| Range::of_prefix(first.slice(..=end)));
        Some(Self { keys: &sample.keys, family })
    }

    fn crosses(&self, interval: &Range) -> bool {
        if let Some(family) = &self.family {
            let mut bounds = interval.end.iter().chain([&interval.start]);
            return bounds.any(|bound| family.contains(bound) && *bound != family.start);
        }
        let within = self.keys.iter().filter(|key| interval.contains(key)).count();
        0 < within && within < self.keys.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(keys: &[&str]) -> Sample {
        let mut sample = Sample::default();
        sample.keys = keys.iter().map(|key| Bytes::from(key.to_string())).collect();
        sample
    }

    /// A hundred equal keys for each prefix.
    fn weights(prefixes: &[&str]) -> Vec<(Range, Vec<Weight>)> {
        let keys = prefixes
            .iter()
            .flat_map(|prefix| (0..100).map(move |id| format!("{prefix}{id:02}-secret")));
        vec![(Range::default(), keys.map(|key| Weight { start: key.into(), amount: 1 }).collect())]
    }

    #[test]
    fn sessions_move_and_the_queues_around_them_stay_together() {
        let samples = [
            sample(&["bull:mail:active", "bull:mail:wait"]),
            sample(&["queue:default", "stat:processed"]),
        ];
        let all = weights(&["bull:mail:", "queue:", "session:", "stat:"]);
        let Interval { range, amount } = choose(&all, &samples, 100, 400).unwrap();
        assert!((50..=150).contains(&amount));
        for key in samples.iter().flat_map(|sample| &sample.keys) {
            assert!(!range.contains(key), "{range:?} has {key:?}");
        }
        assert!(!range.start.ends_with(b"secret") && !range.end.unwrap().ends_with(b"secret"));
    }

    #[test]
    fn the_keys_of_one_queue_are_not_divided_although_no_sample_has_its_jobs() {
        let samples = [sample(&["bull:mail:active", "bull:mail:wait"])];
        let all = weights(&["bull:mail:"]);
        assert_eq!(choose(&all, &samples, 50, 100), Err(Obstacle::UsedTogether));
        assert!(choose(&all, &[], 50, 100).is_ok());
    }

    #[test]
    fn no_sliver_stays_in_front_of_an_interval_that_would_fit_better() {
        let sizes = [("a", 5), ("b", 50), ("c", 50), ("d", 70), ("e", 70)];
        let weights = sizes.map(|(key, amount)| Weight { start: key.into(), amount });
        let chosen = choose(&[(Range::default(), weights.into())], &[], 100, 245).unwrap();
        assert_eq!((chosen.range.start, chosen.amount), (Bytes::new(), 105));
    }

    #[test]
    fn a_rare_call_may_cross() {
        let mut samples = vec![sample(&["session:1"]); 200];
        samples.push(sample(&["session:01", "session:99"]));
        assert!(choose(&weights(&["session:"]), &samples, 50, 100).is_ok());
    }

    #[test]
    fn load_is_halved_unless_one_key_has_most_of_it() {
        let by_load = |samples: &[Sample]| {
            let weights = weights_of_calls(&[Range::default()], samples).remove(0);
            let total = samples.len() as u64;
            choose(&[(Range::default(), weights)], samples, total / 2, total)
        };
        let mut samples: Vec<_> = (0..10).map(|id| sample(&[&format!("key{id}")])).collect();
        assert_eq!(by_load(&samples).unwrap().amount, 5);
        samples.extend(vec![sample(&["key3"]); 90]);
        assert_eq!(by_load(&samples), Err(Obstacle::OneKey));
    }
}
