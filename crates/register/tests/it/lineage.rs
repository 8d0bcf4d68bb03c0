//! What a lineage says about earlier proposals.

use kvorum_register::{Ballot, Fate, Lineage, Term};

fn ballot(round: u64, counter: u64) -> Ballot {
    Ballot::new(Term::new(1, round, 0), counter)
}

/// The lineage of the last of these records, each of which replaces the one before.
pub(crate) fn lineage_of(records: &[Ballot]) -> Lineage {
    let extend = |lineage: Lineage, pair: &[Ballot]| lineage.extended(pair[0], pair[1].term);
    records.windows(2).fold(Lineage::first(Ballot::ZERO), extend)
}

/// Each of four terms makes two proposals, of which the first few survive.
#[test]
fn a_fate_is_right_and_known_for_the_last_two_terms() {
    let last = ballot(5, 1);
    let proposals = || (1..=4).flat_map(|round| [ballot(round, 1), ballot(round, 2)]);
    for choice in 0..81 {
        let survives = |it: &Ballot| it.counter <= choice / 3u64.pow(it.term.round as u32 - 1) % 3;
        let records: Vec<Ballot> = proposals().filter(survives).chain([last]).collect();
        let mut terms: Vec<Term> = records.iter().map(|it| it.term).collect();
        terms.dedup();
        let forgotten_term = terms.iter().rev().nth(3);
        for proposal in proposals() {
            let is_forgotten =
                records.iter().any(|it| Some(&it.term) == forgotten_term && proposal <= *it);
            let expected = match (is_forgotten, survives(&proposal)) {
                (true, _) => Fate::Unknown,
                (false, true) => Fate::Applied,
                (false, false) => Fate::Lost,
            };
            let fate = lineage_of(&records).fate(last.term, proposal);
            assert_eq!(fate, expected, "{proposal} in {records:?}");
        }
    }
}

#[test]
fn a_proposal_up_to_the_floor_may_have_been_deleted_and_purged() {
    let (lineage, term) = (Lineage::first(ballot(1, 5)), ballot(2, 0).term);
    assert_eq!(lineage.fate(term, ballot(1, 5)), Fate::Unknown);
    assert_eq!(lineage.fate(term, ballot(1, 6)), Fate::Lost);
}

#[test]
fn a_record_rules_out_no_proposal_of_its_own_term_or_a_later_one() {
    let lineage = lineage_of(&[ballot(1, 1), ballot(2, 1)]);
    for proposal in [ballot(2, 2), ballot(3, 1)] {
        assert_eq!(lineage.fate(ballot(2, 1).term, proposal), Fate::Unknown);
    }
}
