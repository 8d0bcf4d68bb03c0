//! Watchers that follow counters from their creation on, across all moves. Each must see every
//! value of its counters once and in order, although it is often replaced by a new follower that
//! has only its cursor.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kvorum_journal::{Changes, Cursor, Follower, Plan, Range, Reply, Watch};

use super::super::super::{Verdict, check};
use super::super::operation::{Counted, RANGES, counter};
use super::{CALM_STEPS, Call, Cluster, JOURNALS, decode};

pub(super) struct Following {
    keys: Range,
    follower: Follower,
    /// The journals that have one of its requests. It plans only while there are none.
    asked: BTreeSet<u32>,
    /// The last value of each counter.
    seen: BTreeMap<u32, u64>,
}

impl Cluster {
    /// One watcher has all keys, and the others few, so that they join and leave journals.
    pub(super) fn start_following(&mut self) {
        for (first, end) in [(0, RANGES), (1, 2), (2, 4), (3, 5)] {
            let mut keys = Range::default();
            keys.start = counter(first);
            keys.end = Some(counter(end));
            let cursor = (0..JOURNALS).map(|journal| (journal, Cursor::new(1, 0))).collect();
            let follower = self.follower(&keys, cursor);
            let seen = BTreeMap::new();
            self.following.push(Following { keys, follower, asked: BTreeSet::new(), seen });
        }
    }

    fn follower(&self, keys: &Range, cursor: BTreeMap<u32, Cursor>) -> Follower {
        let mut follower = Follower::new(keys.clone(), cursor, &self.ranges.journals_of(keys));
        follower.set_mutant(self.config.mutant());
        follower
    }

    /// The watchers are slow, so that they meet several moves at once, and in any order.
    pub(super) fn follow(&mut self, percent: u64) -> Verdict {
        for index in 0..self.following.len() {
            if self.following[index].asked.is_empty() && self.random.percent(percent) {
                self.poll(index)?;
            }
        }
        Ok(())
    }

    fn poll(&mut self, index: usize) -> Verdict {
        let follower = &mut self.following[index].follower;
        let mut requests = Vec::new();
        match follower.plan() {
            Plan::Uncovered | Plan::Expired => return Err("a watch does not survive a move"),
            Plan::Ask(journals) => {
                requests.extend(journals.into_iter().map(|journal| (journal, follower.question())));
            }
            Plan::Ready if self.random.percent(10) => {
                let cursor = follower.positions().clone();
                let successor = self.follower(&self.following[index].keys, cursor);
                self.following[index].follower = successor;
            }
            Plan::Ready => {
                let Following { follower, keys, .. } = &self.following[index];
                for (journal, position) in follower.positions() {
                    if !follower.is_stopped(*journal) && self.random.percent(50) {
                        let mut watch = Watch::default();
                        watch.from = Some(*position);
                        watch.keys = keys.clone();
                        watch.stops_at_moves = true;
                        requests.push((*journal, watch));
                    }
                }
            }
        }
        for (journal, watch) in requests {
            let call = Call::Follower { index, journal, is_question: watch.from.is_none() };
            self.following[index].asked.insert(journal);
            self.sites[journal as usize].journal.watch(call, watch);
        }
        Ok(())
    }

    pub(super) fn on_follower_reply(
        &mut self,
        index: usize,
        journal: u32,
        is_question: bool,
        reply: Reply,
    ) -> Verdict {
        let Following { follower, asked, seen, .. } = &mut self.following[index];
        asked.remove(&journal);
        let Changes { events, next, is_at_move, .. } = match reply {
            Reply::Changes(changes) if is_question => {
                follower.learn(journal, changes);
                return Ok(());
            }
            Reply::Changes(changes) => changes,
            Reply::CursorExpired => return Err("a follower's cursor expires"),
            _ => return Ok(()),
        };
        follower.advance(journal, next, is_at_move);
        for event in events.into_iter().filter(|event| event.key.len() == 1) {
            let row = event.row.ok_or("a follower sees the delete of a counter")?;
            let Counted { value, .. } = decode(&row.value)?;
            let expected = seen.insert(number_of(&event.key), value).map_or(0, |last| last + 1);
            check(value == expected, "a follower skips, repeats or reorders a change")?;
        }
        Ok(())
    }

    /// Checks that all watchers arrive at the final values.
    pub(super) fn check_following(&mut self, counters: &[u64]) -> Verdict {
        let has_arrived = |following: &Following| {
            let mut watched = (0..RANGES).filter(|range| following.keys.contains(&counter(*range)));
            watched.all(|range| following.seen.get(&range) == Some(&counters[range as usize]))
        };
        for _ in 0..CALM_STEPS {
            if self.following.iter().all(has_arrived) {
                return Ok(());
            }
            self.follow(100)?;
            self.advance(false)?;
        }
        Err("a follower misses the last changes")
    }
}

fn number_of(key: &Bytes) -> u32 {
    (0..RANGES).find(|range| counter(*range) == *key).expect("only counters have such short keys")
}
