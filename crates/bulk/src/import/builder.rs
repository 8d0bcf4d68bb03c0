//! Builds the pages of a stream or a large collection from its records, with the code that a node
//! would use. Nothing reaches the cluster before the value is complete.

use std::hash::{BuildHasher, RandomState};

use kvorum_client::{Bytes, KeyspaceDescription, Placement};
use kvorum_dump::{Record, Value};
use kvorum_redis::collections::Collection;
use kvorum_redis::database::{Database, Rows, Settings};
use kvorum_redis::{Budget, Context, Entry, Interruption, Kind};

use super::writes::Write;
use crate::PageFile;

/// The largest entry of any keyspace.
const MAX_PAIR_BYTES: u32 = 1 << 20;

/// What a keyspace can hold.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Capacity {
    /// The size limit of a key and its value, or with journals, of a key and one element.
    pub(super) pair_bytes: usize,
    pub(super) has_journals: bool,
}

impl Capacity {
    pub(super) fn of(described: &KeyspaceDescription) -> Capacity {
        Capacity {
            pair_bytes: described.max_pair_bytes.unwrap_or(MAX_PAIR_BYTES) as usize,
            has_journals: described.keyspace.is_strong() && described.placement != Placement::Key,
        }
    }

    pub(super) fn needs_builder(self, record: &Record) -> bool {
        let is_large = self.has_journals && record.size() > self.pair_bytes;
        record.values.iter().any(|value| {
            value.part.is_some()
                || value.tag == Kind::Stream.tag()
                || (is_large && !value.is_string())
        })
    }
}

pub(super) struct Builder {
    key: Bytes,
    settings: Settings,
    entry: Option<Entry>,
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
                "`{keyspace}` cannot hold a stream or a large collection; run `kvctl keyspace \
                 convert {keyspace} --placement single`"
            )
        });
        Builder {
            size: key.len(),
            key,
            settings: Settings::new(0, context),
            entry: None,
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
        value.part.is_none_or(|part| part.is_last)
    }

    pub(super) fn finish(self, last: &Value) -> Result<Write, String> {
        if let Some(failure) = self.failure {
            return Err(failure);
        }
        let entry = self.entry.ok_or("the collection is empty")?;
        let value = Value::typed(entry.kind.tag(), entry.bytes, last.expiry);
        let pages = entry.extent.map(|_| self.pages);
        Ok(Write { record: Record::new(self.key, vec![value]), pages, size: self.size })
    }

    fn append(&mut self, value: &Value) -> Result<(), Box<dyn std::error::Error>> {
        let kind = Kind::from_tag(value.tag).ok_or("the type is unknown")?;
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

    const JOURNALLED: Capacity = Capacity { pair_bytes: 4096, has_journals: true };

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
        let root = Root::parse(ValueType::from_tag(0x82), &root.into()).unwrap();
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
}
