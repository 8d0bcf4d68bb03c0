//! A working copy of one key, which commands read and change.

use bytes::Bytes;

use crate::paged::{Draft, flat_bytes};
use crate::{Budget, Entry, Error, Kind, Reason, Reply};

/// The inputs of a command besides its key and arguments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Context {
    /// The time, in milliseconds since the Unix epoch.
    pub now_ms: u64,
    /// The seed for commands that choose at random.
    pub seed: u64,
    /// The maximum size of the key's value, or of an element if the value can be paged.
    pub max_value_bytes: usize,
    /// The TTL of a key that is created or replaced without one.
    pub default_ttl_ms: Option<u64>,
    /// In a [`Database`](crate::database::Database), the maximum size of a string that is
    /// [paged](crate::paged::StringRoot). With 0, the default, no string becomes paged.
    pub max_string_bytes: usize,
    /// Whether a paged hash gets an index of its large fields, with which `HKEYS` and `HSET` need
    /// not read their values. No older version of this crate may then change the hash, because it
    /// would leave the index stale. Off by default.
    pub indexes_large_fields: bool,
}

impl Context {
    /// A context with a size limit of 1 MiB, and no default TTL.
    #[must_use]
    pub fn new(now_ms: u64, seed: u64) -> Self {
        Self {
            now_ms,
            seed,
            max_value_bytes: 1 << 20,
            default_ttl_ms: None,
            max_string_bytes: 0,
            indexes_large_fields: false,
        }
    }

    /// Advances the seed, and returns a pseudo-random number (SplitMix64).
    pub(crate) fn random(&mut self) -> u64 {
        self.seed = self.seed.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut bits = self.seed;
        bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        bits ^ (bits >> 31)
    }
}

/// A working copy of one key. A command that fails leaves it unchanged.
#[derive(Clone, Debug)]
pub struct Slot {
    entry: Option<Entry>,
    context: Context,
    is_changed: bool,
    budget: Budget,
    /// Whether the key existed before any change.
    pub(crate) existed: bool,
    /// Whether Redis would tell watchers and subscribers of a write, even one that changes nothing.
    pub(crate) is_touched: bool,
    /// The keyspace event of the write, if it depends on the command's arguments. A stream's may
    /// be several, with spaces between them.
    pub(crate) event: Option<&'static str>,
    pub(crate) draft: Draft,
    /// For `OBJECT IDLETIME`.
    pub(crate) idle_seconds: u32,
}

impl Slot {
    /// A key with this entry. The store decides what has expired: `entry` counts as live.
    #[must_use]
    pub fn new(entry: Option<Entry>, context: Context) -> Self {
        Self {
            existed: entry.is_some(),
            entry,
            context,
            is_changed: false,
            budget: Budget::FULL,
            is_touched: false,
            event: None,
            draft: Draft::default(),
            idle_seconds: 0,
        }
    }

    /// The current entry.
    #[must_use]
    pub fn entry(&self) -> Option<&Entry> {
        self.entry.as_ref()
    }

    /// Returns the current entry.
    #[must_use]
    pub fn into_entry(self) -> Option<Entry> {
        self.entry
    }

    /// Whether a command has written or deleted the key, so that the store must do the same.
    #[must_use]
    pub fn is_changed(&self) -> bool {
        self.is_changed
    }

    /// The inputs besides the entry.
    #[must_use]
    pub fn context(&self) -> &Context {
        &self.context
    }

    /// The encoded value, if the key exists.
    ///
    /// # Errors
    /// The key holds another type.
    pub fn get(&self, kind: Kind) -> Result<Option<Bytes>, Error> {
        match &self.entry {
            Some(entry) if entry.kind != kind => Err(Error::WRONG_TYPE),
            entry => Ok(entry.as_ref().map(|entry| entry.bytes.clone())),
        }
    }

    /// Changes the value, and keeps the expiry. An empty collection deletes the key.
    ///
    /// # Errors
    /// The value is too large.
    pub fn update(&mut self, kind: Kind, bytes: Bytes) -> Result<(), Error> {
        self.set(Entry::new(kind, bytes, self.kept_expiry()))
    }

    /// Replaces the value and the expiry. An empty collection deletes the key, as does an expiry
    /// that is not in the future.
    ///
    /// # Errors
    /// The value is too large. One that exceeds a lowered limit can still shrink.
    pub fn set(&mut self, entry: Entry) -> Result<(), Error> {
        let is_empty = entry.kind != Kind::String && entry.bytes.is_empty();
        if is_empty || entry.expires_at_ms.is_some_and(|at_ms| at_ms <= self.context.now_ms) {
            self.delete();
            self.is_touched |= !is_empty;
            return Ok(());
        }
        if entry.extent.is_none() && entry.kind == Kind::String {
            self.check_string(entry.bytes.len())?;
        } else if entry.extent.is_none() {
            self.check_size(entry.bytes.len())?;
        }
        self.entry = Some(entry);
        self.is_changed = true;
        self.is_touched = true;
        Ok(())
    }

    /// Deletes the key, and returns whether it existed.
    pub fn delete(&mut self) -> bool {
        let existed = self.entry.take().is_some();
        self.is_changed |= existed;
        self.is_touched |= existed;
        existed
    }

    pub(crate) fn is_written(&self) -> bool {
        self.is_changed || self.is_touched
    }

    /// The size of the value in bytes.
    pub(crate) fn size(&self) -> usize {
        self.entry.as_ref().map_or(0, |entry| entry.bytes.len())
    }

    /// The budget of the running command, for work that is not linear in its arguments and value.
    pub(crate) fn budget(&mut self) -> &mut Budget {
        &mut self.budget
    }

    /// The expiry of a key that is created or replaced now, without a TTL.
    pub(crate) fn default_expiry(&self) -> Option<u64> {
        self.context.default_ttl_ms.map(|ttl_ms| self.context.now_ms.saturating_add(ttl_ms))
    }

    /// The expiry of the key after its value has changed.
    pub(crate) fn kept_expiry(&self) -> Option<u64> {
        self.entry.as_ref().map_or_else(|| self.default_expiry(), |entry| entry.expires_at_ms)
    }

    /// Checks the size of an element, in a value that can be paged.
    pub(crate) fn check_element(&self, bytes: usize) -> Result<(), Error> {
        let limit = self.context.max_value_bytes;
        if bytes <= limit {
            return Ok(());
        }
        Err(Error::new(format!(
            "ERR the element would have {bytes} bytes, but one of this key can have at most \
             {limit} (the database's max-pair, which is 1 MiB at most and includes the key); \
             split it into several"
        ))
        .with_reason(Reason::ValueSize))
    }

    /// Checks the size of a value, which may be done before it is built.
    pub(crate) fn check_size(&self, bytes: usize) -> Result<(), Error> {
        let limit = self.context.max_value_bytes;
        if bytes <= limit.max(self.size()) {
            return Ok(());
        }
        Err(Error::new(format!(
            "ERR the value would have {bytes} bytes, but this key can hold at most {limit} (the \
             database's max-pair, which is 1 MiB at most and includes the key); split the value \
             across several keys, or allow larger strings with `kvctl keyspace alter --max-value`"
        ))
        .with_reason(Reason::ValueSize))
    }

    /// The same for a string, which may be paged.
    pub(crate) fn check_string(&self, bytes: usize) -> Result<(), Error> {
        let limit = self.context.max_string_bytes;
        if limit <= self.context.max_value_bytes.max(self.size()) {
            return self.check_size(bytes);
        }
        if bytes <= limit {
            return Ok(());
        }
        Err(Error::new(format!(
            "ERR the value would have {bytes} bytes, but this key can hold at most {limit} (the \
             database's max-value, which is 64 MiB at most, or a sixteenth of the node's \
             --memory); split the value across several keys"
        ))
        .with_reason(Reason::ValueSize))
    }

    /// A pseudo-random number below `bound`, which must not be 0.
    pub fn random_below(&mut self, bound: usize) -> usize {
        ((u128::from(self.context.random()) * bound as u128) >> 64) as usize
    }
}

/// Working copies of the keys of one command.
pub(crate) struct Slots {
    /// Sorted by key.
    slots: Vec<(Bytes, Slot)>,
    absent: Slot,
    /// The number of the database, if it is known.
    pub(crate) database: Option<u8>,
    /// The absent keys that the command has read, if they are to be announced.
    misses: Option<Vec<Bytes>>,
    /// Whether a blocking command has waited.
    pub(crate) is_resumed: bool,
    pub(crate) is_in_script: bool,
    /// The arguments with which a blocking command must try again, if they differ.
    pub(crate) resolved: Option<Vec<Bytes>>,
}

impl Slots {
    /// `slots` must be sorted by key.
    pub(crate) fn new(slots: Vec<(Bytes, Slot)>) -> Self {
        let context = slots.first().map_or(Context::new(0, 0), |(_, slot)| slot.context);
        Self {
            slots,
            absent: Slot::new(None, context),
            database: None,
            misses: None,
            is_resumed: false,
            is_in_script: false,
            resolved: None,
        }
    }

    pub(crate) fn in_database(number: u8, notes_misses: bool) -> Self {
        Self {
            database: Some(number),
            misses: notes_misses.then(Vec::new),
            ..Self::new(Vec::new())
        }
    }

    /// Adds a slot, which can be found after [`sort`](Self::sort).
    pub(crate) fn push(&mut self, key: Bytes, slot: Slot) {
        self.slots.push((key, slot));
    }

    /// Sorts the slots, and keeps the first of each key.
    pub(crate) fn sort(&mut self) {
        self.slots.sort_by(|(left, _), (right, _)| left.cmp(right));
        self.slots.dedup_by(|(left, _), (right, _)| left == right);
    }

    /// The slot of a key. A command with a malformed key count has no keys, and sees empty slots.
    pub(crate) fn get(&mut self, key: &[u8]) -> &mut Slot {
        match self.slots.binary_search_by(|(other, _)| other[..].cmp(key)) {
            Ok(index) => &mut self.slots[index].1,
            Err(_) => &mut self.absent,
        }
    }

    /// The slot of an input, whose absence is the event `keymiss`.
    pub(crate) fn source(&mut self, key: &Bytes) -> &mut Slot {
        if !self.get(key).existed
            && let Some(misses) = &mut self.misses
        {
            misses.push(key.clone());
        }
        self.get(key)
    }

    /// The keys whose new values exceed their entries.
    pub(crate) fn oversized(&self) -> Vec<Bytes> {
        let is_oversized =
            |slot: &Slot| slot.is_changed && slot.size() > slot.context.max_value_bytes;
        self.slots
            .iter()
            .filter(|(_, slot)| is_oversized(slot))
            .map(|(key, _)| key.clone())
            .collect()
    }

    pub(crate) fn take_misses(&mut self) -> Vec<Bytes> {
        self.misses.as_mut().map_or_default(std::mem::take)
    }

    /// The size of all values in bytes, with the pages that were read.
    pub(crate) fn size(&self) -> usize {
        self.slots.iter().map(|(_, slot)| slot.size() + slot.draft.read_bytes).sum()
    }

    /// The size of the existing keys and their values, with all elements.
    pub(crate) fn data_bytes(&self) -> u64 {
        let size = |(key, slot): &(Bytes, Slot)| Some(key.len() as u64 + flat_bytes(slot.entry()?));
        self.slots.iter().filter_map(size).sum()
    }

    pub(crate) fn is_changed(&self) -> bool {
        self.slots.iter().any(|(_, slot)| slot.is_changed)
    }

    /// The written keys that did not exist.
    pub(crate) fn created(&self) -> impl Iterator<Item = &Bytes> {
        let created = self.slots.iter().filter(|(_, slot)| slot.is_written() && !slot.existed);
        created.map(|(key, _)| key)
    }

    /// Runs a handler, and charges `budget` for its work on all slots.
    pub(crate) fn within(
        &mut self,
        budget: &mut Budget,
        handler: impl FnOnce(&mut Self) -> Result<Reply, Error>,
    ) -> Result<Reply, Error> {
        let granted = *budget;
        self.slots.iter_mut().for_each(|(_, slot)| slot.budget = granted);
        let result = handler(self);
        for (_, slot) in &self.slots {
            if slot.budget.is_exhausted() {
                *budget = slot.budget;
                break;
            }
            budget.spend(granted.remaining() - slot.budget.remaining())?;
        }
        result
    }

    /// Removes the slots, in the order of their keys.
    pub(crate) fn drain(&mut self) -> impl Iterator<Item = (Bytes, Slot)> {
        self.slots.drain(..)
    }
}
