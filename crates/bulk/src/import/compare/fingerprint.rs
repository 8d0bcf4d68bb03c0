//! Reduces a value of any size to its type, a hash and its expiry. The hash does not depend on how
//! the value is divided into parts, or on the order of the members of a hash, set or sorted set.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::io;

use kvorum_dump::{Expiry, Record, Value};
use kvorum_redis::collections::{Collection, StreamPart};
use kvorum_redis::{Extent, Kind};

use super::Difference;
use crate::import::builder::{Builder, Capacity};
use crate::import::writes::Write;
use crate::{ImportOptions, Ttl};

/// The expiry of a key in a running Redis is known only to within the time of a request.
const EXPIRY_TOLERANCE_MS: u64 = 2000;

/// One value, as it is compared.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::import) struct Fingerprint {
    pub(super) tag: u8,
    pub(super) hash: u64,
    /// [`Expiry::Unspecified`] matches any expiry in a source, and means none in a keyspace.
    pub(super) expiry: Expiry,
}

/// Takes the records of a source. A value in parts can repeat elements, and a stream can leave
/// out what is implied, so these are first built as an import would store them.
pub(in crate::import) struct SourceValues {
    building: Option<Builder>,
    /// What [`Expiry::Unspecified`] stands for.
    default_expiry: Expiry,
}

#[derive(Default)]
struct ValueHash {
    ordered: DefaultHasher,
    /// The sum of the hashes of elements that have no order.
    unordered: u64,
}

impl Fingerprint {
    pub(in crate::import) fn expires_by(&self, unix_ms: u64) -> bool {
        matches!(self.expiry, Expiry::At(at) if at <= unix_ms)
    }
}

/// Compares the values that a key has on each side: none, one, or siblings.
pub(in crate::import) fn difference(
    source: &[Fingerprint],
    stored: &[Fingerprint],
    now_ms: u64,
) -> Option<Difference> {
    let found = exact_difference(source.to_vec(), stored.to_vec())?;
    // The sides were read at different times, and a value may have expired in between.
    let lasting = |prints: &[Fingerprint]| {
        let limit_ms = now_ms.saturating_add(EXPIRY_TOLERANCE_MS);
        prints.iter().filter(|print| !print.expires_by(limit_ms)).copied().collect()
    };
    let is_presence = source.len() != stored.len();
    if is_presence && exact_difference(lasting(source), lasting(stored)).is_none() {
        return None;
    }
    Some(found)
}

fn exact_difference(
    mut source: Vec<Fingerprint>,
    mut stored: Vec<Fingerprint>,
) -> Option<Difference> {
    source.sort_by_key(|print| print.hash);
    stored.sort_by_key(|print| print.hash);
    let mut pairs = source.iter().zip(&stored);
    match (source.first(), stored.first()) {
        (None, None) => None,
        (Some(_), None) => Some(Difference::Missing),
        (None, Some(_)) => Some(Difference::Extra),
        (Some(left), Some(right)) if left.tag != right.tag => Some(Difference::Type),
        _ if source.len() != stored.len() => Some(Difference::Value),
        _ if pairs.clone().any(|(left, right)| left.hash != right.hash) => Some(Difference::Value),
        _ if pairs.all(|(left, right)| is_same_expiry(left.expiry, right.expiry)) => None,
        _ => Some(Difference::Expiry),
    }
}

fn is_same_expiry(source: Expiry, stored: Expiry) -> bool {
    match (source, stored) {
        (Expiry::Unspecified, _) => true,
        (Expiry::At(left), Expiry::At(right)) => left.abs_diff(right) <= EXPIRY_TOLERANCE_MS,
        (Expiry::At(_), _) | (_, Expiry::At(_)) => false,
        _ => true,
    }
}

/// Takes the record of one key, or its parts, in which no element may occur twice.
pub(in crate::import) fn fingerprints(
    parts: impl IntoIterator<Item = io::Result<Record>>,
) -> io::Result<Vec<Fingerprint>> {
    let mut prints = Vec::new();
    let mut hash = ValueHash::default();
    for record in parts {
        for value in record?.values {
            hash.add(&value)?;
            if value.part.is_none_or(|part| part.is_last) {
                let hash = std::mem::take(&mut hash).finish(value.flags);
                prints.push(Fingerprint { tag: value.tag, hash, expiry: value.expiry });
            }
        }
    }
    Ok(prints)
}

impl SourceValues {
    pub(in crate::import) fn new(default_expiry: Expiry) -> SourceValues {
        SourceValues { building: None, default_expiry }
    }

    /// For a Redis, whose keys without an expiry get none unless the options name a TTL.
    pub(in crate::import) fn of_redis(options: &ImportOptions) -> SourceValues {
        let gets_ttl = matches!(options.ttl, Ttl::After(_));
        SourceValues::new(if gets_ttl { Expiry::Unspecified } else { Expiry::Never })
    }

    /// Whether a value lacks its last part, and `next` does not continue it.
    pub(super) fn awaits_other_than(&self, next: Option<&Record>) -> bool {
        let is_continued = |builder: &Builder| next.is_some_and(|record| builder.expects(record));
        self.building.as_ref().is_some_and(|builder| !is_continued(builder))
    }

    /// Returns the fingerprints of the record's key, unless more parts follow. The error says why
    /// the value is invalid.
    pub(in crate::import) async fn add(
        &mut self,
        record: &Record,
    ) -> Result<Option<Vec<Fingerprint>>, String> {
        let building = self.building.take().filter(|builder| builder.expects(record));
        let prints = match &record.values[..] {
            [value] if value.part.is_some() || value.tag == Kind::Stream.tag() => {
                let new = || Builder::new(record.key.clone(), "", Capacity::LARGEST);
                let mut builder = building.unwrap_or_else(new);
                if !builder.add(value).await {
                    self.building = Some(builder);
                    return Ok(None);
                }
                fingerprints_of(builder.finish(value)?)
            }
            _ => fingerprints([Ok(record.clone())]),
        };
        let mut prints = prints.map_err(|error| error.to_string())?;
        for print in &mut prints {
            if print.expiry == Expiry::Unspecified {
                print.expiry = self.default_expiry;
            }
        }
        Ok(Some(prints))
    }
}

fn fingerprints_of(Write { record, pages, .. }: Write) -> io::Result<Vec<Fingerprint>> {
    let Some(pages) = pages else { return fingerprints([Ok(record)]) };
    let root = &record.values[0];
    let extent = Extent::new(0, pages.count());
    let key = record.key.clone();
    fingerprints(pages.assemble(key, root.tag, root.bytes.clone(), extent, root.expiry)?)
}

impl ValueHash {
    fn add(&mut self, value: &Value) -> io::Result<()> {
        let Some(kind) = Kind::from_tag(value.tag).filter(|kind| *kind != Kind::String) else {
            self.ordered.write(&value.bytes);
            return Ok(());
        };
        match Collection::decode(kind, &value.bytes).map_err(io::Error::other)? {
            Collection::List(elements) => {
                for element in elements {
                    element.hash(&mut self.ordered);
                }
            }
            Collection::Set(members) => members.iter().for_each(|member| self.add_member(member)),
            Collection::Hash(fields) => fields.iter().for_each(|field| self.add_member(field)),
            Collection::SortedSet(members) => {
                for (member, score) in members {
                    self.add_member((member, score.to_bits()));
                }
            }
            Collection::Stream(parts) => parts.iter().for_each(|part| self.add_stream_part(part)),
            _ => self.ordered.write(&value.bytes),
        }
        Ok(())
    }

    /// Leaves out times, counters and consumers without pending entries. Redis does not send all
    /// their changes to its own replicas, and its versions keep different ones.
    fn add_stream_part(&mut self, part: &StreamPart) {
        match part {
            StreamPart::Metadata { last_id, .. } => self.add_member(("end", last_id.to_string())),
            StreamPart::Entry { id, fields } => self.add_member(("entry", id.to_string(), fields)),
            StreamPart::Group { name, last_delivered_id, .. } => {
                self.add_member(("group", name, last_delivered_id.to_string()));
            }
            StreamPart::Pending { group, id, consumer, .. } => {
                self.add_member(("pending", group, id.to_string(), consumer));
            }
            _ => {}
        }
    }

    fn add_member(&mut self, member: impl Hash) {
        let mut hasher = DefaultHasher::new();
        member.hash(&mut hasher);
        self.unordered = self.unordered.wrapping_add(hasher.finish());
    }

    fn finish(mut self, flags: u32) -> u64 {
        (self.unordered, flags).hash(&mut self.ordered);
        self.ordered.finish()
    }
}

#[cfg(test)]
mod tests {
    use kvorum_client::Bytes;

    use super::*;

    fn collection(elements: &Collection) -> Value {
        Value::typed(elements.kind().tag(), elements.encode().unwrap(), Expiry::Never)
    }

    fn members(numbers: impl Iterator<Item = u32>) -> Vec<Bytes> {
        numbers.map(|number| format!("{number:600}").into()).collect()
    }

    async fn built(parts: Vec<Value>) -> Vec<Fingerprint> {
        let mut values = SourceValues::new(Expiry::Never);
        let count = parts.len() as u64;
        let mut prints = None;
        for (number, part) in (1..).zip(parts) {
            let value = if count > 1 { part.into_part(number, number == count) } else { part };
            prints = values.add(&Record::new("k".into(), vec![value])).await.unwrap();
        }
        prints.unwrap()
    }

    #[tokio::test]
    async fn parts_and_repeated_members_change_nothing_but_the_order_of_a_list_does() {
        let set = |range| collection(&Collection::Set(members(range)));
        let whole = built(vec![set(0..3000)]).await;
        assert_eq!(built(vec![set(1000..3000), set(0..1500)]).await, whole);
        assert_ne!(built(vec![set(1..3000)]).await, whole);

        let list = |range| collection(&Collection::List(members(range)));
        let whole = built(vec![list(0..3000)]).await;
        assert_eq!(built(vec![list(0..7), list(7..3000)]).await, whole);
        assert_ne!(built(vec![list(7..3000), list(0..7)]).await, whole);

        let string = |length| Value::new(vec![7; length].into(), Expiry::Never);
        let whole = built(vec![string(3_000_001)]).await;
        assert_eq!(built(vec![string(1), string(3_000_000)]).await, whole);
    }

    #[test]
    fn each_kind_of_difference_is_found_and_expiry_is_none() {
        let now_ms = 100_000;
        let print = |tag, hash, expiry| vec![Fingerprint { tag, hash, expiry }];
        let permanent = || print(0, 1, Expiry::Never);
        let until = |unix_ms| print(0, 1, Expiry::At(unix_ms));
        for (source, stored, expected) in [
            (permanent(), permanent(), None),
            (permanent(), vec![], Some(Difference::Missing)),
            (vec![], until(200_000), Some(Difference::Extra)),
            (permanent(), print(1, 1, Expiry::Never), Some(Difference::Type)),
            (permanent(), print(0, 2, Expiry::Never), Some(Difference::Value)),
            (permanent(), until(200_000), Some(Difference::Expiry)),
            (until(190_000), until(200_000), Some(Difference::Expiry)),
            (until(199_000), until(200_000), None),
            (print(0, 1, Expiry::Unspecified), until(200_000), None),
            (until(99_000), vec![], None),
        ] {
            assert_eq!(difference(&source, &stored, now_ms), expected, "{source:?} {stored:?}");
        }
    }
}
