//! Turns a client's write request into the record that replicas store.

use bytes::Bytes;
use kvorum_cluster::{Consistency, Keyspace, Mode};
use kvorum_quorum::Level;
use kvorum_record::context::BadContext;
use kvorum_record::{
    ActorId, Attempted, KeyspaceId, Pruned, Record, StoredKey, Unwritable, context,
};
use kvorum_vclock::{Context as CausalContext, Dot};

use super::copy;
use crate::shard::context::Context;
use crate::shard::coordinator::preference::RequestedLevel;
use crate::{Attempt, Cause, Copied, FailureKind, RequestError};

/// The local record may not contain the versions that the client means to delete, so a blind delete
/// could be acknowledged and still leave the value in place.
const BLIND_DELETE: &str = "a delete in a causal keyspace needs a context: read the key, and \
    delete with the context of that read";

/// A write as the client requested it.
#[derive(Debug)]
pub(crate) struct NewValue {
    pub(crate) key: StoredKey,
    /// `None` deletes.
    pub(crate) value: Option<Bytes>,
    pub(crate) expiry: Expiry,
    /// The causal context, in its encoded client form.
    pub(crate) context: Bytes,
    pub(crate) level: Option<Level>,
    pub(crate) consistency: Option<Consistency>,
    pub(crate) attempt: Option<Attempt>,
    pub(crate) copy: Option<Copied>,
}

/// When a value expires.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Expiry {
    /// Tombstones do not expire.
    None,
    /// A TTL in milliseconds. `None` uses the keyspace's default, and 0 means no expiry.
    Asked(Option<u64>),
    /// Milliseconds since the Unix epoch.
    Until(u64),
}

impl Expiry {
    fn expires_at_ms(self, keyspace: &Keyspace, unix_ms: u64) -> Option<u64> {
        let asked = match self {
            Self::None => return None,
            Self::Until(unix_ms) => return Some(unix_ms),
            Self::Asked(asked) => asked,
        };
        let ttl_ms = asked.or(keyspace.settings.ttl_ms).filter(|ttl_ms| *ttl_ms > 0);
        ttl_ms.map(|ttl_ms| unix_ms.saturating_add(ttl_ms))
    }
}

impl NewValue {
    /// The requested consistency level, with the keyspace's default and minimum.
    pub(super) fn asked(&self, cx: &Context) -> RequestedLevel {
        let settings = keyspace(cx, &self.key).settings;
        RequestedLevel {
            level: self.level,
            keyspace_level: settings.write,
            min_replicas: settings.min_write,
        }
    }

    /// Verifies and decodes the client's causal context.
    fn open_context(&self, cx: &Context) -> Result<Option<CausalContext<u64>>, RequestError> {
        let catalog = &cx.view().catalog;
        let invalid = |bad: BadContext| RequestError::new(FailureKind::Invalid, bad.to_string());
        let is_ours = |id| catalog.may_store(keyspace(cx, &self.key).id, KeyspaceId(id));
        let signed = || cx.context_key(&self.key);
        match catalog.secret() {
            _ if self.context.is_empty() => Ok(None),
            Some(secret) => match context::open(secret, &signed(), &self.context) {
                Err(BadContext::Keyspace { theirs, .. }) if is_ours(theirs) => {
                    let id = KeyspaceId(theirs);
                    context::open(secret, &signed().under(id), &self.context).map_err(invalid)?;
                    match cx.admit_keyspace(id) {
                        // The context is from after a truncation that this node does not know yet.
                        Err(failure) if failure.kind == FailureKind::Rejected => Err(failure),
                        // A truncation has removed all versions that the context covers.
                        _ => Ok(Some(CausalContext::default())),
                    }
                }
                opened => opened.map(Some).map_err(invalid),
            },
            None => {
                let message = format!(
                    "{} does not have the cluster secret yet and cannot verify the context; retry",
                    cx.my_name()
                );
                Err(RequestError::new(FailureKind::Rejected, message))
            }
        }
    }
}

fn keyspace<'a>(cx: &'a Context, key: &StoredKey) -> &'a Keyspace {
    let keyspace = cx.view().catalog.by_storage_id(key.keyspace());
    keyspace.expect("a request is admitted only for an existing keyspace")
}

/// The time on the slowest clock among this node and the key's replicas.
fn slowest_clock_ms(cx: &Context, key: &StoredKey) -> u64 {
    let view = cx.view();
    let now = cx.now();
    let clocks = view
        .replicas(key.partition())
        .filter_map(|replica| view.conditions.clock_ms(replica.id, now));
    clocks.fold(now.unix_ms, u64::min)
}

/// A validated write.
#[derive(Debug)]
pub(super) struct Intent {
    pub(super) key: StoredKey,
    pub(super) mode: Mode,
    /// `None` deletes.
    value: Option<Bytes>,
    pub(super) expires_at_ms: Option<u64>,
    /// The client's causal context; `None` for a blind write.
    pub(super) context: Option<CausalContext<u64>>,
    pub(super) attempt: Option<Attempt>,
    /// A predetermined dot, for imports (see `copy.rs`).
    pub(super) name: Option<Dot<ActorId>>,
    /// How far the slowest clock of a replica is behind this node's. Only in causal keyspaces.
    clock_lead_ms: u64,
}

impl Intent {
    /// # Errors
    /// The write is invalid, or its context cannot be verified.
    pub(super) fn new(cx: &Context, wanted: NewValue) -> Result<Self, RequestError> {
        let context = wanted.open_context(cx)?;
        let keyspace = keyspace(cx, &wanted.key);
        let now = cx.now();
        let mode = keyspace.mode;
        debug_assert_ne!(mode, Mode::Strong, "only its leaders write to a strong keyspace");
        let NewValue { key, value, expiry, attempt, copy, .. } = wanted;
        if mode == Mode::Causal && value.is_none() && context.is_none() {
            let error = RequestError::new(FailureKind::Precondition, BLIND_DELETE);
            return Err(error.with_cause(Cause::NeedsContext));
        }
        let expires_at_ms = expiry.expires_at_ms(keyspace, now.unix_ms);
        let copy = copy.filter(|_| mode == Mode::Causal).zip(value.as_deref());
        let name =
            copy.map(|(copy, value)| copy::name(now, value, expires_at_ms, copy)).transpose()?;
        let clock_lead_ms =
            if mode == Mode::Causal { now.unix_ms - slowest_clock_ms(cx, &key) } else { 0 };
        Ok(Self { key, mode, value, expires_at_ms, context, attempt, name, clock_lead_ms })
    }

    /// Redirects the write to the storage id that a truncation has assigned.
    pub(super) fn move_to(&mut self, id: KeyspaceId) {
        self.key = self.key.under(id);
        self.context = self.context.as_ref().map(|_| CausalContext::default());
    }

    pub(super) fn entry_bytes(&self) -> usize {
        self.key.as_bytes().len() + self.value.as_ref().map_or(0, Bytes::len)
    }

    /// Builds the record to store and returns it with the pruned context entries. The value moves
    /// into the record, which releases the slice of the receive buffer.
    pub(super) fn record(
        &mut self,
        stored: Option<&Record>,
        dot: Dot<ActorId>,
        max_bytes: usize,
        unix_ms: u64,
    ) -> Result<(Record, Pruned), Unwritable> {
        let (record, pruned) = self.bare_record(stored, dot, max_bytes, unix_ms)?;
        let own = self.attempt.map(|attempt| Attempted { dot, id: attempt.id });
        let before = stored.into_iter().flat_map(Record::attempts);
        let mut attempts = own.into_iter().chain(before).peekable();
        let is_plain = attempts.peek().is_none();
        Ok((if is_plain { record } else { record.remembering(attempts) }, pruned))
    }

    fn bare_record(
        &mut self,
        stored: Option<&Record>,
        dot: Dot<ActorId>,
        max_bytes: usize,
        unix_ms: u64,
    ) -> Result<(Record, Pruned), Unwritable> {
        match self.mode {
            Mode::Lww | Mode::Strong => {
                let record = Record::lww(dot, self.value.as_deref(), self.expires_at_ms);
                self.value = record.versions().next().and_then(|version| version.value);
                Ok((record, Pruned::new()))
            }
            Mode::Causal => {
                // Replacing a value is final, so it must have expired on every replica's clock.
                // Otherwise a fast clock here would drop values that the others still serve.
                let expired_by_ms = unix_ms.saturating_sub(self.clock_lead_ms);
                // A blind write can safely replace invisible versions: tombstones and expired
                // values.
                let is_hidden = |stored: &&Record| !stored.is_live(expired_by_ms);
                let here = || stored.filter(is_hidden).map(Record::context);
                let mut context = self.context.take().or_else(here).unwrap_or_default();
                if let Some(name) = self.name {
                    if let Some(stored) = copy::absorbed(stored, name) {
                        return Ok((stored, Pruned::new()));
                    }
                    copy::replace_earlier(&mut context, name);
                }
                let (value, expiry) = (self.value.as_deref(), self.expires_at_ms);
                let mut written = Record::causal(stored, &context, dot, value, expiry, max_bytes);
                // Beside live values, expired ones go only when their room is needed: each new
                // context entry may prune an older one, which keeps a replaced value away.
                if let Err(Unwritable::TooManySiblings { .. }) = written
                    && let Some(stored) = stored
                {
                    context.merge(&stored.hidden_context(expired_by_ms));
                    // No context can cover an expired version without the earlier live values of
                    // its actor. Such a version keeps its dot, and loses its value.
                    let stripped = stored.without_expired(expired_by_ms);
                    let stored = stripped.as_ref().unwrap_or(stored);
                    written = Record::causal(Some(stored), &context, dot, value, expiry, max_bytes);
                }
                let (mut record, pruned) = written?;
                if let Some(stored) = stored {
                    record = record.replacing(stored, dot, &pruned);
                }
                let own = record.versions().find(|version| version.dot == dot);
                self.value = own.and_then(|version| version.value).or(self.value.take());
                Ok((record, pruned))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use kvorum_record::{MAX_SIBLINGS, merge};
    use kvorum_ring::PartitionId;
    use kvorum_vclock::Timestamp;

    use super::*;

    /// One key, which a single actor writes without contexts.
    struct Key {
        stored: Option<Record>,
        now_ms: u64,
        clock_lead_ms: u64,
        max_bytes: usize,
    }

    impl Key {
        fn new(max_bytes: usize) -> Self {
            Self { stored: None, now_ms: 1000, clock_lead_ms: 0, max_bytes }
        }

        /// Writes one millisecond later, and merges the result as a replica does.
        fn put(&mut self, value: &str, ttl_ms: Option<u64>) -> Result<(), Unwritable> {
            self.now_ms += 1;
            let mut intent = Intent {
                key: StoredKey::new(KeyspaceId(1), PartitionId(0), b"k"),
                mode: Mode::Causal,
                value: Some(Bytes::copy_from_slice(value.as_bytes())),
                expires_at_ms: ttl_ms.map(|ttl_ms| self.now_ms + ttl_ms),
                context: None,
                attempt: None,
                name: None,
                clock_lead_ms: self.clock_lead_ms,
            };
            let dot = Dot { time: Timestamp::from_parts(self.now_ms, 0), actor: ActorId(1) };
            let (record, _) =
                intent.record(self.stored.as_ref(), dot, self.max_bytes, self.now_ms)?;
            self.stored = merge(self.stored.take(), Some(record));
            Ok(())
        }

        fn live(&self) -> Vec<Bytes> {
            let versions = self.stored.as_ref().unwrap().live_versions(self.now_ms);
            versions.filter_map(|version| version.value).collect()
        }
    }

    #[test]
    fn expired_siblings_make_room_by_count_and_by_size() {
        let large = "x".repeat(1000);
        for (value, max_bytes) in [("small", usize::MAX), (large.as_str(), 8000)] {
            for has_lasting_value in [false, true] {
                let mut key = Key::new(max_bytes);
                if has_lasting_value {
                    key.put("lasting", None).unwrap();
                }
                for _ in 0..MAX_SIBLINGS + 20 {
                    key.put(value, Some(3)).unwrap();
                }
                assert_eq!(key.live().len(), 3 + usize::from(has_lasting_value));
                let stored = key.stored.unwrap();
                assert!(stored.as_bytes().len() <= max_bytes);
                assert!(has_lasting_value || stored.versions().count() <= MAX_SIBLINGS);
            }
        }
    }

    #[test]
    fn live_siblings_still_reach_the_limit() {
        let mut key = Key::new(usize::MAX);
        key.put("lasting", None).unwrap();
        key.put("brief", Some(1)).unwrap();
        for _ in 1..MAX_SIBLINGS {
            key.put("lasting", None).unwrap();
        }
        let refused = key.put("one more", None).unwrap_err();
        assert!(matches!(refused, Unwritable::TooManySiblings { count: MAX_SIBLINGS, .. }));
        assert_eq!(key.live().len(), MAX_SIBLINGS);
    }

    #[test]
    fn a_value_that_an_expired_sibling_replaced_does_not_return() {
        let dot = |time, actor| Dot { time: Timestamp::from_parts(time, 0), actor: ActorId(actor) };
        let blind = CausalContext::new();
        let (old, _) = Record::causal(None, &blind, dot(1, 7), Some(b"old"), None, 1000).unwrap();
        let (brief, _) =
            Record::causal(Some(&old), &old.context(), dot(2, 8), Some(b"brief"), Some(1050), 1000)
                .unwrap();
        let mut key = Key::new(usize::MAX);
        key.stored = Some(brief.clone());
        for _ in 0..MAX_SIBLINGS {
            key.put("new", None).unwrap();
        }
        for stale in [brief, old] {
            key.stored = merge(key.stored.take(), Some(stale));
            assert_eq!(key.stored.as_ref().unwrap().versions().count(), MAX_SIBLINGS);
            assert_eq!(key.live(), vec!["new"; MAX_SIBLINGS]);
        }
    }

    #[test]
    fn a_fast_clock_replaces_only_what_has_expired_on_the_slowest() {
        let mut key = Key::new(usize::MAX);
        for _ in 0..MAX_SIBLINGS {
            key.put("value", Some(8000)).unwrap();
        }
        key.now_ms += 10_000;
        key.clock_lead_ms = 10_000;
        assert!(key.put("early", None).is_err());
        key.now_ms += 8000;
        key.put("late", None).unwrap();
        assert_eq!(key.stored.unwrap().versions().count(), 1);
    }
}
