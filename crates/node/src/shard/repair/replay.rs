//! After a crash, applies the changes since the last save to the trees and the index of garbage.

use core::time::Duration;

use kvorum_cluster::StoreError;
use kvorum_record::{KeyRange, StoredKey};

use super::steps::{Permit, Shape, Subject, Turn, finish};
use super::{Env, Outcome, Steps};
use crate::shard::operation::InFlight;
use crate::shard::store::index::Index;
use crate::shard::store::trees::TreeName;
use crate::{ChangePage, Op, ShardEffect};

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Starts the next step.
pub(super) fn advance(env: &mut Env<'_>, permit: Permit) -> Turn {
    let behind = env.store.trees().next_behind();
    let Some(tree) = behind.filter(|tree| env.state.allows_exclusive(tree.1)) else {
        return Turn::IDLE;
    };
    // The index comes with the marks.
    if env.store.needs_marks(env.cx, tree.1) {
        env.store.load_all_marks(env.cx);
        return Turn::Wait(env.cx.now().elapsed + POLL_INTERVAL);
    }
    permit.start(env, Subject::Partition(tree.1), Shape::Local, Replay(tree))
}

#[derive(Debug)]
struct Replay(TreeName);

impl InFlight<Steps> for Replay {
    fn on_start(&mut self, env: &mut Env<'_>, op: Op) {
        let Self((keyspace, partition)) = *self;
        let is_own = |key: &StoredKey| (key.keyspace(), key.partition()) == self.0;
        let after = env.state.replayed.take().filter(is_own).map(|key| key.key());
        let range = KeyRange::of_partition(keyspace, partition, &[], after.as_deref());
        let between = env.cx.config().unsaved.clone().expect("only then are trees behind");
        let limit_bytes = env.state.bytes(partition);
        env.cx.emit(ShardEffect::ScanChanges { op, range, between, limit_bytes });
    }

    fn on_changes(&mut self, env: &mut Env<'_>, page: Result<ChangePage, StoreError>) {
        let Self(tree) = *self;
        let bytes = page.as_ref().map_or(0, |page| page.examined_bytes);
        finish(env, Subject::Partition(tree.1), Outcome::Swept(Some(bytes)));
        let Some(page) = page.ok().filter(|_| env.store.log().failure().is_none()) else {
            if let Some((index, _)) = env.store.index_mut(tree.1) {
                *index = Index::unknown();
            }
            return env.store.trees_mut().give_up(tree, env.cx.now().elapsed);
        };
        env.store.trees_mut().replay(tree, &page);
        for (key, old, new) in &page.changes {
            // The old record's listing stays, because a write since the start may have the same.
            if let Some(garbage) = env.store.garbage_in(env.cx, old.as_ref())
                && let Some((index, _)) = env.store.index_mut(tree.1)
            {
                index.uncount(key.keyspace(), garbage);
            }
            env.store.track_garbage(env.cx, key, None, new.as_ref());
        }
        env.state.replayed = page.resume_after;
    }
}
