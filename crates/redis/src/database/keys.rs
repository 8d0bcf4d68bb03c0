//! The commands that list, count or delete all keys, including the database's own writes.

use std::collections::BTreeMap;
use std::ops::{Bound, ControlFlow};

use bytes::Bytes;

use super::{Database, KeyPicker, KeyQuery, MEMORY_PER_EFFECT, STEPS_PER_KEY};
use crate::collections::{is, parse_cursor};
use crate::number::parse_integer;
use crate::run::Failure;
use crate::{Budget, Command, Entry, Error, Kind, Reply, glob};

const NOT_WHOLE: &str = "with placement tag, a script or transaction sees only one slot";

/// If a search needs more keys than the last page had, it asks for this many times as much.
const PAGE_GROWTH: u32 = 4;

/// A page of stored keys. It is kept, because a script may scan it in many small steps.
pub(super) struct Listing {
    prefix: Bytes,
    after: Option<Bytes>,
    keys: Vec<(Bytes, Kind)>,
    /// The last key that it covers, unless it covers all the rest.
    last: Option<Bytes>,
    /// The number of keys that it was asked for.
    limit: Option<u32>,
}

struct Search<'a> {
    pattern: &'a [u8],
    kind_name: Option<&'a Bytes>,
    after: Option<Bytes>,
    limit: usize,
}

impl<'a> Search<'a> {
    fn of(pattern: &'a [u8]) -> Self {
        Self { pattern, kind_name: None, after: None, limit: usize::MAX }
    }
}

impl Database<'_> {
    /// Runs `DBSIZE`, `KEYS`, `SCAN` or `RANDOMKEY`.
    pub(super) fn inspect(
        &mut self,
        command: &Command,
        args: &[Bytes],
        budget: &mut Budget,
    ) -> Result<Reply, Failure> {
        Ok(match command.name {
            _ if !self.settings.is_whole => command.refusal(NOT_WHOLE).into(),
            "dbsize" => {
                Reply::Integer(self.added_keys.saturating_add_unsigned(self.store.rows.count()?))
            }
            "keys" => Reply::Array(self.find(&Search::of(&args[1]), budget)?),
            "scan" => self.scan(args, budget)?,
            _ => self.random_key(budget)?,
        })
    }

    fn random_key(&mut self, budget: &mut Budget) -> Result<Reply, Failure> {
        let mut picker = KeyPicker::new(self.next_context().seed);
        let stored = loop {
            let (keys, last) = self.store.rows.query_keys(picker.query())?;
            budget.spend(STEPS_PER_KEY * (1 + keys.len() as u64))?;
            let keys = keys.into_iter().map(|(key, _)| key).collect();
            if let ControlFlow::Break(key) = picker.advance(keys, last) {
                break key;
            }
        };
        if let Some(key) = stored.filter(|key| self.writes.get(key).is_none_or(Option::is_some)) {
            return Ok(Reply::Bulk(key));
        }
        // The picker does not see the keys that this database has deleted or created itself.
        let mut first = self.find(&Search { limit: 1, ..Search::of(b"*") }, budget)?;
        Ok(first.pop().unwrap_or(Reply::Null))
    }

    /// Runs `FLUSHDB` by deleting each key. Like Redis, it publishes no notifications.
    pub(super) fn flush(
        &mut self,
        command: &Command,
        budget: &mut Budget,
    ) -> Result<Reply, Failure> {
        if !self.settings.is_whole {
            return Ok(command.refusal(NOT_WHOLE).into());
        }
        let memory_before = self.memory_bytes;
        for found in self.find(&Search::of(b"*"), budget)? {
            let Reply::Bulk(key) = found else { unreachable!("a search finds keys") };
            let overhead = MEMORY_PER_EFFECT + key.len();
            self.added_keys -= 1;
            match self.writes.insert(key, None).flatten() {
                Some(written) => {
                    self.memory_bytes -= written.bytes.len();
                    if let Some(extent) = written.extent {
                        self.store.discard(extent.id);
                    }
                }
                None => self.memory_bytes += overhead,
            }
            budget.fit::<u8>(self.memory_bytes.saturating_sub(memory_before))?;
        }
        Ok(Reply::OK)
    }

    fn scan(&mut self, args: &[Bytes], budget: &mut Budget) -> Result<Reply, Failure> {
        let cursor = parse_cursor(&args[1])?;
        let mut search = Search::of(b"*");
        let mut count = usize::MAX;
        for option in args[2..].chunks(2) {
            match option {
                [name, number] if is(name, "count") && parse_integer(number)? > 0 => {
                    count = parse_integer(number)?.try_into().unwrap_or(usize::MAX);
                }
                [name, text] if is(name, "match") => search.pattern = text,
                [name, text] if is(name, "type") => search.kind_name = Some(text),
                _ => return Err(Error::SYNTAX.into()),
            }
        }
        if self.slots.is_in_script {
            search.after = self.resume(cursor, search.pattern, budget)?;
            // One more key shows whether the scan goes on.
            search.limit = count.saturating_add(1);
        }
        let mut keys = self.find(&search, budget)?;
        let mut next = 0;
        if keys.len() == search.limit
            && let [.., Reply::Bulk(last), _] = &keys[..]
        {
            if let Some(cursor) = self.store.rows.cursor_after(last) {
                next = cursor;
                keys.pop();
            } else {
                keys = self.find(&Search { limit: usize::MAX, ..search }, budget)?;
            }
        }
        Ok(Reply::Array(vec![Reply::bulk(next.to_string()), Reply::Array(keys)]))
    }

    /// The key after which a cursor goes on; `None` at the start, or if that key is gone.
    fn resume(
        &mut self,
        cursor: u64,
        pattern: &[u8],
        budget: &mut Budget,
    ) -> Result<Option<Bytes>, Failure> {
        let rows = &mut *self.store.rows;
        let remembered = rows.key_of_cursor(cursor);
        if cursor == 0 || remembered.is_some() {
            return Ok(remembered);
        }
        let prefix = Bytes::from(glob::literal_prefix(pattern));
        let mut after = None;
        loop {
            let (keys, last) = rows.keys(&prefix, after.as_ref())?;
            budget.spend(STEPS_PER_KEY * keys.len() as u64)?;
            let found =
                keys.into_iter().map(|(key, _)| key).find(|key| rows.is_cursor_after(cursor, key));
            if found.is_some() || last.is_none() {
                return Ok(found);
            }
            after = last;
        }
    }

    /// The first keys that match, in order.
    fn find(&mut self, search: &Search<'_>, budget: &mut Budget) -> Result<Vec<Reply>, Failure> {
        let prefix = Bytes::from(glob::literal_prefix(search.pattern));
        let mut after = search.after.clone().filter(|after| *after >= prefix);
        let mut found = Vec::new();
        let mut bytes = 0;
        loop {
            let listing = self.take_listing(&prefix, after.as_ref(), search.limit)?;
            let listing = self.listing.insert(listing);
            for (key, kind) in listing.merged(&self.writes, after.as_ref()) {
                budget.spend(STEPS_PER_KEY)?;
                let Some(kind) = kind else { continue };
                if search.kind_name.is_none_or(|name| is(name, kind.name()))
                    && glob::matches_within(search.pattern, key, budget)?
                {
                    bytes += size_of::<Reply>() + key.len();
                    budget.fit::<u8>(bytes)?;
                    found.push(Reply::Bulk(key.clone()));
                }
                if found.len() == search.limit {
                    return Ok(found);
                }
            }
            after.clone_from(&listing.last);
            if after.is_none() {
                return Ok(found);
            }
        }
    }

    /// A page that covers the keys right after `after`, for a search that needs `wanted` matches.
    fn take_listing(
        &mut self,
        prefix: &Bytes,
        after: Option<&Bytes>,
        wanted: usize,
    ) -> Result<Listing, Failure> {
        let mut limit = u32::try_from(wanted).ok();
        if let Some(kept) = self.listing.take().filter(|kept| kept.prefix == prefix) {
            if kept.after.as_ref() <= after && (kept.last.is_none() || after < kept.last.as_ref()) {
                return Ok(kept);
            }
            let grown = kept.limit.and_then(|limit| limit.checked_mul(PAGE_GROWTH));
            limit = limit.zip(grown).map(|(wanted, grown)| wanted.max(grown));
        }
        let query =
            KeyQuery { prefix: prefix.clone(), after: after.cloned(), is_reverse: false, limit };
        let (keys, last) = self.store.rows.query_keys(&query)?;
        Ok(Listing { prefix: query.prefix, after: query.after, keys, last, limit })
    }
}

impl Listing {
    /// Its keys and the written ones that it covers, in order. A deleted key has no type.
    fn merged<'a>(
        &'a self,
        writes: &'a BTreeMap<Bytes, Option<Entry>>,
        after: Option<&Bytes>,
    ) -> impl Iterator<Item = (&'a Bytes, Option<Kind>)> + use<'a> {
        let skipped = self.keys.partition_point(|(key, _)| Some(key) <= after);
        let mut stored = self.keys[skipped..].iter().peekable();
        let start = after.map_or(Bound::Included(&self.prefix), Bound::Excluded);
        let is_covered = |key: &Bytes| {
            key.starts_with(&self.prefix) && self.last.as_ref().is_none_or(|last| key <= last)
        };
        let written = writes.range::<Bytes, _>((start, Bound::Unbounded));
        let mut written = written.take_while(move |(key, _)| is_covered(key)).peekable();
        std::iter::from_fn(move || {
            let is_next = |key: &Bytes| stored.clone().next().is_none_or(|(other, _)| key <= other);
            let Some((key, entry)) = written.next_if(|(key, _)| is_next(key)) else {
                return stored.next().map(|(key, kind)| (key, Some(*kind)));
            };
            stored.next_if(|(other, _)| other == key);
            Some((key, entry.as_ref().map(|entry| entry.kind)))
        })
    }
}
