//! Builds the pages of a stream or a large value from its records, with the code that a node would
//! use. Nothing reaches the cluster before the value is complete.

use std::hash::{BuildHasher, RandomState};

use kvorum_client::{Bytes, Keyspace, Placement};
use kvorum_dump::{Record, Value};
use kvorum_redis::collections::Collection;
use kvorum_redis::database::{Database, Rows, Settings};
use kvorum_redis::paged::{Metadata, StringRoot};
use kvorum_redis::{Budget, Context, Entry, Extent, Interruption, Kind};

use super::unordered::{BuildError, Unordered};
use super::writes::Write;
use crate::PageFile;

const DIFFERENT_TYPES: &str = "the parts of the value have different types";

/// What a keyspace can hold.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Capacity {
    /// The size limit of a key and its value, or with journals, of a key and one element.
    pub(super) pair_bytes: usize,
    pub(super) has_journals: bool,
    /// The limit on a string above `pair_bytes`.
    pub(super) string_bytes: usize,
}

impl Capacity {
    /// The most that any keyspace can hold.
    pub(super) const LARGEST: Capacity =
        Capacity { pair_bytes: 1 << 20, has_journals: true, string_bytes: 64 << 20 };

    pub(super) fn of(keyspace: &Keyspace) -> Capacity {
        Capacity {
            pair_bytes: keyspace.max_pair_bytes as usize,
            has_journals: keyspace.is_strong() && keyspace.placement != Placement::Key,
            string_bytes: keyspace.cache.max_value_bytes.unwrap_or(0) as usize,
        }
    }

    /// The limit on a value that is read in one piece, together with its key.
    pub(super) fn whole_bytes(self, kind: Kind, key: &[u8]) -> usize {
        if kind == Kind::String && self.string_bytes > 0 {
            self.pair_bytes.max(key.len() + self.string_bytes)
        } else {
            self.pair_bytes
        }
    }

    pub(super) fn needs_builder(self, record: &Record) -> bool {
        let is_large = self.has_journals && record.size() > self.pair_bytes;
        record.values.iter().any(|value| {
            value.part.is_some()
                || value.tag == Kind::Stream.tag()
                || value.flags != 0
                || (is_large && (!value.is_string() || value.bytes.len() <= self.string_bytes))
        })
    }
}

pub(super) struct Builder {
    key: Bytes,
    settings: Settings,
    entry: Option<Entry>,
    /// The parts so far, if the value is a string.
    string: Vec<u8>,
    /// The parts so far, if the value is a hash, a set or a sorted set in parts.
    unordered: Option<Box<Unordered>>,
    capacity: Capacity,
    pages: PageFile,
    /// The size of the key and the parts so far.
    size: usize,
    next_part: u64,
    /// Reported with the last part, so that a value has only one.
    failure: Option<String>,
}

impl Builder {
    pub(super) fn new(key: Bytes, keyspace: &str, capacity: Capacity) -> Builder {
        let mut context = Context::new(0, RandomState::new().hash_one(&key));
        context.max_value_bytes = capacity.pair_bytes;
        let failure = (!capacity.has_journals).then(|| {
            format!(
                "`{keyspace}` cannot hold a stream or a large collection, or a string that is \
                 large or has flags; run `kvctl keyspace convert {keyspace} --placement single`"
            )
        });
        Builder {
            size: key.len(),
            key,
            settings: Settings::new(0, context),
            entry: None,
            string: Vec::new(),
            unordered: None,
            capacity,
            pages: PageFile::default(),
            next_part: 1,
            failure,
        }
    }

    /// Whether the record is the next part.
    pub(super) fn expects(&self, record: &Record) -> bool {
        let part = record.values.first().and_then(|value| value.part);
        record.key == self.key && part.is_some_and(|part| part.number == self.next_part)
    }

    /// Adds a part or a whole value, and returns whether it was the last.
    pub(super) async fn add(&mut self, value: &Value) -> bool {
        let number = value.part.map_or(1, |part| part.number);
        if number != self.next_part {
            self.failure = Some(format!("the value starts with part {number}, not with part 1"));
        }
        if self.failure.is_none() && !value.bytes.is_empty() {
            self.failure = self.append(value).err().map(|error| error.to_string());
        }
        self.next_part = number.saturating_add(1);
        self.size += value.bytes.len();
        // Other writes and stop requests may share this thread.
        tokio::task::yield_now().await;
        let is_last = value.part.is_none_or(|part| part.is_last);
        if let Some(unordered) = self.unordered.take_if(|_| is_last && self.failure.is_none()) {
            match unordered.finish(&mut self.pages).await {
                Ok(entry) => self.entry = entry,
                Err(error) => self.failure = Some(error.to_string()),
            }
        }
        is_last
    }

    pub(super) fn finish(mut self, last: &Value) -> Result<Write, String> {
        if let Some(failure) = self.failure {
            return Err(failure);
        }
        if last.is_string() && self.entry.is_none() {
            self.entry = Some(self.build_string(last.flags).map_err(|error| error.to_string())?);
        }
        if !self.string.is_empty()
            || self.entry.as_ref().is_some_and(|entry| entry.kind.tag() != last.tag)
        {
            return Err(DIFFERENT_TYPES.to_owned());
        }
        let entry = self.entry.ok_or("the collection is empty")?;
        let value = Value::typed(entry.kind.tag(), entry.bytes, last.expiry);
        let pages = entry.extent.map(|_| self.pages);
        Ok(Write { record: Record::new(self.key, vec![value]), pages, size: self.size })
    }

    fn build_string(&mut self, flags: u32) -> std::io::Result<Entry> {
        let value = Bytes::from(std::mem::take(&mut self.string));
        let mut metadata = Metadata::default();
        metadata.flags = flags;
        let mut root = StringRoot::inline(value.clone(), metadata);
        if self.key.len() + value.len() + StringRoot::OVERHEAD_BYTES > self.capacity.pair_bytes {
            root = StringRoot::paged(value.len(), metadata);
            for (number, page) in (0..).zip(StringRoot::split(&value)) {
                self.pages.put(number, &page)?;
            }
        }
        let mut entry = Entry::new(Kind::String, root.encode(), None);
        entry.extent = Some(Extent::new(self.new_id(), root.page_count()));
        Ok(entry)
    }

    fn append(&mut self, value: &Value) -> Result<(), BuildError> {
        let kind = Kind::from_tag(value.tag).ok_or("the type is unknown")?;
        if kind == Kind::String {
            let limit = self.capacity.whole_bytes(kind, &self.key).saturating_sub(self.key.len());
            if self.string.len() + value.bytes.len() > limit {
                let why = format!(
                    "the string exceeds the keyspace's limit of {limit} bytes; raise that with \
                     `kvctl keyspace alter --max-value`"
                );
                return Err(why.into());
            }
            self.string.extend_from_slice(&value.bytes);
            return Ok(());
        }
        if value.part.is_some() && self.entry.is_none() && self.unordered.is_none() {
            let max_element_bytes = self.capacity.pair_bytes.saturating_sub(self.key.len());
            self.unordered = Unordered::new(kind, max_element_bytes).map(Box::new);
        }
        match &mut self.unordered {
            Some(unordered) if unordered.kind() == kind => return unordered.add(&value.bytes),
            Some(_) => return Err(DIFFERENT_TYPES.into()),
            None => {}
        }
        let chunk = Collection::decode(kind, &value.bytes)?;
        let key = self.key.clone();
        let settings = self.settings;
        let mut database = Database::new(self, settings);
        let appended = database.append(&key, &chunk, &mut Budget::new(u64::MAX));
        appended.map_err(|_| "cannot read a temporary file")??;
        let effects = database.into_effects();
        for (_, entry) in effects.writes {
            // Overwritten fields can shrink a value until it has no pages.
            if entry.as_ref().is_none_or(|entry| entry.extent.is_none()) {
                self.pages = PageFile::default();
            }
            self.entry = entry;
        }
        for (_, number, page) in effects.pages {
            self.pages.put(number, &page)?;
        }
        Ok(())
    }
}

/// A database with one key.
impl Rows for Builder {
    fn get(&mut self, _: &Bytes) -> Result<Option<Entry>, Interruption> {
        Ok(self.entry.clone())
    }

    fn page(&mut self, _: u128, number: u32) -> Result<Option<Bytes>, Interruption> {
        self.pages.get(number).map_err(|_| Interruption::Unavailable)
    }

    /// The upload chooses the id that is stored.
    fn new_id(&mut self) -> u128 {
        let half = || u128::from(RandomState::new().hash_one(&self.key));
        half() << 64 | half()
    }
}

#[cfg(test)]
mod tests {
    use kvorum_client::{Root, ValueType};
    use kvorum_dump::Expiry;

    use super::*;

    const JOURNALLED: Capacity = Capacity { pair_bytes: 4096, string_bytes: 0, has_journals: true };

    fn list(numbers: std::ops::Range<u32>) -> Value {
        let elements = numbers.map(|number| Bytes::from(format!("{number:500}"))).collect();
        Value::typed(Kind::List.tag(), Collection::List(elements).encode().unwrap(), Expiry::Never)
    }

    async fn built(values: &[Value], capacity: Capacity) -> Result<Write, String> {
        let mut builder = Builder::new("k".into(), "db0", capacity);
        for value in values {
            if builder.add(value).await {
                return builder.finish(value);
            }
        }
        Err("incomplete".into())
    }

    async fn exported(values: &[Value]) -> Vec<Value> {
        let Write { record, pages, .. } = built(values, JOURNALLED).await.unwrap();
        let pages = pages.unwrap();
        let root = [&[0; 16][..], &pages.count().to_be_bytes(), &record.values[0].bytes].concat();
        let root = Root::parse(ValueType::from_tag(0x80 | values[0].tag), &root.into()).unwrap();
        let records = pages.into_records(record.key, &root, Expiry::Never).unwrap();
        records.flat_map(|record| record.unwrap().values).collect()
    }

    #[tokio::test]
    async fn only_a_large_value_is_exported_in_parts_and_those_rebuild_it() {
        let halves = [list(0..500).into_part(1, false), list(500..1000).into_part(2, true)];
        assert!(exported(&halves).await == [list(0..1000)]);
        let parts = exported(&[list(0..3000)]).await;
        assert!(parts.last().unwrap().bytes.ends_with(b" 2999"));
        assert!(exported(&parts).await == parts);
        assert!(built(&parts[1..], JOURNALLED).await.err().unwrap().contains("with part 2"));
        assert!(built(&parts, Capacity::default()).await.err().unwrap().contains("convert db0"));
    }

    type FromNames = fn(Vec<(Bytes, u32)>) -> Collection;

    #[tokio::test]
    async fn parts_in_any_order_give_the_collection_that_commands_would() {
        let collections: [FromNames; 3] = [
            |all| Collection::Set(all.into_iter().map(|(name, _)| name).collect()),
            |all| {
                Collection::SortedSet(all.into_iter().map(|(name, at)| (name, at.into())).collect())
            },
            |all| {
                let field = |(name, at): (Bytes, u32)| (name, at.to_string().into());
                Collection::Hash(all.into_iter().map(field).collect())
            },
        ];
        for collection in collections {
            // Each name comes back in later parts.
            let value = |numbers: std::ops::Range<u32>, names: u32| {
                let named = numbers.map(|number| ((number % names).to_string().into(), number));
                let collection = collection(named.collect());
                Value::typed(collection.kind().tag(), collection.encode().unwrap(), Expiry::Never)
            };
            let parts = |names| {
                [0, 1, 2].map(|index| {
                    value(index * 900..(index + 1) * 900, names)
                        .into_part(u64::from(index) + 1, index == 2)
                })
            };
            assert!(exported(&parts(1000)).await == [value(0..2700, 1000)]);
            let small = built(&parts(5), JOURNALLED).await.unwrap();
            assert!(small.pages.is_none() && small.record.values == [value(0..2700, 5)]);
            let mixed = [value(0..9, 9).into_part(1, false), list(0..1).into_part(2, true)];
            assert_eq!(built(&mixed, JOURNALLED).await.err().unwrap(), DIFFERENT_TYPES);
        }
    }
}
