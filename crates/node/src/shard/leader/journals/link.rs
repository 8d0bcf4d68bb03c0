//! Adds a leader's link to the chain of its journal, between its replay and its first write.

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
    /// It ended with this link when the head was read.
    Read(Option<Link>),
    /// It ends with the leader's link, which has this id.
    Linked(u64),
}

/// Call when a read is complete. Returns the stamp that tells which entries are superseded, if the
/// journal is being replayed.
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

/// Makes this replica's chain end with the leader's link, or else closes the journal.
pub(super) fn add(env: &mut Env<'_>, handle: Handle, start: u64) -> bool {
    let name = handle.name;
    let id = choose(env, handle, start);
    let Some((id, led)) = id.zip(env.state.journals.open.get_mut(&name)) else {
        close(env, name, None);
        return false;
    };
    led.chain = Chain::Linked(id);
    env.state.journals.links.insert(name, id);
    env.store.histories.torn.remove(&name);
    true
}

/// Returns the id of the link.
fn choose(env: &mut Env<'_>, Handle { name, term, .. }: Handle, start: u64) -> Option<u64> {
    let stamp = stamps::own(env.cx, env.store, name)?;
    let last = stamp.last_link();
    let committed = stamp.progress().position;
    // The replay may have used entries that a link which has arrived since supersedes.
    if env.state.journals.open.get(&name)?.chain != Chain::Read(last) {
        return None;
    }
    if let Some(last) = last.filter(|last| term_of(*last) >= term) {
        if env.state.journals.links.get(&name) != Some(&last.id) {
            // This node is deposed, or a rollback has made it repeat a term. Its records would then
            // lose against those from before.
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

/// The stamp of a write; `None` below peer protocol 15.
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
