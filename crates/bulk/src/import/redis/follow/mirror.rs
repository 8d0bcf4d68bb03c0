//! The copy of one database of one primary: its state in the keyspace, and its writes.
//!
//! The state is a string of an *owner*, the number of the owner's applied calls, and the position
//! in the source's stream. `apply.lua` checks the first two and stores the last two with the calls,
//! so a request can always be repeated, and a request of an earlier run has no effect.

use std::collections::{BTreeSet, VecDeque};
use std::fmt;
use std::hash::{BuildHasher, RandomState};
use std::rc::Rc;

use kvorum_client::{Bytes, Client, Expected, Keyspace, ScanOptions};

use super::plan::Call;
use super::port::Port;
use super::replica::LOAD_INTERVAL;
use super::{FollowError, FollowEvent, Run};
use crate::export::roots::next_page;
use crate::import::redis::nested::{Malformed, Nested};
use crate::import::redis::servers::{STATE_PREFIX, Scope};
use crate::{RedisError, SkipReason};

const APPLY: &str = include_str!("apply.lua");
const RELEASE: &str = "if string.match(redis.call('GET', KEYS[1]) or '', '^%S+') == ARGV[1] then \
                       redis.call('DEL', unpack(KEYS)) end";
/// The limits of one request, which keep its script short.
const MAX_STEPS: usize = 512;
const MAX_BYTES: usize = 512 << 10;
/// The number of stale keys that are read again together.
pub(super) const STALE_SAMPLE: usize = 512;
const LISTED_SKIPPED_KEYS: &[u8] = b"1000";

/// A place between two commands of a replication stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Position {
    /// The source's replication id.
    pub(super) history: Rc<str>,
    /// The number of bytes before this place.
    pub(super) offset: u64,
    /// The selected database, which a resumed stream does not repeat.
    pub(super) database: u32,
}

pub(super) struct Mirror {
    /// The number of the database on the source.
    pub(super) database: u32,
    pub(super) client: Client,
    pub(super) keyspace: Keyspace,
    /// The stored position. Without one, the next run copies all keys again.
    pub(super) saved: Option<Position>,
    /// As of the last commit: the numbers of stale and of skipped keys, and some stale keys.
    pub(super) stale_count: u64,
    pub(super) skipped_count: u64,
    pub(super) stale_sample: BTreeSet<Bytes>,
    /// Keys whose values the cluster has refused in the form of a command.
    pub(super) refused: BTreeSet<Bytes>,
    keys: StateKeys,
    owner: String,
    applied_calls: u64,
    queue: VecDeque<Step>,
    port: Port,
}

/// The names of the keys that hold the state of one primary's copy.
pub(super) struct StateKeys {
    /// The start of the names of all primaries that are copied with the same `--prefix`.
    pub(super) family: Bytes,
    pub(super) state: Bytes,
    stale: Bytes,
    skipped: Bytes,
}

/// Calls that commit together, and the position after them.
struct Step {
    calls: Vec<Call>,
    position: Option<Position>,
}

impl StateKeys {
    pub(super) fn of(scope: &Scope) -> StateKeys {
        let family = format!("{STATE_PREFIX}{:08x}", crc32fast::hash(&scope.prefix));
        let state = format!("{family}{:08x}", scope.slots.digest());
        StateKeys {
            stale: format!("{state}:stale").into(),
            skipped: format!("{state}:skipped").into(),
            family: family.into(),
            state: state.into(),
        }
    }
}

impl Mirror {
    /// Becomes the owner of the state. If there is none, the copy starts at `start`.
    pub(super) async fn claim(
        database: u32,
        client: Client,
        keyspace: Keyspace,
        keys: StateKeys,
        start: Option<&Position>,
    ) -> Result<Mirror, FollowError> {
        if is_being_loaded(&client, &keys.state).await? {
            let why = "another import is copying keys into it; stop that one first";
            return Err(FollowError::Unfit { keyspace: keyspace.name, why: why.to_owned() });
        }
        let owner = format!("{:016x}", RandomState::new().hash_one(database));
        let saved = loop {
            let old = client.get(keys.state.clone()).await?;
            let (expected, saved) = match old.newest() {
                Some(state) => (Expected::Version(old.version()), Position::in_state(state)),
                None => (Expected::Absent, start.cloned()),
            };
            // The comparison fails if a late request of the last owner has moved the position.
            let state = format!("{owner} 0 {}", text_of(saved.as_ref()));
            if client.compare_and_set(keys.state.clone(), expected, state).await?.is_applied {
                break saved;
            }
        };
        Ok(Mirror {
            database,
            port: Port::new(keyspace.name.trim_start_matches("db")),
            client,
            keyspace,
            saved,
            stale_count: 0,
            skipped_count: 0,
            stale_sample: BTreeSet::new(),
            refused: BTreeSet::new(),
            keys,
            owner,
            applied_calls: 0,
            queue: VecDeque::new(),
        })
    }

    /// Whether the copy has the effects of the command that ends at `position`. The stream resumes
    /// at the earliest position of all databases, so the others see some commands again.
    pub(super) fn has_applied(&self, position: &Position) -> bool {
        self.saved.as_ref().is_some_and(|saved| saved.offset >= position.offset)
    }

    /// Queues calls, after which the copy is at `position`.
    pub(super) fn push(&mut self, mut calls: Vec<Call>, position: Option<&Position>) {
        if calls.is_empty() {
            calls.push(Call::default());
        }
        // A position that moved back would have commands applied twice.
        let position = match position {
            Some(position) if self.has_applied(position) => self.saved.clone(),
            position => position.cloned(),
        };
        self.queue.push_back(Step { calls, position });
    }

    /// The call that lists a key as skipped, until it is deleted or copied.
    pub(super) fn skip(&self, run: &Run<'_>, key: &[u8], reason: &SkipReason) -> Call {
        (run.on_event)(FollowEvent::Skipped { key, reason });
        let key = Bytes::copy_from_slice(key);
        let words = vec!["HSET".into(), self.keys.skipped.clone(), key, reason.to_string().into()];
        Call { keys: Vec::new(), words }
    }

    pub(super) fn has_queued(&self) -> bool {
        !self.queue.is_empty()
    }

    /// Applies the queued calls, through any transient failure.
    pub(super) async fn commit(&mut self, run: &Run<'_>) -> Result<(), FollowError> {
        let mut max_steps = MAX_STEPS;
        if self.has_queued() {
            self.stale_sample.clear();
        }
        while !self.queue.is_empty() {
            let mut bytes = 0;
            let fits = |step: &&Step| {
                bytes += step.calls.iter().map(Call::size).sum::<usize>();
                bytes <= MAX_BYTES
            };
            let count = self.queue.iter().take(max_steps).take_while(fits).count().max(1);
            let words = self.request(count);
            let words: Vec<_> = words.iter().map(|word| &word[..]).collect();
            match self.port.call(run, &words).await? {
                Ok(Nested::Nil) => return Err(FollowError::Superseded(self.keyspace.name.clone())),
                Ok(reply) => {
                    self.confirm(count, &reply)
                        .map_err(|_| self.port.failure(RedisError::Protocol))?;
                    max_steps = MAX_STEPS.min(2 * max_steps);
                }
                // A command may exceed a limit that ends the whole script. Find it.
                Err(_) if count > 1 => max_steps = count / 2,
                Err(error) => self.replace_first_step(run, error).await?,
            }
        }
        Ok(())
    }

    /// Queues the deletion of the lists of these keys.
    pub(super) fn forget_stale_and_skipped(&mut self, position: Option<&Position>) {
        let words = vec!["DEL".into(), self.keys.stale.clone(), self.keys.skipped.clone()];
        self.push(vec![Call { keys: Vec::new(), words }], position);
    }

    /// Deletes all keys of the scope. They stop being stale or skipped.
    pub(super) async fn clear(
        &mut self,
        run: &Run<'_>,
        scope: &Scope,
        position: Option<&Position>,
    ) -> Result<(), FollowError> {
        self.forget_stale_and_skipped(position);
        self.commit(run).await?;
        let options = ScanOptions::new().prefix(scope.prefix.clone()).keys_only();
        let mut scan = self.client.bulk().scan(options);
        while let Some(page) = next_page(&mut scan).await? {
            for typed in page.rows.into_iter().filter(|typed| scope.contains(&typed.row.key)) {
                self.push(vec![Call::delete(&typed.row.key)], position);
            }
            self.commit(run).await?;
        }
        Ok(())
    }

    /// Removes the state, so that no run can resume. Returns some skipped keys with their reasons.
    pub(super) async fn release(
        &mut self,
        run: &Run<'_>,
    ) -> Result<Vec<(Bytes, String)>, FollowError> {
        let StateKeys { state, stale, skipped, .. } = &self.keys;
        let mut listed = Vec::new();
        if self.skipped_count > 0 {
            let words: [&[u8]; 4] = [b"HRANDFIELD", skipped, LISTED_SKIPPED_KEYS, b"WITHVALUES"];
            let reply = self.port.call(run, &words).await?.ok();
            let strings = reply.and_then(|reply| reply.strings().ok()).unwrap_or_default();
            for [key, reason] in strings.as_chunks::<2>().0 {
                listed.push((key.clone(), String::from_utf8_lossy(reason).into_owned()));
            }
        }
        let owner = self.owner.as_bytes();
        let words: [&[u8]; 7] = [b"EVAL", RELEASE.as_bytes(), b"3", state, stale, skipped, owner];
        while let Err(error) = self.port.call(run, &words).await? {
            self.wait_after(run, error).await;
        }
        Ok(listed)
    }

    /// The `EVAL` that applies the first `count` steps.
    fn request(&self, count: usize) -> Vec<Bytes> {
        let calls = || self.queue.iter().take(count).flat_map(|step| &step.calls);
        let keys = || calls().flat_map(|call| &call.keys).map(|(_, key)| key.clone());
        let StateKeys { state, stale, skipped, .. } = &self.keys;
        let mut words: Vec<Bytes> =
            vec!["EVAL".into(), APPLY.into(), (3 + keys().count()).to_string().into()];
        words.extend([state, stale, skipped].map(Bytes::clone));
        words.extend(keys());
        let position = text_of(self.queue[count - 1].position.as_ref());
        // Only the reply to the last request is used for reading keys again.
        let sample = if count == self.queue.len() { STALE_SAMPLE } else { 0 };
        let counts = [self.applied_calls.to_string(), position, sample.to_string()];
        words.push(self.owner.clone().into());
        words.extend(counts.map(Bytes::from));
        for call in calls() {
            words.push(call.keys.iter().map(|(role, _)| *role as u8).collect());
            words.push(call.words.len().to_string().into());
            words.extend(call.words.iter().cloned());
        }
        words
    }

    fn confirm(&mut self, count: usize, reply: &Nested) -> Result<(), Malformed> {
        let [stale_count, skipped_count, sample, refused] = reply.tuple::<4>()?;
        self.stale_count = stale_count.number()?;
        self.skipped_count = skipped_count.number()?;
        self.stale_sample.extend(sample.strings()?);
        self.stale_sample.extend(refused.strings()?);
        self.refused.extend(refused.strings()?);
        for step in self.queue.drain(..count) {
            self.applied_calls += step.calls.len() as u64;
            self.saved = step.position;
        }
        Ok(())
    }

    /// Has the keys of a step that fails marked as stale, which is right for any command. The
    /// number of calls stays the same, in case the failed request was applied after all.
    async fn replace_first_step(
        &mut self,
        run: &Run<'_>,
        error: String,
    ) -> Result<(), FollowError> {
        let mut is_replaced = false;
        for call in &mut self.queue[0].calls {
            if !call.keys.is_empty() && !call.words.is_empty() {
                self.refused.extend(call.changed_keys().cloned());
                *call = Call::stale(call.changed_keys().cloned());
                is_replaced = true;
            }
        }
        if !is_replaced {
            self.wait_after(run, error).await;
        }
        Ok(())
    }

    async fn wait_after(&self, run: &Run<'_>, error: String) {
        let failure = self.port.failure(RedisError::refused("a write", error));
        (run.on_event)(FollowEvent::Retrying(&failure));
        tokio::time::sleep(super::RETRY_PAUSE).await;
    }
}

/// Whether a running import has no position yet. Its writes are not conditional on the owner then,
/// so they would go on after a takeover, and could replace newer values.
async fn is_being_loaded(client: &Client, state: &Bytes) -> Result<bool, FollowError> {
    // A single change can be the late request of an import that was killed.
    const CHANGES: usize = 2;

    let mut last = client.get(state.clone()).await?;
    for _ in 0..CHANGES {
        if last.newest().is_none_or(|state| Position::in_state(state).is_some()) {
            return Ok(false);
        }
        tokio::time::sleep(3 * LOAD_INTERVAL).await;
        let next = client.get(state.clone()).await?;
        if next.version() == last.version() {
            return Ok(false);
        }
        last = next;
    }
    Ok(true)
}

impl Position {
    fn in_state(state: &[u8]) -> Option<Position> {
        let mut words = str::from_utf8(state).ok()?.split(' ').skip(2);
        Some(Position {
            history: words.next()?.into(),
            offset: words.next()?.parse().ok()?,
            database: words.next()?.parse().ok()?,
        })
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}", self.history, self.offset, self.database)
    }
}

fn text_of(position: Option<&Position>) -> String {
    position.map_or_default(Position::to_string)
}
