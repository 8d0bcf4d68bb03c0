//! Two sites with four transactions, in every state that they can reach with and without rollbacks.

use kvorum_commit::{Serial, Tally};
use prost::Message;

const COUNT: usize = 4;

/// The members of a set of transactions, which is given as bits.
fn members(set: u32) -> impl DoubleEndedIterator<Item = usize> {
    (0..COUNT).filter(move |index| set & (1 << index) != 0)
}

/// A coordinator that has decided this many transactions.
fn coordinator(count: usize) -> (Tally, Vec<Serial>) {
    let mut tally = Tally::default();
    let serials = (1..=count as u64).map(|index| tally.issue(10 * index)).collect();
    (tally, serials)
}

/// A participant that has applied a set of transactions, the last one first.
fn participant(applied: u32) -> Tally {
    let (_, serials) = coordinator(COUNT);
    let mut tally = Tally::default();
    for index in members(applied).rev() {
        assert_eq!(tally.on_applied(serials[index]), Ok(()));
    }
    tally
}

#[test]
fn a_comparison_fails_exactly_if_a_site_lacks_what_the_other_relies_on() {
    for count in 0..=COUNT {
        let decided = (1 << count) - 1;
        for confirmed in 0..=decided {
            for applied in 0..1 << COUNT {
                let (mut coordinator, serials) = coordinator(count);
                let mut participant = participant(applied);
                let unconfirmed = || members(decided & !confirmed).map(|index| serials[index]);
                let verdicts = [
                    participant.compare(&coordinator.statement(unconfirmed())).is_ok(),
                    coordinator.compare(&participant.statement([])).is_ok(),
                ];
                let expected = [confirmed & !applied == 0, applied & !decided == 0];
                assert_eq!(verdicts, expected, "{decided:b} {confirmed:b} {applied:b}");

                // Once both have settled their difference, they agree.
                let _ = participant.compare(&coordinator.statement(unconfirmed()));
                assert_eq!(participant.compare(&coordinator.statement(unconfirmed())), Ok(()));
                assert_eq!(coordinator.compare(&participant.statement([])), Ok(()));
            }
        }
    }
}

#[test]
fn a_resolution_without_an_intent_must_be_a_repetition() {
    let (_, serials) = coordinator(COUNT);
    for applied in 0..1 << COUNT {
        for (index, serial) in serials.iter().enumerate() {
            let is_repeated = participant(applied).expect_applied(*serial).is_ok();
            assert_eq!(is_repeated, applied & (1 << index) != 0);
        }
    }
}

#[test]
fn a_new_decision_does_not_hide_a_lost_one() {
    let (mut coordinator, _) = coordinator(2);
    let mut participant = participant(0b111);
    let serial = coordinator.issue(1000);
    assert_eq!(coordinator.compare(&participant.statement([])), Ok(()));
    assert!(participant.on_applied(serial).is_err());
    assert_eq!(participant.on_applied(coordinator.issue(0)), Ok(()));
}

#[test]
fn a_tally_does_not_grow() {
    let mut coordinator = Tally::default();
    let mut participant = Tally::default();
    for _ in 0..1000 {
        let earlier = coordinator.issue(0);
        assert_eq!(participant.on_applied(coordinator.issue(0)), Ok(()));
        assert_eq!(participant.on_applied(earlier), Ok(()));
        assert!(coordinator.encoded_len() + participant.encoded_len() <= 20);
    }
}
