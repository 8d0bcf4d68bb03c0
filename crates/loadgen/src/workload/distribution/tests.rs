//! Compares each distribution with the probabilities that follow from YCSB's formula.

use super::*;

const DRAWS: usize = 200_000;

fn sampler(kind: Distribution, theta: f64, records: u64) -> Sampler {
    Sampler::new(kind, Skew(theta), records, &mut Random::new(1, 0))
}

/// How often each of the `existing` records was drawn.
fn counts(sampler: &Sampler, existing: u64) -> Vec<usize> {
    let mut random = Random::new(7, 0);
    let mut counts = vec![0; existing as usize];
    for _ in 0..DRAWS {
        counts[sampler.draw(existing, &mut random) as usize] += 1;
    }
    counts
}

/// Pearson's chi-squared test, with a margin of five standard deviations.
fn fits(counts: &[usize], probabilities: &[f64]) -> bool {
    assert_eq!(counts.len(), probabilities.len());
    let mut statistic = 0.0;
    for (count, probability) in counts.iter().zip(probabilities) {
        let expected = probability * DRAWS as f64;
        statistic += (*count as f64 - expected).powi(2) / expected;
    }
    let freedom = (counts.len() - 1) as f64;
    statistic < freedom + 5.0 * (2.0 * freedom).sqrt()
}

fn zeta(items: u64, theta: f64) -> f64 {
    (1..=items).map(|term| (term as f64).powf(-theta)).sum()
}

/// The probabilities of the `first` ranks of YCSB's `ZipfianGenerator`. It maps a uniform `u` to
/// `items * (eta * u - eta + 1)^alpha`, so solving that for `u` gives the distribution function.
fn ycsb_probabilities(items: u64, theta: f64, zeta_of_items: f64, first: u64) -> Vec<f64> {
    let items = items as f64;
    let eta = (1.0 - (2.0 / items).powf(1.0 - theta)) / (1.0 - zeta(2, theta) / zeta_of_items);
    let below = |rank: u64| match rank {
        0..=2 => zeta(rank, theta) / zeta_of_items,
        _ => ((rank as f64 / items).powf(1.0 - theta) - 1.0 + eta) / eta,
    };
    (0..first).map(|rank| below(rank + 1) - below(rank)).collect()
}

#[test]
fn uniform_gives_each_record_the_same_share() {
    let uniform = [0.01; 100];
    assert!(fits(&counts(&sampler(Distribution::Uniform, 0.99, 100), 100), &uniform));
    assert!(!fits(&counts(&sampler(Distribution::Zipfian, 0.99, 100), 100), &uniform));
}

#[test]
fn latest_follows_ycsb_from_the_newest_record_backwards() {
    for (theta, existing) in [(0.99, 10), (0.99, 2000), (0.5, 2000), (1.2, 300)] {
        // Most of the records were inserted during the run.
        let mut counts = counts(&sampler(Distribution::Latest, theta, 5), existing);
        counts.reverse();
        let ycsb = |theta| ycsb_probabilities(existing, theta, zeta(existing, theta), existing);
        assert!(fits(&counts, &ycsb(theta)), "{theta}, {existing}");
        assert!(!fits(&counts, &ycsb(theta - 0.1)), "{theta}, {existing}");
    }
}

#[test]
fn zipfian_follows_ycsb_with_its_hot_records_scattered() {
    const RECORDS: u64 = 200;
    // The other ranks are so rare and so many that the hash spreads them evenly.
    const HOT_RANKS: u64 = 20_000;
    let ycsb = |theta: f64| {
        let zeta_of_items = Zeta::new(Skew(theta)).of(RANKS);
        let hot = ycsb_probabilities(RANKS, theta, zeta_of_items, HOT_RANKS);
        let rest = (1.0 - hot.iter().sum::<f64>()) / (RECORDS + 1) as f64;
        let mut shares = vec![rest; RECORDS as usize];
        for (rank, probability) in (0..).zip(hot) {
            if let Some(record) = scatter(rank, RECORDS) {
                shares[record as usize] += probability;
            }
        }
        let total: f64 = shares.iter().sum();
        shares.iter().map(|share| share / total).collect::<Vec<f64>>()
    };
    for theta in [0.9, 0.99, 1.2] {
        let counts = counts(&sampler(Distribution::Zipfian, theta, RECORDS), RECORDS);
        assert!(fits(&counts, &ycsb(theta)), "{theta}");
        assert!(!fits(&counts, &ycsb(theta + 0.05)), "{theta}");
    }
}

#[test]
fn sequential_visits_every_record_in_order_and_wraps_around() {
    let sequential = sampler(Distribution::Sequential, 0.99, 10);
    let mut random = Random::new(1, 0);
    let drawn: Vec<u64> = (0..25).map(|_| sequential.draw(10, &mut random)).collect();
    assert_eq!(drawn, Vec::from_iter((0..25).map(|step| (drawn[0] + step) % 10)));
}

#[test]
fn the_constant_is_the_zeta_of_ten_billion() {
    assert!((Zeta::new(Skew::default()).of(10_000_000_000) - ZETA).abs() < 1e-6);
}

/// The expected values are those of YCSB's own generator, with 1,000 records.
#[test]
fn ranks_and_records_match_ycsb() {
    let ranks = scrambled_ranks(Skew::default());
    for (unit, rank, record) in [
        (0.0, 0, Some(144)),
        (0.037, 0, Some(144)),
        (0.038, 1, Some(610)),
        (0.05, 1, Some(610)),
        (0.06, 2, Some(213)),
        (0.1, 6, Some(942)),
        (0.25, 296, Some(809)),
        (0.5, 134552, Some(367)),
        (0.2688, 475, None),
        (0.9, 1170869537, Some(991)),
    ] {
        assert_eq!((ranks.rank(unit), scatter(ranks.rank(unit), 1000)), (rank, record), "{unit}");
    }
}

#[test]
fn the_hottest_record_gets_the_same_share_of_any_number_of_records() {
    for records in [1000, 100_000] {
        let counts = counts(&sampler(Distribution::Zipfian, 0.99, records), records);
        let hottest = counts[scatter(0, records).unwrap() as usize];
        assert_eq!(counts.iter().max(), Some(&hottest));
        // Other ranks that hash to the same record add little.
        let share = hottest as f64 / DRAWS as f64;
        assert!((1.0 / ZETA - 0.001..1.0 / ZETA + 0.002).contains(&share), "{records}: {share}");
    }
}

#[test]
fn every_record_of_a_tiny_dataset_is_drawn() {
    use Distribution::{Latest, Sequential, Uniform, Zipfian};
    let mut random = Random::new(1, 0);
    for kind in [Uniform, Zipfian, Latest, Sequential] {
        for records in 1..=4 {
            let sampler = sampler(kind, 0.99, records);
            let mut seen = vec![false; records as usize];
            for _ in 0..1000 {
                seen[sampler.draw(records, &mut random) as usize] = true;
            }
            assert!(seen.iter().all(|&seen| seen), "{kind:?}, {records}");
        }
    }
}
