//! Adds a leader's link to the chain of its journal, between its replay and its first write.
//!
//! Each leader records a *link*: its ballot, a random id, and its *start*, the last log position
//! that it found. The links form the journal's *chain*, like Kafka's list of leader epochs. Each
//! replica stores the chain in its *stamp*, with the highest position known to be committed. After
//! a majority was rolled back, stamps tell copies of the old *history* from those of the new one.
//! [`kvorum_journal::history`] has the rules.
//!
//! A journal is *torn* if its leader's replay ends below the committed position in the stamp.

use core::time::Duration;

use kvorum_journal::history::{Link, Progress, Stamp};
use kvorum_register::Term;

use super::{Env, Handle, Name, close};
use crate::message::history::ShortStamp;
use crate::shard::context::journals::is_stamped;
use crate::shard::leader::partitions::call_register;
use crate::shard::store::histories::{Torn, stamps};
use crate::strong::history::stamp_ballot;
use crate::{FailureKind, RequestError};

/// How long a torn journal rejects requests before it is replayed again.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// What an open journal knows about its chain.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Chain {
    Unread,
    /// The last link of the chain when the replay began, if there was one.
    Read(Option<Link>),
    /// The chain ends with this leader's link, which has this id.
    Linked(u64),
}

/// Call when a read of the journal's registers is complete. During the replay, returns this
/// replica's stamp, which tells the entries that a later leader has replaced. The first call also
/// notes the chain's last link, so that [`choose`] can detect a change.
pub(super) fn stamp_for_replay<'a>(env: &'a mut Env<'_>, name: Name) -> Option<&'a Stamp> {
    let chain = &mut env.state.journals.open.get_mut(&name)?.chain;
    if matches!(chain, Chain::Linked(_)) || !is_stamped(env.cx, name) {
        return None;
    }
    let stamp = stamps::own(env.cx, env.store, name)?;
    if *chain == Chain::Unread {
        *chain = Chain::Read(stamp.last_link());
    }
    Some(stamp)
}

/// Makes this replica's chain end with the leader's link. If that is not possible, closes the
/// journal and returns false.
pub(super) fn add(env: &mut Env<'_>, handle: Handle, start: u64) -> bool {
    let name = handle.name;
    let id = choose(env, handle, start);
    let Some((id, opened)) = id.zip(env.state.journals.open.get_mut(&name)) else {
        close(env, name, None);
        return false;
    };
    opened.chain = Chain::Linked(id);
    env.state.journals.links.insert(name, id);
    env.store.histories.torn.remove(&name);
    true
}

/// Adds a new link for this leader, or reuses the one that it has added earlier in this term.
/// Returns the link's id, or `None` if the journal has to be closed and replayed again.
fn choose(env: &mut Env<'_>, Handle { name, term, .. }: Handle, start: u64) -> Option<u64> {
    let stamp = stamps::own(env.cx, env.store, name)?;
    let last = stamp.last_link();
    let committed = stamp.progress().position;
    // Another leader's link has arrived during the replay. That leader may have replaced entries
    // which the replay has already applied, so the replay must start again.
    if env.state.journals.open.get(&name)?.chain != Chain::Read(last) {
        return None;
    }
    if let Some(last) = last.filter(|last| term_of(*last) >= term) {
        if env.state.journals.links.get(&name) != Some(&last.id) {
            // The chain has a link of this term or a later one that this process has not added.
            // Either this node is deposed, or a rollback has made it repeat a term, and its records
            // could lose against those from before the rollback. End the term.
            let next = term_of(last).max(Term::new(term.epoch, term.round + 1, 0));
            call_register(env, name.0, |register, out| register.promise(next, out));
            return None;
        }
        if start >= committed {
            return Some(last.id);
        }
    }
    let ballot = call_register(env, name.0, |register, _| register.propose())??;
    let mut link = Link::new(stamp_ballot(ballot), env.cx.draw(), start);
    link.accepts_gaps = start < committed
        && env.store.histories.torn.get(&name).is_some_and(|torn| torn.accepts_gaps);
    if stamps::add_link(env.cx, env.store, name, link) {
        return Some(link.id);
    }
    let now = env.cx.now().elapsed;
    let first = Torn { since: now, retry_at: now, accepts_gaps: false };
    env.store.histories.torn.entry(name).or_insert(first).retry_at = now + RETRY_DELAY;
    env.store.histories.has_news = true;
    None
}

fn term_of(link: Link) -> Term {
    let [epoch, round, place, _] = link.ballot.into();
    Term::new(epoch, round, place as u8)
}

/// The stamp that a write normally carries: only the id of the leader's link and the committed
/// position, without the chain. `None` if the leader has added no link.
pub(super) fn short_stamp(env: &Env<'_>, name: Name, progress: Progress) -> Option<ShortStamp> {
    let Chain::Linked(link_id) = env.state.journals.open.get(&name)?.chain else { return None };
    Some(ShortStamp { link_id, progress })
}

pub(super) fn refuse_if_torn(env: &Env<'_>, name: Name) -> Option<RequestError> {
    env.store.histories.torn.get(&name).filter(|torn| env.cx.now().elapsed < torn.retry_at)?;
    let why = "the replicas lack committed writes of that keyspace; start those that are down, or \
               see `kvctl history list`";
    Some(env.cx.own(RequestError::new(FailureKind::Rejected, why)))
}
