//! The gate for a journal's registers: they leave with this replica's stamp, and enter only if the
//! sender's agrees. A raised stamp is appended before them, so no snapshot keeps them without it.

use kvorum_journal::history::{Link, Stamp};
use kvorum_merkle::Tree;
use kvorum_record::KeyspaceId;

use super::format::{self, SHORT, StoredStamp, WHOLE};
use crate::message::history::{ShortStamp, Standing};
use crate::shard::context::journals::{Name, is_stamped, mutant};
use crate::shard::context::{Context, Requester};
use crate::shard::store::Store;
use crate::shard::store::registers::STARTING;
use crate::strong::history::stamp_ballot;
use crate::{Body, FailureKind};

/// What a replica takes from a copy that agrees with its own.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Takes {
    Nothing,
    Chain,
    Registers,
}

/// Whether [`own`] can tell anything yet.
pub(crate) fn is_ready(store: &Store, name: Name) -> bool {
    store.histories.is_loaded && store.register(name.0).is_some()
}

/// This replica's stamp, with its floor. `None` if it is not loaded, or the copy is foreign.
pub(crate) fn own<'a>(cx: &mut Context, store: &'a mut Store, name: Name) -> Option<&'a Stamp> {
    if !is_ready(store, name) || store.histories.is_foreign(name) {
        return None;
    }
    let register = store.register(name.0)?;
    let floor = stamp_ballot(register.floor());
    let group = *register.group();
    if !store.histories.stamps.contains_key(&name) && was_removed_with(cx, store, name) {
        // Registers without a stamp are from before peer protocol 15. The members shared one
        // history then, but it need not be this one.
        let is_empty = store.trees().tree((name.1, name.0)).is_some_and(Tree::is_empty);
        replace(cx, store, name, if is_empty { Stamp::default() } else { Stamp::unknown() });
    }
    let stored = store.histories.stamps.entry(name).or_default();
    stored.stamp.floor = floor;
    let is_new_version = core::mem::replace(&mut stored.row, group.epoch) != group.epoch;
    if is_new_version && !group.is_complete() && stored.stamp.drop_unused_links() {
        let stamp = stored.stamp.clone();
        replace(cx, store, name, stamp);
    }
    stored_stamp(store, name)
}

/// The same as it was last used.
pub(crate) fn stored_stamp(store: &Store, name: Name) -> Option<&Stamp> {
    store.histories.stamps.get(&name).map(|stored| &stored.stamp)
}

/// Whether this node was removed as lost while it held the journal, and has yet to stream it again.
fn was_removed_with(cx: &Context, store: &Store, (partition, _): Name) -> bool {
    cx.view().layout.as_ref().is_some_and(|layout| layout.must_keep(cx.me().node, partition))
        && store.register(partition).is_some_and(|register| {
            let group = register.group();
            let can_be_outvoted = 2 * group.complete.len() > group.old.len();
            can_be_outvoted && group.me.is_some_and(|me| group.pending().contains(me))
        })
}

pub(crate) fn standing(cx: &mut Context, store: &mut Store, name: Name) -> Standing {
    Standing {
        storage_id: name.1.0,
        stamp: own(cx, store, name).cloned(),
        lacks: store.histories.lacks.get(&name).cloned().unwrap_or_default(),
    }
}

/// Sends a page of records. Those of a journal get its stamp, which by now covers all of them.
pub(crate) fn send_page(
    cx: &mut Context,
    store: &mut Store,
    requester: Requester,
    place: Option<(KeyspaceId, kvorum_ring::PartitionId)>,
    page: Body,
) {
    let Requester { shard, op, row } = requester;
    let name = place.map(|(storage_id, partition)| (partition, storage_id));
    let Some(name) = name.filter(|name| shard != cx.me() && is_stamped(cx, *name)) else {
        return cx.send(shard, page);
    };
    if row != cx.view().row_version(name.0) {
        // The records may be those of a copy that has been set aside since.
        cx.send(shard, Body::ReplicaSetChanged { op });
    } else if is_ready(store, name) {
        let standing = Box::new(standing(cx, store, name));
        cx.send(shard, Body::Stamped { op, standing, page: Box::new(page) });
    } else {
        cx.reject_request(requester, FailureKind::Rejected, STARTING);
    }
}

/// Returns whether another copy agrees with this replica's, and if so raises the stamp.
pub(crate) fn admit(
    cx: &mut Context,
    store: &mut Store,
    name: Name,
    theirs: Option<&Stamp>,
    takes: Takes,
) -> bool {
    let Some((before, theirs)) = own(cx, store, name).zip(theirs) else { return false };
    let mut raised = before.clone();
    if !raised.admit_without(theirs, mutant(cx)) {
        store.histories.doubt(name.0, true);
        return false;
    }
    if takes == Takes::Chain {
        raised.clone_from(before);
        if !raised.admit_without(&theirs.without_registers(), mutant(cx)) {
            return false;
        }
    }
    if takes != Takes::Nothing && raised != *before {
        replace(cx, store, name, raised);
    }
    true
}

/// The same for a leader's write. Returns false too if this replica lacks the leader's link.
pub(crate) fn admit_short(
    cx: &mut Context,
    store: &mut Store,
    name: Name,
    short: ShortStamp,
) -> bool {
    if !store.histories.is_loaded || store.histories.is_foreign(name) {
        return false;
    }
    let Some(stored) = store.histories.stamps.get_mut(&name) else { return false };
    let has_changed = stored.stamp.admit_write(short.link_id, short.progress);
    if has_changed == Some(true) {
        format::put(cx, store, &format::key(name, &[SHORT]), &short);
    }
    has_changed.is_some()
}

/// Adds this node's link as the leader. Returns false if the journal is torn.
pub(crate) fn add_link(cx: &mut Context, store: &mut Store, name: Name, link: Link) -> bool {
    let Some(mut stamp) = own(cx, store, name).cloned() else { return false };
    let is_added = stamp.add_link(link);
    if is_added {
        replace(cx, store, name, stamp);
    }
    is_added
}

/// Notes that the registers of a foreign copy are gone.
pub(crate) fn reset(cx: &mut Context, store: &mut Store, name: Name) {
    format::erase(cx, store, &format::key(name, &[SHORT]));
    replace(cx, store, name, Stamp::default());
}

/// Removes the stamps of journals whose registers are deleted.
pub(crate) fn forget(
    cx: &mut Context,
    store: &mut Store,
    is_gone: impl Fn(&Context, Name) -> bool,
) {
    let gone: Vec<_> =
        store.histories.stamps.extract_if(.., |name, _| is_gone(cx, *name)).collect();
    for (name, _) in gone {
        format::erase(cx, store, &format::key(name, &[SHORT]));
        format::erase(cx, store, &format::key(name, &[WHOLE]));
    }
}

fn replace(cx: &mut Context, store: &mut Store, name: Name, stamp: Stamp) {
    let stored = StoredStamp { stamp, row: cx.view().row_version(name.0).0 };
    format::put(cx, store, &format::key(name, &[WHOLE]), &stored);
    store.histories.stamps.insert(name, stored);
}
