//! The features that a keyspace loses by a conversion.

use kvorum_client::{Keyspace, Placement};

/// Says what stops working when the keyspace gets the placement `to`, which differs from its own.
pub(super) fn of(description: &Keyspace, to: &str) -> Vec<&'static str> {
    if to == "range" {
        return vec![
            "a watch will be in order only within each range, and will expire when its keys move",
            "the way back to placement single copies all keys, and rejects writes meanwhile",
        ];
    }
    let from = description.placement;
    let is_spread_by_tag = matches!(from, Placement::Single(_)) && to == "tag";
    let mut notes = Vec::new();
    if is_spread_by_tag || to == "key" {
        notes.push("ranges that would cross partitions will be refused afterwards");
    }
    if to == "single" {
        notes.push("one replica set and one thread will then hold and serve all keys");
    }
    if !description.is_strong() {
        return notes;
    }

    notes.push("locks cannot be renewed meanwhile");
    if to == "key" {
        notes.push("transactions and watches will be refused afterwards");
    } else if from != Placement::Key {
        notes.push("running watches and their cursors will expire");
    }
    if is_spread_by_tag {
        notes.push("transactions will be refused afterwards, unless their keys share a {tag}");
    }
    if !is_redis_database(&description.name) {
        return notes;
    }

    if to == "tag" {
        notes.push(
            "MULTI, scripts and commands such as LMOVE and BRPOP will fail with CROSSSLOT if they \
             use several keys without a common {tag}; most job queue libraries do, and need \
             placement single or range",
        );
    }
    if to == "key" {
        notes.push(
            "blocking commands, streams and scripts on several keys will be refused, so job queue \
             libraries will fail",
        );
        notes.push(
            "MULTI will be atomic only for one key, a collection must fit in --max-pair, and \
             keyspace notifications will be off",
        );
    }
    if matches!(from, Placement::Single(_)) {
        notes.push("pipelined commands on different keys may then run out of order");
    }
    notes
}

fn is_redis_database(name: &str) -> bool {
    (0..16).any(|number| name == format!("db{number}"))
}
