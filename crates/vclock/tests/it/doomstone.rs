//! A key is deleted, garbage-collected and written again while a replica with the old tombstone is
//! down (Riak's *doomstone*: issue 679 of `riak_kv`). If dots restart for an absent key, the
//! tombstone supersedes the new value. Timestamps that are never reused prevent this.

use kvorum_vclock::{Context, Dot, Hlc, Siblings, Timestamp};

/// `None` is a tombstone.
type Record = Siblings<&'static str, Option<&'static str>>;

fn shown(record: &Record) -> Vec<&'static str> {
    record.values().filter_map(|(_, value)| *value).collect()
}

/// How an actor chooses the dot of its next write to a key.
trait Dots {
    fn next(&mut self, record: &Record) -> Timestamp;
}

/// A per-key counter, which restarts when the key is absent.
struct CountedPerKey;

impl Dots for CountedPerKey {
    fn next(&mut self, record: &Record) -> Timestamp {
        record.context().get(&"a").next()
    }
}

impl Dots for Hlc {
    fn next(&mut self, _: &Record) -> Timestamp {
        self.mint(1_000).expect("no ceiling")
    }
}

/// Writes, deletes, garbage-collects and writes again on `a`, while another replica is down with
/// one of the intermediate states. Returns the values after that replica has returned and merged.
fn scenario(mut dots: impl Dots, lagging_state: usize) -> Vec<&'static str> {
    let mut replica = Record::new();
    let mut states = vec![];
    let value = dots.next(&replica);
    replica
        .put(&Context::new(), Dot { actor: "a", time: value }, Some("first"))
        .expect("never used before");
    states.push(replica.clone());
    let deleted = dots.next(&replica);
    let context = replica.context();
    replica.put(&context, Dot { actor: "a", time: deleted }, None).expect("never used before");
    states.push(replica.clone());

    // The live replicas collect the tombstone too early, while one replica is down.
    replica.forget(deleted, |_, value| value.is_none());
    assert_eq!(replica, Record::new());
    let again = dots.next(&replica);
    let context = replica.context();
    replica
        .put(&context, Dot { actor: "a", time: again }, Some("second"))
        .expect("never used before");

    let mut lagging = states.swap_remove(lagging_state);
    lagging.merge(&replica);
    replica.merge(&lagging);
    assert_eq!(replica, lagging);
    shown(&replica)
}

const VALUE: usize = 0;
const TOMBSTONE: usize = 1;

fn clock() -> Hlc {
    Hlc::new(Timestamp::MIN, Timestamp::MAX, 500)
}

#[test]
fn a_lagging_tombstone_does_not_delete_the_recreated_value() {
    assert_eq!(scenario(clock(), TOMBSTONE), ["second"]);
}

#[test]
fn reused_dots_lose_the_recreated_value_to_a_lagging_tombstone() {
    assert_eq!(scenario(CountedPerKey, TOMBSTONE), [] as [&str; 0], "this is the doomstone");
}

/// Collecting a tombstone before it is causally stable resurrects the deleted value, but still
/// loses no write.
#[test]
fn a_lagging_value_returns_if_its_tombstone_was_forgotten_too_early_and_harms_no_other() {
    assert_eq!(scenario(clock(), VALUE), ["first", "second"]);
}

/// Alternates deletes and writes, with a replica that misses every possible subset of them. The
/// last write always survives.
#[test]
fn the_last_write_survives_any_missed_deletes_and_writes() {
    const ROUNDS: usize = 6;
    for missed in 0_u32..1 << (2 * ROUNDS) {
        let mut clock = clock();
        let (mut replica, mut lagging) = (Record::new(), Record::new());
        for round in 0..2 * ROUNDS {
            let value = (round % 2 == 1).then_some("written");
            let time = clock.mint(1_000).unwrap();
            let context = replica.context();
            replica.put(&context, Dot { actor: "a", time }, value).unwrap();
            if missed >> round & 1 == 0 {
                lagging.merge(&replica);
            }
        }
        replica.merge(&lagging);
        assert_eq!(shown(&replica), ["written"], "{missed:#b}");
        lagging.merge(&replica);
        assert_eq!(lagging, replica);
    }
}
