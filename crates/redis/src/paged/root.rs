//! The part of a paged value that is in its entry.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use kvorum_btree::{Edit, Tree};

use super::{Draft, Key, KeySet};
use crate::program::codec::{Reader, put_optional, put_string};
use crate::{Entry, Error, Extent, Kind};

pub(crate) const MALFORMED: Error =
    Error::fixed("ERR the value of this key is not a valid collection; delete or replace the key");

/// The first byte of a root. No flat collection starts with it.
const FORMAT: u8 = 0;

/// How many records a copy reads at a time.
const COPIED_RECORDS: u64 = 1024;

/// New values by key, and `None` for keys to remove.
pub(crate) type Changes = BTreeMap<Vec<u8>, Option<Vec<u8>>>;

/// It is stored as [`FORMAT`], the first free page if there is one, and three strings.
#[derive(Clone, Debug)]
pub(crate) struct Root {
    pub(crate) kind: Kind,
    first_free: Option<u32>,
    /// The next insertion number of a hash, or the metadata of a stream.
    pub(crate) header: Bytes,
    pub(crate) trees: [Tree; 2],
}

impl Root {
    /// An empty value in a new extent. The slot's old pages are out of reach from now on.
    pub(crate) fn create(slot: &mut Key<'_>, kind: Kind) -> Self {
        slot.draft = Draft::default();
        Self { kind, first_free: None, header: Bytes::new(), trees: Default::default() }
    }

    /// The root of the slot's value, if that is paged.
    pub(crate) fn read(slot: &mut Key<'_>) -> Result<Option<Self>, Error> {
        let Some(entry @ &Entry { extent: Some(extent), .. }) = slot.entry() else {
            return Ok(None);
        };
        let root = Self::decode(entry)?;
        slot.draft.id = Some(extent.id);
        slot.draft.space.count = extent.count;
        slot.draft.space.first_free = root.first_free;
        Ok(Some(root))
    }

    pub(super) fn decode(entry: &Entry) -> Result<Self, Error> {
        let decode = |mut reader: Reader| {
            reader.byte().ok().filter(|format| *format == FORMAT)?;
            let first_free = reader.optional().ok()?.map(u32::try_from).transpose().ok()?;
            let header = reader.string().ok()?;
            let mut tree = || Tree::from_bytes(&reader.string().ok()?).ok();
            let trees = [tree()?, tree()?];
            reader.finish(Self { kind: entry.kind, first_free, header, trees }).ok()
        };
        decode(Reader(entry.bytes.clone())).ok_or(MALFORMED)
    }

    /// Makes this the slot's value, and keeps the expiry.
    pub(crate) fn save(&self, slot: &mut Key<'_>) -> Result<(), Error> {
        let id = slot.extent_id().ok_or(MALFORMED)?;
        let mut out = vec![FORMAT];
        put_optional(&mut out, slot.draft.space.first_free.map(u64::from));
        put_string(&mut out, &self.header);
        self.trees.iter().for_each(|tree| put_string(&mut out, &tree.to_bytes()));
        let mut entry = Entry::new(self.kind, out.into(), slot.kept_expiry());
        entry.extent = Some(Extent::new(id, slot.draft.space.count));
        slot.set(entry)
    }

    /// Checks that the budget has the memory for some records, before they are read.
    pub(crate) fn fit(
        &self,
        slot: &mut Key<'_>,
        tree: usize,
        ranks: Range<u64>,
    ) -> Result<(), Error> {
        let tree = &self.trees[tree];
        if tree.bytes() > slot.budget().memory_bytes() as u64 && ranks.end > ranks.start + 1 {
            let bytes = tree.bytes_in(slot, ranks)?;
            slot.budget().fit::<u8>(bytes as usize)?;
        }
        Ok(())
    }

    /// Gives `destination`, which has the entry of `source`, pages of its own.
    pub(crate) fn copy(
        slots: &mut KeySet<'_>,
        source: &[u8],
        destination: &[u8],
    ) -> Result<(), Error> {
        let Some(root) = Self::read(&mut slots.open(source))? else { return Ok(()) };
        let mut copy = Self::create(&mut slots.open(destination), root.kind);
        copy.header = root.header;
        let bytes: u64 = root.trees.iter().map(Tree::bytes).sum();
        slots.get(destination).budget().fit::<u8>(bytes as usize)?;
        for (old, new) in root.trees.iter().zip(&mut copy.trees) {
            while new.len() < old.len() {
                let start = new.len();
                let mut records = Vec::new();
                old.scan(&mut slots.open(source), start..start + COPIED_RECORDS, |key, value| {
                    records.push((key.to_vec(), value.to_vec()));
                    true
                })?;
                let edits = records.iter().map(|(key, value)| Edit::insert(start, key, value));
                new.edit(&mut slots.open(destination), edits)?;
            }
        }
        copy.save(&mut slots.open(destination))
    }
}

impl From<kvorum_btree::Error> for Error {
    fn from(error: kvorum_btree::Error) -> Self {
        match error {
            kvorum_btree::Error::Full => Self::fixed("ERR the value has too many pages; split it"),
            // If a page is only unavailable, the command is interrupted, and has no reply.
            _ => MALFORMED,
        }
    }
}
