//! Runs real journals under seeded faults, and compares all that clients see with an oracle.

mod backup;
mod client;
mod oracle;
mod pages;
mod ranges;
mod replicas;
mod rollbacks;
mod world;

use kvorum_journal::Mutant;
use rand_xoshiro::SplitMix64;
use rand_xoshiro::rand_core::{Rng, SeedableRng};

use world::World;

/// The error names the violation.
type Verdict = Result<(), &'static str>;

fn check(holds: bool, violation: &'static str) -> Verdict {
    if holds { Ok(()) } else { Err(violation) }
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Bug {
    Journal(Mutant),
    /// A retry whose outcome is unknown takes a new anchor.
    RenewAnchor,
    /// The reply to an earlier attempt counts.
    AcceptOldReply,
    /// A backup ignores the feed.
    BackupScanOnly,
    /// A backup's feed ends before the batch of its last page.
    BackupStopsEarly,
    /// A term counts as current if the next entry is absent.
    CheckByVotes,
}

/// A seeded generator.
struct Random(SplitMix64);

impl Random {
    fn new(seed: u64) -> Self {
        Self(SplitMix64::seed_from_u64(seed))
    }

    fn below(&mut self, bound: u64) -> u64 {
        self.0.next_u64() % bound
    }

    fn percent(&mut self, chance: u64) -> bool {
        self.below(100) < chance
    }

    fn pick<T: Copy>(&mut self, options: &[T]) -> T {
        options[self.below(options.len() as u64) as usize]
    }
}

fn passes(seeds: core::ops::Range<u64>) {
    for seed in seeds {
        assert_eq!(World::new(seed, None).run(), Ok(()), "seed {seed}");
    }
}

#[test]
fn the_journal_is_safe_and_makes_progress() {
    passes(0..300);
}

mod acceptance {
    use super::{Bug, Mutant, World};

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn a_kept_turn_is_caught() {
        let bug = Some(Bug::Journal(Mutant::KeepTurn));
        assert!((0..20_000).any(|seed| World::new(seed, bug).run().is_err()));
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn the_journal_passes_many_more_seeds() {
        super::passes(300..20_000);
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn histories_pass_many_more_seeds() {
        super::rollbacks::passes(50..20_000);
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn transactions_across_journals_pass_many_more_seeds() {
        super::ranges::passes(2..1000);
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn every_broken_rule_of_locking_is_caught() {
        super::ranges::catches_every_broken_rule();
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn large_values_pass_many_more_seeds() {
        super::ranges::passes_with_parts(3..300);
    }

    #[test]
    #[ignore = "cargo xtask acceptance runs it"]
    fn every_broken_rule_of_parts_is_caught() {
        super::ranges::catches_every_broken_rule_of_parts();
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn every_broken_rule_is_caught() {
    // Two concern a node's disks and its idle journals. The third needs thousands of seeds,
    // `stored::shortcuts` has the fourth, and `stored::slices` the fifth.
    let unmodelled = [
        Mutant::NoReserve,
        Mutant::NoElectionUnasked,
        Mutant::KeepTurn,
        Mutant::SpliceReplayedPage,
        Mutant::DenyUnappliedCommit,
    ];
    let mutants = Mutant::ALL
        .iter()
        .chain(Mutant::OF_SHORTCUTS)
        .chain(Mutant::OF_SLICES)
        .copied()
        .filter(|mutant| !unmodelled.contains(mutant));
    let mut survivors = vec![
        Bug::RenewAnchor,
        Bug::AcceptOldReply,
        Bug::BackupScanOnly,
        Bug::BackupStopsEarly,
        Bug::CheckByVotes,
    ];
    survivors.extend(mutants.map(Bug::Journal));
    survivors.retain(|&bug| {
        // Few seeds expose these.
        let first = match bug {
            Bug::Journal(Mutant::UnloggedRetry) => 4094,
            Bug::Journal(Mutant::FlushUnannounced) => 207,
            Bug::Journal(Mutant::LoadSentRows) => 260,
            Bug::Journal(
                Mutant::NoOpeningEntry | Mutant::FlushDuringSplices | Mutant::FeedShowsSplices,
            ) => 106,
            _ => 0,
        };
        (first..first + 3000).all(|seed| {
            let verdict = World::new(seed, Some(bug)).run();
            verdict.inspect_err(|violation| println!("{bug:?}, seed {seed}: {violation}")).is_ok()
        })
    });
    assert_eq!(survivors, []);
}
