//! A watch of an absent key notices that it was created and deleted, in whichever journal.

use kvorum_journal::Request;

use super::super::{Call, Stored};
use super::{KEYS, Pair, STEPS, numbered};

const ABSENT: u32 = KEYS + 1;

impl Stored {
    fn last_version(&mut self) -> u64 {
        self.call(Call::Nothing);
        self.version
    }

    /// Drops all commits from memory, with their deletes.
    fn forget_commits(&mut self) {
        self.conditions.limits.cached_bytes = 0;
        self.flush();
        self.run();
    }
}

#[test]
fn a_key_that_one_transaction_creates_and_deletes_is_noticed_in_either_journal() {
    for home in [0, 1] {
        let mut pair = Pair::new();
        // At time 0, flushed commits would count as too old to be retained.
        pair.sides[0].set_time(0);
        let before = pair.sides[0].last_version();
        pair.check(0, Call::Delete(ABSENT));
        pair.check(0, Call::CheckWatch(ABSENT, before, false));
        pair.pull(1, &numbered(10, 20));
        pair.run(STEPS);
        pair.sides[home].journal.submit(Request::new(Call::CreateAndDelete(ABSENT)));
        pair.run(STEPS);
        pair.check(0, Call::CheckWatch(ABSENT, before, true));
        pair.check(0, Call::CheckWatch(ABSENT + 1, before, false));
    }
}

#[test]
fn a_forgotten_delete_is_noticed_after_a_failover_and_a_move() {
    let mut pair = Pair::new();
    let before = pair.sides[0].last_version();
    pair.commit(Call::CreateAndDelete(ABSENT));
    let after = pair.sides[0].last_version();
    pair.commit(Call::Put(1, 1));
    pair.sides[0].forget_commits();
    let check = |pair: &mut Pair, journal| {
        pair.check(journal, Call::CheckWatch(ABSENT, before, true));
        pair.check(journal, Call::CheckWatch(ABSENT, after, false));
    };
    check(&mut pair, 0);
    // Journal 1 has to ask journal 0, which owns the key.
    pair.pull(1, &numbered(10, 20));
    pair.run(STEPS);
    check(&mut pair, 1);

    pair.change_leader();
    pair.run(STEPS);
    pair.sides[0].forget_commits();
    check(&mut pair, 0);

    pair.sides[0].conditions.may_sweep_backlog = true;
    pair.run(STEPS);
    pair.pull(1, &numbered(KEYS, 2 * KEYS));
    pair.run(STEPS);
    pair.check(1, Call::CheckWatch(ABSENT, before, true));
    let moved = pair.sides[1].last_version();
    pair.check(1, Call::CheckWatch(ABSENT, moved, false));
}
