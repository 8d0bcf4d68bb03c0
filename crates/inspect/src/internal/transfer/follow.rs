//! The output of `kvctl import redis:// --follow`.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use kvorum_bulk::{FollowError, FollowEvent, FollowStatus, FollowSummary, RedisInfo, RedisUrl};
use kvorum_cli::internal::{quoted, size};
use kvorum_cli::{Exit, Failure};
use kvorum_client::json;
use serde::Serialize;

use super::redis::report::functions_note;
use crate::internal::wording::{amended, number_of_keys};

/// How often an unchanged problem, or the progress of a copy that is behind, is printed again.
const REPEAT_INTERVAL: Duration = Duration::from_secs(10);
/// Further skipped keys are only counted.
const SKIPPED_KEYS_SHOWN: usize = 1000;

/// Decides which events are worth a line.
#[derive(Debug)]
pub struct FollowReport<'a> {
    url: &'a RedisUrl,
    /// The name of the source.
    name: String,
    notes: Vec<String>,
    /// The last status that was printed, and when.
    status: Option<(FollowStatus, Instant)>,
    /// The lines that were printed in this interval, and its start.
    recent: BTreeSet<String>,
    recent_since: Instant,
    skipped: BTreeSet<Vec<u8>>,
}

#[derive(Serialize)]
struct Followed<'a, K> {
    source: &'a str,
    keyspaces: &'a [String],
    imported: u64,
    commands: u64,
    catch_up_ms: u128,
    skipped: u64,
    skipped_keys: Vec<K>,
}

#[derive(Serialize)]
struct Skipped<'a> {
    message: &'a str,
}

/// The text of the progress line.
pub fn status_text(status: &FollowStatus) -> String {
    let mut text = if status.is_copying {
        format!("copying: {} so far", number_of_keys(status.copied_keys))
    } else if status.is_caught_up {
        "caught up".to_owned()
    } else if status.bytes_behind > 0 {
        format!("{} behind, at least {} s", size(status.bytes_behind), status.time_behind.as_secs())
    } else {
        "behind".to_owned()
    };
    if status.stale_keys > 0 {
        text += &format!(", with {} to read again", number_of_keys(status.stale_keys));
    }
    text
}

impl<'a> FollowReport<'a> {
    /// Starts the report for the source at `url`, which messages call `name`.
    pub fn new(url: &'a RedisUrl, name: String, info: &RedisInfo) -> Self {
        let mut notes = Vec::from_iter(functions_note(info));
        if info.is_replica && !info.is_cluster_node {
            notes.push(format!(
                "note: {name} is a replica; before you stop this import, make sure that the \
                 replica has its primary's last writes"
            ));
        }
        FollowReport {
            url,
            name,
            notes,
            status: None,
            recent: BTreeSet::new(),
            recent_since: Instant::now(),
            skipped: BTreeSet::new(),
        }
    }

    /// The notes on the source, to be shown at the start.
    pub fn take_notes(&mut self) -> Vec<String> {
        std::mem::take(&mut self.notes)
    }

    /// Records an event, and returns the line to show at once, if any.
    pub fn record(&mut self, event: FollowEvent<'_>) -> Option<String> {
        let line = match event {
            FollowEvent::Status(status) => return self.status_line(status),
            FollowEvent::Skipped { key, reason } => {
                let is_new =
                    self.skipped.len() < SKIPPED_KEYS_SHOWN && self.skipped.insert(key.to_vec());
                return is_new.then(|| format!("skipped {}: {reason}", quoted(key)));
            }
            FollowEvent::Functions => {
                "note: the source has changed its functions, which are left out".to_owned()
            }
            FollowEvent::ReplicationRefused(error) => format!(
                "note: the source refuses to replicate ({}), so changed keys are read again, and \
                 the cut-over takes as long as a comparison of all keys",
                error.trim()
            ),
            FollowEvent::NotificationsOff => "note: the source sends no notifications for some \
                writes, so those are copied only at the cut-over; set its notify-keyspace-events \
                to EA, and let its user run PSUBSCRIBE"
                .to_owned(),
            FollowEvent::Retrying(error @ FollowError::CopyAgain(_)) => error.to_string(),
            FollowEvent::Retrying(error) => format!("{error}; trying again"),
            FollowEvent::Stopping => "catching up; a second Ctrl-C aborts".to_owned(),
            _ => return None,
        };
        if self.recent_since.elapsed() >= REPEAT_INTERVAL {
            self.recent.clear();
            self.recent_since = Instant::now();
        }
        self.recent.insert(line.clone()).then_some(line)
    }

    /// The summary line.
    pub fn as_text(&self, done: &FollowSummary) -> String {
        let mut text = format!(
            "caught up with {} in {} ms: copied {} and applied {} commands",
            self.name,
            done.catch_up.as_millis(),
            number_of_keys(done.copied_keys),
            done.commands
        );
        if !done.keyspaces.is_empty() {
            text += &format!(" in `{}`", done.keyspaces.join("`, `"));
        }
        text
    }

    /// The summary, as JSON.
    pub fn as_json<'s>(&'s self, done: &'s FollowSummary) -> impl Serialize {
        let skipped = done.skipped_keys.iter();
        Followed {
            source: &self.name,
            keyspaces: &done.keyspaces,
            imported: done.copied_keys,
            commands: done.commands,
            catch_up_ms: done.catch_up.as_millis(),
            skipped: done.skipped,
            skipped_keys: skipped
                .map(|(key, message)| json::with_key(key, Skipped { message }))
                .collect(),
        }
    }

    /// Fails if the copy lacks any key.
    pub fn require_nothing_skipped(&self, done: &FollowSummary) -> Result<(), Failure> {
        let Some((key, reason)) = done.skipped_keys.first() else {
            return if done.skipped == 0 { Ok(()) } else { Err(self.lacks(done, "")) };
        };
        Err(self.lacks(done, &format!(", such as {} ({reason})", quoted(key))))
    }

    /// Explains why following has ended early.
    pub fn failure(&self, error: FollowError) -> Failure {
        let what = format!("follow {}", self.name);
        let (exit, advice) = match &error {
            FollowError::Source(error) => return super::redis::unreadable(self.url, error),
            FollowError::Cluster(error) if error.is_denied() => {
                let advice =
                    "finding the Redis port needs the right `monitor`, or --redis-endpoint";
                return amended(Failure::of(&what, error), |message| {
                    format!("{message}; {advice}")
                });
            }
            FollowError::Cluster(error) => return Failure::of(&what, error),
            FollowError::NoRedisPort => (Exit::Refused, "; start the nodes with --redis-listen"),
            FollowError::Port { .. } => (
                Exit::Unavailable,
                "; check the user's rights, or name a port that is reachable with --redis-endpoint",
            ),
            FollowError::Unfit { .. } => (Exit::Refused, ""),
            FollowError::Superseded(_) => (
                Exit::Refused,
                "; run one import at a time, and check that the Redis port is this cluster's",
            ),
            FollowError::SourceEmptied => (
                Exit::Refused,
                "; the copy is kept. To follow the source anyway, truncate the keyspaces first",
            ),
            _ => (Exit::Other, "; run the import again to resume"),
        };
        Failure::new(exit, format!("cannot {what}: {error}{advice}"))
    }

    fn lacks(&self, done: &FollowSummary, example: &str) -> Failure {
        let keys = number_of_keys(done.skipped);
        let message = format!(
            "cannot import {keys} of {}{example}; the others were copied; --compare lists these",
            self.name
        );
        Failure::new(Exit::Refused, message)
    }

    /// A line for each change of phase, and regularly until the copy has caught up.
    fn status_line(&mut self, status: FollowStatus) -> Option<String> {
        let phase = |status: &FollowStatus| (status.is_copying, status.is_caught_up);
        let is_due = self.status.is_none_or(|(last, at)| {
            phase(&last) != phase(&status)
                || (!last.is_caught_up && at.elapsed() >= REPEAT_INTERVAL)
        });
        if !is_due {
            return None;
        }
        self.status = Some((status, Instant::now()));
        let advice = if status.is_caught_up {
            "; to cut over, stop the writers and press Ctrl-C"
        } else {
            ""
        };
        Some(format!("{}{advice}", status_text(&status)))
    }
}
