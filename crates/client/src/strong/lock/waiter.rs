//! Waits between attempts on a lock that is taken, with a watch if the keyspace has journals.
//!
//! Every waiter hears of each release. If all tried at once, n waiters would make n² / 2 attempts.
//! So one that has lost such a race pauses after the next release, and makes no attempt if it hears
//! of a new holder meanwhile.

use core::time::Duration;

use bytes::Bytes;
use tokio::time::{Instant, sleep, timeout_at};

use crate::retry::backoff::Backoff;
use crate::{Client, Compared, Watch, WatchOptions};

/// The bounds of the random pause after a release. They double with each release.
const FIRST_PAUSE: Duration = Duration::from_millis(4);
const LONGEST_PAUSE: Duration = Duration::from_millis(64);

pub(super) struct Waiter {
    watch: Option<Watch>,
    /// Whether the last attempt to start a watch has failed.
    must_poll: bool,
    race: Race,
}

/// Decides when a waiter tries again.
struct Race {
    /// What the values of this waiter's own attempts start with.
    own_prefix: String,
    /// The key's value, as last seen.
    holder: Option<Bytes>,
    /// Set once the waiter has seen a release. It is still waiting, so it has lost that race.
    pauses: Option<Backoff>,
}

#[derive(Debug, PartialEq)]
enum Reaction {
    TryNow,
    /// Try after this time, unless the key changes again.
    TryAfter(Duration),
    Wait,
}

impl Waiter {
    pub(super) fn new(own_prefix: String) -> Self {
        Self { watch: None, must_poll: false, race: Race::new(own_prefix) }
    }

    /// Returns when the key may differ from `seen`, which is after `pause` without a watch.
    pub(super) async fn wait(
        &mut self,
        client: &Client,
        key: &Bytes,
        seen: &Compared,
        pause: Duration,
    ) {
        if let Some(watch) = &mut self.watch {
            self.race.holder.clone_from(&seen.current);
            let mut try_at = None;
            loop {
                let next = match try_at {
                    Some(at) => timeout_at(at, watch.next_event()).await.ok(),
                    None => Some(watch.next_event().await),
                };
                let event = match next {
                    Some(Ok(event)) if event.version < seen.version => continue,
                    Some(Ok(event)) => event,
                    Some(Err(_)) => break,
                    None => return,
                };
                try_at = match self.race.on_change(event.value.map(|version| version.value)) {
                    Reaction::TryNow => return,
                    Reaction::TryAfter(pause) => Some(Instant::now() + pause),
                    Reaction::Wait => None,
                };
            }
            self.watch = None;
        } else if !self.must_poll && may_have_journals(client) {
            // The caller's next attempt finds a release that came before the watch.
            self.watch = Box::pin(client.watch(WatchOptions::new().key(key.clone()))).await.ok();
            self.must_poll = self.watch.is_none();
            return;
        }
        sleep(pause).await;
    }
}

impl Race {
    fn new(own_prefix: String) -> Self {
        Self { own_prefix, holder: None, pauses: None }
    }

    /// Takes the key's new value.
    fn on_change(&mut self, value: Option<Bytes>) -> Reaction {
        let earlier = core::mem::replace(&mut self.holder, value);
        match (&self.holder, &mut self.pauses) {
            (None, Some(pauses)) => Reaction::TryAfter(pauses.pause()),
            (None, None) => {
                self.pauses = Some(Backoff::new(FIRST_PAUSE, LONGEST_PAUSE));
                Reaction::TryNow
            }
            // An indeterminate attempt has taken effect late, and the caller has to take over.
            (Some(holder), _) if holder.starts_with(self.own_prefix.as_bytes()) => Reaction::TryNow,
            // Another waiter has won the race, or the holder has renewed the lock.
            (Some(_), _) if earlier.is_none() || earlier == self.holder => Reaction::Wait,
            (Some(_), _) => Reaction::TryNow,
        }
    }
}

fn may_have_journals(client: &Client) -> bool {
    client.core().routes.table().is_none_or(|table| table.has_groups(client.keyspace_name()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_waiter_that_has_lost_a_race_lets_a_faster_one_go_first() {
        let mut race = Race::new("own-".to_owned());
        assert_eq!(race.on_change(None), Reaction::TryNow);
        for holder in ["first", "second", "third"] {
            assert_eq!(race.on_change(Some(holder.into())), Reaction::Wait);
            assert_eq!(race.on_change(Some(holder.into())), Reaction::Wait);
            let reaction = race.on_change(None);
            assert!(matches!(reaction, Reaction::TryAfter(pause) if pause <= LONGEST_PAUSE));
        }
        assert_eq!(race.on_change(Some("own-7".into())), Reaction::TryNow);
    }
}
