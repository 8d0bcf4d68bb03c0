//! Finishes a transfer between two banks, although its coordinator crashes after the commit.

use std::time::Duration;

use kvorum_commit::{Claim, Coordinator, Mode, Participant, Requester};

fn main() {
    let now = Duration::ZERO;
    let mut bobs_bank = Participant::new(1);
    let mut alices_bank = Coordinator::new(0, 1);

    let transfer = alices_bank.begin();
    let claim = Claim::of_key(Mode::Exclusive, "bob".into());
    let vote = bobs_bank.lock(Requester::first(transfer, 0), claim, now).vote;
    assert!(alices_bank.on_vote(transfer, 1, vote));
    let decision = alices_bank.commit(transfer, [(1, "+10".into())].into());
    let log = decision.record.expect("another site has writes");
    let is_locked = bobs_bank.is_locked(b"bob", Mode::Shared, None);
    println!("the coordinator crashes; bob is locked: {is_locked}");

    let mut alices_bank = Coordinator::new(0, 2);
    alices_bank.restore(log).expect("the log is intact");
    alices_bank.on_logged(transfer);
    for resolution in alices_bank.take_due(now) {
        if bobs_bank.stands(transfer, resolution.vote) {
            println!("bob gets {}", resolution.writes.escape_ascii());
        }
        bobs_bank.release(transfer);
        alices_bank.on_resolved(transfer, resolution.site);
    }
    println!("the transfer is over: {}", alices_bank.is_over(transfer));
}
