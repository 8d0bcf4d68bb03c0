//! The subscribers of a feed that have seen all of it, by their keys. A commit wakes only those
//! that it concerns.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kvorum_frontend::watch::Keys;
use kvorum_journal::{Cursor, Event};
use tokio::sync::oneshot;

/// Gets a cursor up to which the feed has had no events for the sleeper.
type Sleeper = oneshot::Sender<Cursor>;

#[derive(Default)]
pub(super) struct Sleepers {
    by_key: BTreeMap<Bytes, Vec<Sleeper>>,
    by_prefix: BTreeMap<Bytes, Vec<Sleeper>>,
    /// At least the lengths of those prefixes.
    prefix_lengths: BTreeSet<usize>,
    /// These wait for any progress, even without an event.
    restless: Vec<Sleeper>,
}

impl Sleepers {
    pub(super) fn add(&mut self, keys: Option<&Keys>) -> oneshot::Receiver<Cursor> {
        let sleepers = match keys {
            Some(Keys::One(key)) => self.by_key.entry(key.clone()).or_default(),
            Some(Keys::Prefix(prefix)) => {
                self.prefix_lengths.insert(prefix.len());
                self.by_prefix.entry(prefix.clone()).or_default()
            }
            None => &mut self.restless,
        };
        let (sleeper, woken) = oneshot::channel();
        sleepers.push(sleeper);
        woken
    }

    /// Wakes those whom the `events` concern, which are all that follow `from`.
    pub(super) fn wake_for(&mut self, events: &[Event], from: Cursor) {
        wake(self.restless.drain(..), from);
        for Event { key, .. } in events {
            wake(self.by_key.remove(key).into_iter().flatten(), from);
            for length in self.prefix_lengths.range(..=key.len()) {
                wake(self.by_prefix.remove(&key[..*length]).into_iter().flatten(), from);
            }
        }
    }

    /// Wakes all, none of whom has missed an event up to `from`.
    pub(super) fn wake_all(&mut self, from: Cursor) {
        let Self { by_key, by_prefix, restless, .. } = std::mem::take(self);
        wake(by_key.into_values().chain(by_prefix.into_values()).flatten().chain(restless), from);
    }

    /// Drops those whose watches have ended.
    pub(super) fn forget_ended(&mut self) {
        let retain = |sleepers: &mut Vec<Sleeper>| {
            sleepers.retain(|sleeper| !sleeper.is_closed());
            !sleepers.is_empty()
        };
        self.by_key.retain(|_, sleepers| retain(sleepers));
        self.by_prefix.retain(|_, sleepers| retain(sleepers));
        retain(&mut self.restless);
    }
}

fn wake(sleepers: impl Iterator<Item = Sleeper>, from: Cursor) {
    for sleeper in sleepers {
        // Its watch may have ended.
        let _ = sleeper.send(from);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_commit_wakes_only_the_watches_of_its_keys() {
        let one = |key: &'static str| Some(Keys::One(key.into()));
        let prefix = |prefix: &'static str| Some(Keys::Prefix(prefix.into()));
        let watches =
            [one("ab"), one("a"), one("abc"), prefix(""), prefix("ab"), prefix("abc"), None];
        let mut sleepers = Sleepers::default();
        let mut woken = watches.map(|keys| sleepers.add(keys.as_ref()));
        let mut positions =
            || woken.each_mut().map(|woken| woken.try_recv().map_or(0, |cursor| cursor.position));

        sleepers.wake_for(&[], Cursor::new(1, 0));
        assert_eq!(positions(), [0, 0, 0, 0, 0, 0, 1]);
        let mut event = Event::default();
        event.key = "ab".into();
        sleepers.wake_for(&[event], Cursor::new(2, 0));
        assert_eq!(positions(), [2, 0, 0, 2, 2, 0, 0]);
        sleepers.wake_all(Cursor::new(3, 0));
        assert_eq!(positions(), [0, 3, 3, 0, 0, 3, 0]);
    }
}
