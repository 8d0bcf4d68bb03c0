//! Follows a source that refuses to replicate. Keys are copied again when keyspace notifications
//! name them. Those can be lost, and some writes have none, so the start and the end compare all
//! keys, and copy those that differ.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::time::Duration;

use kvorum_client::Bytes;
use tokio::sync::Notify;

use super::link::{Link, send_regularly};
use super::mirror::{Mirror, STALE_SAMPLE};
use super::mirrors::Mirrors;
use super::plan::Call;
use super::replica::open_all;
use super::reread::walk;
use super::{FollowError, FollowEvent, FollowStatus, Session};
use crate::import::redis::compare::{Progress, Sides};
use crate::import::redis::connection::{Connection, Replies, Reply};
use crate::import::redis::error::{MAX_KEY_BYTES, key_objection};
use crate::import::redis::nested::{Nested, Room};
use crate::import::store::unix_ms;
use crate::{RedisError, RedisSource, SkipReason};

/// The limit on the names of changed keys. Beyond it, all keys are compared instead.
const MAX_CHANGED_BYTES: usize = 32 << 20;
const BYTES_PER_KEY: usize = 96;
const REPORT_INTERVAL: Duration = Duration::from_millis(250);
/// The pause between two attempts to copy a large key that keeps changing.
const UNSTABLE_PAUSE: Duration = Duration::from_secs(1);
const MAX_CHANNEL_BYTES: usize = 2 * MAX_KEY_BYTES;

/// The keys that have changed since they were last copied.
#[derive(Default)]
struct Changed {
    keys: RefCell<BTreeSet<(u32, Bytes)>>,
    bytes: Cell<usize>,
    has_overflowed: Cell<bool>,
    added: Notify,
}

pub(super) async fn follow(
    session: &Session<'_>,
    mirrors: &mut Mirrors,
) -> Result<(), FollowError> {
    // The copy is about to differ from any stored position.
    mirrors.push_position(None);
    mirrors.commit(session.run).await?;
    let source = Link::connect(session.address()).await?;
    if source.used_databases().next().is_none() {
        mirrors.check_emptied_source(session, None).await?;
    }
    let mut subscriber = source.connection;
    let is_on = are_notifications_on(&mut subscriber).await?;
    let subscribed = subscriber.call_nested(&[b"PSUBSCRIBE", b"__key*@*__:*"], 1024).await?;
    if !is_on || subscribed.is_err() {
        (session.run.on_event)(FollowEvent::NotificationsOff);
    }
    let changed = Changed::default();
    let (requests, replies) = subscriber.halves();
    tokio::select! {
        result = Box::pin(copy_changes(session, mirrors, &changed)) => result,
        Err(error) = listen(session, replies, &changed) => Err(error.into()),
        Err(error) = send_regularly(requests, || vec!["PING".into()]) => Err(error.into()),
    }
}

/// Hosted servers often hide their settings, and then get the benefit of the doubt.
async fn are_notifications_on(connection: &mut Connection) -> Result<bool, RedisError> {
    let reply = connection.call(&[b"CONFIG", b"GET", b"notify-keyspace-events"], 1024).await?;
    let Reply::Strings(words) = reply else { return Ok(true) };
    let has = |flag| words.get(1).is_none_or(|flags| flags.contains(&flag));
    Ok(has(b'A') && (has(b'E') || has(b'K')))
}

async fn listen(
    session: &Session<'_>,
    replies: &mut Replies,
    changed: &Changed,
) -> Result<Infallible, RedisError> {
    loop {
        let header = replies.header().await?;
        let mut room =
            Room { bytes: Some(4 * MAX_CHANNEL_BYTES), longest_string: MAX_CHANNEL_BYTES };
        let message = Nested::read(replies, header, &mut room, 0).await?;
        if let Ok([_, _, channel, payload]) = message.strings().as_deref()
            && let Some((database, key)) = key_of(channel, payload)
            && session.run.options.databases.covers(database)
            && session.scope.contains(&key)
            && key_objection(key.len()).is_none()
        {
            changed.add(database, key);
        }
    }
}

/// The database and the key of a notification, of either kind.
fn key_of(channel: &Bytes, payload: &Bytes) -> Option<(u32, Bytes)> {
    let start = channel.iter().position(|byte| *byte == b'@')? + 1;
    let end = start + channel[start..].windows(3).position(|window| window == b"__:")?;
    let database = str::from_utf8(&channel[start..end]).ok()?.parse().ok()?;
    match &channel[..start] {
        b"__keyspace@" => Some((database, channel.slice(end + 3..))),
        b"__keyevent@" => Some((database, payload.clone())),
        _ => None,
    }
}

async fn copy_changes(
    session: &Session<'_>,
    mirrors: &mut Mirrors,
    changed: &Changed,
) -> Result<(), FollowError> {
    let run = session.run;
    let mut sources = BTreeMap::<u32, Option<RedisSource>>::new();
    changed.has_overflowed.set(true);
    while !run.is_stopping() {
        if changed.has_overflowed.take() {
            reconcile(session, mirrors, changed, false).await?;
            continue;
        }
        let stale_keys = changed.keys.borrow().len() as u64;
        let is_caught_up = stale_keys <= STALE_SAMPLE as u64;
        session.report(FollowStatus { is_caught_up, stale_keys, ..FollowStatus::default() });
        // Keys are taken round by round, so that a busy one cannot starve the others.
        let round = Vec::from_iter(changed.take());
        let mut has_copied = round.is_empty();
        for group in round.chunk_by(|left, right| left.0 == right.0) {
            let database = group[0].0;
            let mirror = mirrors.open(session, database, None).await?;
            let source = session.connected(sources.entry(database).or_default(), database).await?;
            let keys: Vec<_> = group.iter().map(|(_, key)| key.clone()).collect();
            has_copied |= copy_keys(session, source, mirror, &keys, changed, false).await? > 0;
        }
        let waiting = async {
            if run.is_stopping() {
                return;
            }
            if has_copied {
                let _ = tokio::time::timeout(REPORT_INTERVAL, changed.added.notified()).await;
            } else {
                tokio::time::sleep(UNSTABLE_PAUSE).await;
            }
        };
        tokio::select! {
            () = waiting => {}
            () = run.stop_requested.notified() => {}
        }
    }
    reconcile(session, mirrors, changed, true).await
}

/// Compares all keys, and copies those that differ.
async fn reconcile(
    session: &Session<'_>,
    mirrors: &mut Mirrors,
    changed: &Changed,
    is_last_chance: bool,
) -> Result<(), FollowError> {
    session.report_copying();
    let used: Vec<_> = session.address().connect(0).await?.used_databases().collect();
    open_all(session, mirrors, &used).await?;
    for mirror in mirrors.iter_mut() {
        let source = session.address().connect(mirror.database).await?;
        let mut sides = Sides {
            sources: vec![(source, session.scope.clone())],
            client: mirror.client.clone(),
            has_keyspace: true,
            options: &session.run.import_options,
        };
        // Every key that is still stale or skipped is found again.
        mirror.forget_stale_and_skipped(None);
        let on_progress = |progress: Progress<'_>| match progress {
            Progress::Skipped(key, SkipReason::Unstable) if !is_last_chance => {
                changed.add(mirror.database, key.clone());
            }
            Progress::Skipped(key, reason) => {
                let delete = Call::delete(key);
                let is_valid = !matches!(reason, SkipReason::EmptyKey | SkipReason::KeyTooLong(_));
                let mut calls = if is_valid { vec![delete] } else { Vec::new() };
                calls.push(mirror.skip(session.run, key, &reason));
                mirror.push(calls, None);
            }
            Progress::Read(_) => {}
        };
        let mut ledger = sides.survey(on_progress).await?;
        mirror.commit(session.run).await?;
        let source = &mut sides.sources[0].0;
        while let Some(differences) = ledger.next_differences(unix_ms()).map_err(FollowError::Io)? {
            let keys: Vec<_> = differences.into_iter().map(|(key, _)| key).collect();
            let copied = copy_keys(session, source, mirror, &keys, changed, is_last_chance).await?;
            session.run.count_copied(copied);
            session.report_copying();
        }
    }
    Ok(())
}

/// Returns the number of keys that are now copied, deleted or skipped. The others keep changing.
async fn copy_keys(
    session: &Session<'_>,
    source: &mut RedisSource,
    mirror: &mut Mirror,
    keys: &[Bytes],
    changed: &Changed,
    is_last_chance: bool,
) -> Result<u64, FollowError> {
    let mut count = 0;
    for keys in keys.chunks(4 * STALE_SAMPLE) {
        for (key, calls) in walk(session.run, source, mirror, keys, is_last_chance).await? {
            if calls.is_empty() {
                changed.add(mirror.database, key);
            } else {
                mirror.push(calls, None);
                count += 1;
            }
        }
        mirror.commit(session.run).await?;
    }
    Ok(count)
}

impl Changed {
    fn add(&self, database: u32, key: Bytes) {
        let bytes = self.bytes.get() + BYTES_PER_KEY + key.len();
        if bytes > MAX_CHANGED_BYTES {
            self.take();
            self.has_overflowed.set(true);
        } else if self.keys.borrow_mut().insert((database, key)) {
            self.bytes.set(bytes);
        }
        self.added.notify_one();
    }

    fn take(&self) -> BTreeSet<(u32, Bytes)> {
        self.bytes.set(0);
        self.keys.take()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_kinds_of_notification_name_their_key() {
        let key =
            |channel: &'static str, payload: &'static str| key_of(&channel.into(), &payload.into());
        assert_eq!(key("__keyspace@12__:a__:b@c", "set"), Some((12, "a__:b@c".into())));
        assert_eq!(key("__keyevent@0__:set", "a"), Some((0, "a".into())));
        assert_eq!(key("__keyboard@0__:set", "a"), None);
    }
}
