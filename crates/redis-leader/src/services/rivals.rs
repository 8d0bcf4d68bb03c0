//! Finds the queues for whose elements the blocked clients of several nodes compete.
//!
//! The node that is nearest to the leader wins every race for an element, so it cannot tell by
//! itself that others lose. The leader sees the attempts of all nodes, and tells it. This affects
//! only who waits for how long, so nothing is stored, and a new leader starts afresh.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::{Mutex, PoisonError};

use bytes::Bytes;

use crate::call::GroupCall;

/// A node has no rival any more after this many calls in a row for one queue.
const CALLS_WITHOUT_RIVAL: u32 = 16;
/// With more queues, all are forgotten. The next attempts show the contested ones again.
const MAX_QUEUES: usize = 16_384;

/// By a hash of the database and the key.
#[derive(Default)]
pub(crate) struct Rivals(Mutex<BTreeMap<u64, LastCaller>>);

struct LastCaller {
    node: u64,
    /// For how many more of its calls the queue counts as contested.
    contested_calls: u32,
}

impl Rivals {
    /// Notes the [awaited keys](GroupCall::awaited) of a call, and returns those for which another
    /// node has lately called too.
    pub(crate) fn contested(&self, call: &GroupCall) -> Vec<Bytes> {
        let mut contested = Vec::new();
        for key in &call.awaited {
            let mut queues = self.0.lock().unwrap_or_else(PoisonError::into_inner);
            if queues.len() >= MAX_QUEUES {
                queues.clear();
            }
            let hash = BuildHasherDefault::<DefaultHasher>::new().hash_one((call.database, key));
            let last =
                queues.entry(hash).or_insert(LastCaller { node: call.node, contested_calls: 0 });
            if last.node != call.node {
                *last = LastCaller { node: call.node, contested_calls: CALLS_WITHOUT_RIVAL };
            }
            if last.contested_calls > 0 {
                last.contested_calls -= 1;
                contested.push(key.clone());
            }
        }
        contested
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_queue_is_contested_only_while_two_nodes_call_for_it() {
        let rivals = Rivals::default();
        let is_contested = |node, key: &'static str| {
            let call = GroupCall { node, awaited: vec![key.into()], ..GroupCall::default() };
            !rivals.contested(&call).is_empty()
        };
        assert!(!is_contested(1, "jobs") && !is_contested(1, "jobs") && !is_contested(2, "mail"));
        assert!(is_contested(2, "jobs"));
        let calls = (0..100).filter(|_| is_contested(1, "jobs")).count();
        assert_eq!(calls, CALLS_WITHOUT_RIVAL as usize);
        assert!(!is_contested(2, "mail"));
    }
}
