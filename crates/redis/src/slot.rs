//! A working copy of one key, which commands read and change.

use bytes::Bytes;

use crate::{Budget, Entry, Error, Kind, Reason};

/// The inputs of a command besides its key and arguments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Context {
    /// The time, in milliseconds since the Unix epoch.
    pub now_ms: u64,
    /// The seed for commands that choose at random.
    pub seed: u64,
    /// The maximum size of the key's value.
    pub max_value_bytes: usize,
    /// The TTL of a key that is created or replaced without one.
    pub default_ttl_ms: Option<u64>,
}

impl Context {
    /// A context with a size limit of 1 MiB, and no default TTL.
    #[must_use]
    pub fn new(now_ms: u64, seed: u64) -> Self {
        Self { now_ms, seed, max_value_bytes: 1 << 20, default_ttl_ms: None }
    }
}

/// A working copy of one key. A command that fails leaves it unchanged.
#[derive(Clone, Debug)]
pub struct Slot {
    entry: Option<Entry>,
    context: Context,
    is_changed: bool,
    budget: Budget,
}

impl Slot {
    /// A key with this entry. The store decides what has expired: `entry` counts as live.
    #[must_use]
    pub fn new(entry: Option<Entry>, context: Context) -> Self {
        Self { entry, context, is_changed: false, budget: Budget::FULL }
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
        let kept = self.entry.as_ref().map(|entry| entry.expires_at_ms);
        self.set(Entry::new(kind, bytes, kept.unwrap_or_else(|| self.default_expiry())))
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
            return Ok(());
        }
        self.check_size(entry.bytes.len())?;
        (self.entry, self.is_changed) = (Some(entry), true);
        Ok(())
    }

    /// Deletes the key, and returns whether it existed.
    pub fn delete(&mut self) -> bool {
        let existed = self.entry.take().is_some();
        self.is_changed |= existed;
        existed
    }

    /// The budget of the running command, for work that is not linear in its arguments and value.
    pub(crate) fn budget(&mut self) -> &mut Budget {
        &mut self.budget
    }

    /// The expiry of a key that is created or replaced now, without a TTL.
    pub(crate) fn default_expiry(&self) -> Option<u64> {
        self.context.default_ttl_ms.map(|ttl_ms| self.context.now_ms.saturating_add(ttl_ms))
    }

    /// Checks the size of a value, which may be done before it is built.
    pub(crate) fn check_size(&self, bytes: usize) -> Result<(), Error> {
        let limit = self.context.max_value_bytes;
        if bytes <= limit.max(self.entry.as_ref().map_or(0, |entry| entry.bytes.len())) {
            return Ok(());
        }
        Err(Error::new(format!(
            "ERR the value would have {bytes} bytes, but this key can hold at most {limit} (the \
             database's max-pair, which is 1 MiB at most and includes the key); split the value \
             across several keys"
        ))
        .with_reason(Reason::ValueSize))
    }

    /// A pseudo-random number below `bound`, which must not be 0 (SplitMix64).
    pub fn random_below(&mut self, bound: usize) -> usize {
        self.context.seed = self.context.seed.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut bits = self.context.seed;
        bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((u128::from(bits ^ (bits >> 31)) * bound as u128) >> 64) as usize
    }
}

/// Working copies of the keys of one command.
pub(crate) struct Slots {
    /// Sorted by key.
    slots: Vec<(Bytes, Slot)>,
    absent: Slot,
}

impl Slots {
    /// `slots` must be sorted by key.
    pub(crate) fn new(slots: Vec<(Bytes, Slot)>) -> Self {
        let context = slots.first().map_or(Context::new(0, 0), |(_, slot)| slot.context);
        Self { slots, absent: Slot::new(None, context) }
    }

    /// The slot of a key. A command with a malformed key count has no keys, and sees empty slots.
    pub(crate) fn get(&mut self, key: &[u8]) -> &mut Slot {
        match self.slots.binary_search_by(|(other, _)| other[..].cmp(key)) {
            Ok(index) => &mut self.slots[index].1,
            Err(_) => &mut self.absent,
        }
    }

    /// The slots, in the order of their keys.
    pub(crate) fn into_slots(self) -> impl Iterator<Item = Slot> {
        self.slots.into_iter().map(|(_, slot)| slot)
    }
}
