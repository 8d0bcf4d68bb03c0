//! What an operator can do with a move: cancel it, and ask why it waits.

use core::time::Duration;

use kvorum_journal::{Config, MoveWait, Mutant, PeerRequest, RangeReport, Row};
use prost::Message;

use super::{Call, KEYS, Pair, STEPS, numbered, open_with};

const STALL: Duration = Duration::from_secs(6);

impl Pair {
    /// Asks journal 1, which is the target. Its source hears nothing meanwhile.
    fn ask_target(&mut self, request: PeerRequest) -> RangeReport {
        self.sides[1].journal.receive(Call::Get(u32::MAX), request);
        let mut report = None;
        for (call, reply) in self.sides[1].run() {
            match call {
                Call::Peer(ticket) => {
                    self.sides[0].journal.complete_send(ticket, reply.into_response());
                }
                Call::Get(u32::MAX) => report = reply.into_response(),
                _ => {}
            }
        }
        RangeReport::decode(report.expect("the target reports")).expect("a report is valid")
    }

    fn wait_after(&mut self, time: Duration) -> MoveWait {
        self.sides[1].run();
        self.sides[1].conditions.now += time;
        self.ask_target(PeerRequest::report(false)).incoming.expect("the move runs").wait()
    }

    fn rows_of_target(&mut self) -> usize {
        self.sides[1].flush();
        self.sides[1].registers.keys().filter_map(|key| Row::key_of_register(key)).count()
    }
}

/// Cancels a move after each possible number of steps. Returns how often the target took the range
/// over although it had confirmed the cancellation.
fn broken_cancellations(config: Config, changes_leader: bool) -> usize {
    let range = numbered(10, 40);
    let mut broken = 0;
    for steps in 0.. {
        let mut pair = Pair::new();
        pair.sides[1].journal = open_with(1, config);
        pair.sides[1].conditions.move_rows = 7;
        pair.pull(1, &range);
        pair.run(steps);
        let report = pair.ask_target(PeerRequest::cancel(&range));
        assert_eq!(report.incoming, None);
        let owner = report.ranges().expect("the map is valid").owner(&range.start);
        assert_eq!(report.cancelled.is_some(), owner == 0, "after {steps} steps");
        if owner == 1 {
            assert!(steps > 5, "the move ended at once");
            break;
        }
        if changes_leader {
            pair.sides[0].run();
            pair.sides[1].journal = open_with(1, config);
            pair.sides[1].waiting.clear();
        }
        pair.run(STEPS);
        let report = pair.ask_target(PeerRequest::report(false));
        if report.ranges().expect("the map is valid").owner(&range.start) == 1 {
            broken += 1;
            continue;
        }
        assert_eq!(pair.sides[0].journal.intents().count(), 0, "after {steps} steps");
        assert_eq!((report.keys, pair.rows_of_target()), (0, 0), "after {steps} steps");
        assert_eq!(pair.sides[0].count_keys(), u64::from(KEYS));

        pair.pull(1, &range);
        pair.run(STEPS);
        pair.check(1, Call::Get(39));
    }
    broken
}

#[test]
fn a_cancelled_move_never_ends_and_leaves_nothing_behind() {
    assert_eq!(broken_cancellations(Config::default(), false), 0);
    assert_eq!(broken_cancellations(Config::default(), true), 0);
}

#[test]
fn a_cancellation_that_a_new_leader_forgets_is_detected() {
    let mut config = Config::default();
    config.set_mutant(Some(Mutant::ForgetCancellation));
    assert!(broken_cancellations(config, true) > 0);
}

#[test]
fn a_move_that_stalls_says_why() {
    let mut pair = Pair::new();
    pair.sides[1].conditions.may_move = false;
    pair.pull(1, &numbered(10, 40));
    assert_eq!(pair.wait_after(Duration::ZERO), MoveWait::Nothing);
    assert_eq!(pair.wait_after(STALL), MoveWait::Space);
    pair.sides[1].conditions.may_move = true;
    pair.sides[1].conditions.move_rows = 0;
    assert_eq!(pair.wait_after(STALL), MoveWait::Rate);
    pair.sides[1].conditions.move_rows = 7;
    assert_eq!(pair.wait_after(STALL), MoveWait::Source);

    // The source has granted the lock, but the target has not heard of that.
    loop {
        pair.step(1);
        let replies = pair.sides[0].run();
        if pair.sides[0].journal.intents().next().is_some() {
            break;
        }
        for (call, reply) in replies {
            if let Call::Peer(ticket) = call {
                pair.sides[1].journal.complete_send(ticket, reply.into_response());
            }
        }
    }
    assert_eq!(pair.wait_after(STALL), MoveWait::Locks);
}
