//! Finishes a transfer between two banks, although both crash after the commit.

use std::{error::Error, fs, time::Duration};

use kvorum_commit::{Claim, Coordinator, Mode, Participant, Requester};

fn commit_and_crash() -> Result<(), Box<dyn Error>> {
    let mut alices_bank = Coordinator::new(0, 1);
    let transfer = alices_bank.begin();
    let claim = Claim::of_key(Mode::Exclusive, "bob".into());
    let grant = Participant::new(1).lock(Requester::first(transfer, 0), claim, Duration::ZERO);
    fs::write("intent", grant.record.ok_or("an exclusive lock has a record")?)?;
    assert!(alices_bank.on_vote(transfer, 1, grant.vote));
    let decision = alices_bank.commit(transfer, [(1, "+10".into())].into());
    Ok(fs::write("decision", decision.record.ok_or("another site has writes")?)?)
}

fn main() -> Result<(), Box<dyn Error>> {
    commit_and_crash()?;
    let mut alices_bank = Coordinator::new(0, 2);
    alices_bank.restore(fs::read("decision")?.into())?;
    let mut bobs_bank = Participant::new(2);
    bobs_bank.restore(fs::read("intent")?.into(), Duration::ZERO)?;
    println!("after the crash, bob is locked: {}", bobs_bank.is_locked(b"bob", Mode::Shared, None));

    for resolution in alices_bank.take_due(Duration::ZERO) {
        if bobs_bank.stands(resolution.transaction, resolution.vote) {
            println!("bob gets {}", resolution.writes.escape_ascii());
            bobs_bank.release(resolution.transaction);
        }
        alices_bank.on_resolved(resolution.transaction, resolution.site);
    }
    println!("the transfer is over: {}", alices_bank.is_idle());
    Ok(())
}
