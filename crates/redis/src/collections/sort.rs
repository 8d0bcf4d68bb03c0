//! `SORT` and `SORT_RO`, whose patterns turn elements into further keys.

use std::cmp::Ordering;

use bytes::Bytes;

use super::arguments::{is, magnitude};
use super::encoding::Item;
use super::splice::store;
use super::stored::Stored;
use crate::number::{parse_float, parse_integer};
use crate::run::Failure;
use crate::table::{Action, Command, Keys};
use crate::{Budget, Error, Key, KeySet, Kind, Reply};

const DIFFERENCE: &str =
    "`ALPHA` compares bytes, as in the C locale. Refused with placement `key`.";

pub(crate) const SORTING: &[Command] = &[
    Command::new("sort", -2, Action::Sort, "Sorts a collection, and optionally stores the result.")
        .on(Keys::SORT)
        .writes()
        .differs(DIFFERENCE),
    Command::new("sort_ro", -2, Action::Sort, "Returns the elements of a collection, sorted.")
        .on(Keys::ONE)
        .reads()
        .differs(DIFFERENCE),
];

/// About how often sorting compares each element.
const COMPARISONS: usize = 16;
/// Up to this size, Redis keeps a set of integers in order.
const SMALL_SET: usize = 512;

/// Shows any key of the database to a reader.
type Load<'a> = dyn FnMut(&Bytes, &mut Budget, &mut Reader<'_>) -> Result<(), Failure> + 'a;
type Reader<'a> = dyn FnMut(&mut Key<'_>) -> Result<(), Error> + 'a;

#[derive(Default)]
pub(crate) struct Sort<'a> {
    pub(crate) destination: Option<&'a Bytes>,
    source: Bytes,
    by: Option<&'a Bytes>,
    gets: Vec<&'a Bytes>,
    offset: usize,
    limit: Option<usize>,
    keeps_order: bool,
    is_descending: bool,
    is_alphabetic: bool,
}

/// An element, which is ordered by `score` and then by `text`.
struct Weighted {
    element: Bytes,
    score: f64,
    text: Option<Bytes>,
}

impl<'a> Sort<'a> {
    pub(crate) fn parse(args: &'a [Bytes], may_store: bool) -> Result<Self, Error> {
        let mut args = args.iter().skip(1);
        let mut sort =
            Self { source: args.next().ok_or(Error::SYNTAX)?.clone(), ..Self::default() };
        while let Some(name) = args.next() {
            let mut value = || args.next().ok_or(Error::SYNTAX);
            if is(name, "asc") || is(name, "desc") {
                sort.is_descending = is(name, "desc");
            } else if is(name, "alpha") {
                sort.is_alphabetic = true;
            } else if is(name, "limit") {
                let offset = value()?;
                sort.limit = parse_integer(value()?)?.try_into().ok();
                sort.offset = magnitude(parse_integer(offset)?.max(0));
            } else if is(name, "by") {
                sort.keeps_order |= !sort.by.insert(value()?).contains(&b'*');
            } else if is(name, "get") {
                sort.gets.push(value()?);
            } else if is(name, "store") && may_store {
                sort.destination = Some(value()?);
            } else {
                return Err(Error::SYNTAX);
            }
        }
        Ok(sort)
    }

    /// The values of the result, in order.
    pub(crate) fn select(
        &self,
        is_in_script: bool,
        budget: &mut Budget,
        load: &mut Load<'_>,
    ) -> Result<Vec<Option<Bytes>>, Failure> {
        let mut elements = Vec::new();
        let mut skipped = 0;
        load(&self.source, budget, &mut |source| {
            (elements, skipped) = self.read(source, is_in_script)?;
            Ok(())
        })?;
        if !self.keeps_order {
            elements = self.order(elements, budget, load)?;
        }
        let chosen =
            elements.into_iter().skip(self.offset - skipped).take(self.limit.unwrap_or(usize::MAX));
        if self.gets.is_empty() {
            return Ok(chosen.map(Some).collect());
        }
        let mut values = Vec::new();
        let mut bytes = 0;
        for element in chosen {
            for pattern in &self.gets {
                let value = look_up(pattern, &element, budget, load)?;
                bytes += size_of::<(Bytes, Reply)>() + value.as_ref().map_or(0, Bytes::len);
                budget.fit::<u8>(bytes)?;
                values.push(value);
            }
        }
        Ok(values)
    }

    /// Stores or returns the [selected](Self::select) values.
    pub(crate) fn finish(
        &self,
        slots: &mut KeySet<'_>,
        values: Vec<Option<Bytes>>,
    ) -> Result<Reply, Error> {
        let Some(destination) = self.destination else {
            return Ok(Reply::Array(values.into_iter().map(Reply::from).collect()));
        };
        let items = values.iter().map(|value| Item::plain(value.as_deref().unwrap_or_default()));
        store(&mut slots.open(destination), Kind::List, &items.collect::<Vec<_>>())
    }

    /// The elements that can be in the result, and the number of those before them that are left
    /// out. Unless they have to be sorted by weights, they are in their final order.
    fn read(&self, source: &mut Key<'_>, is_in_script: bool) -> Result<(Vec<Bytes>, usize), Error> {
        let kind = match source.entry().map(|entry| entry.kind) {
            Some(set @ (Kind::Set | Kind::SortedSet)) => set,
            _ => Kind::List,
        };
        // A set has no order to keep. Redis gives it one if the result may be stored.
        let needs_order = kind == Kind::Set && (is_in_script || self.destination.is_some());
        let is_reversed =
            self.keeps_order && self.is_descending && (kind != Kind::Set || needs_order);
        let mut stored = Stored::read(source, kind)?;
        let len = stored.len();
        let reads_range = self.keeps_order && !needs_order;
        let mut ranks = 0..len;
        if reads_range {
            ranks = self.offset.min(len)
                ..self.offset.saturating_add(self.limit.unwrap_or(len)).min(len);
        }
        let skipped = ranks.start;
        if is_reversed {
            ranks = len - ranks.end..len - ranks.start;
        }
        source.budget().fit::<[Weighted; 2]>(ranks.len())?;
        source.budget().spend((ranks.len() * COMPARISONS) as u64)?;
        // The ranks of a paged set follow the digests of its members. A small one keeps the order
        // of `SMEMBERS`.
        if reads_range && (kind != Kind::Set || len > SMALL_SET) {
            stored.load_ranks(source, ranks.clone())?;
        } else {
            stored = Stored::whole(source, kind)?;
        }
        let mut elements: Vec<_> =
            stored.range(ranks).map(|element| stored.share(element.item.name)).collect();
        if self.keeps_order && needs_order {
            elements.sort_unstable();
        }
        if is_reversed {
            elements.reverse();
        }
        Ok((elements, skipped))
    }

    fn order(
        &self,
        elements: Vec<Bytes>,
        budget: &mut Budget,
        load: &mut Load<'_>,
    ) -> Result<Vec<Bytes>, Failure> {
        let mut all = Vec::with_capacity(elements.len());
        let mut bytes = 0;
        for element in elements {
            let text = look_up(self.by.map_or(b"#", |by| by), &element, budget, load)?;
            let size = text.as_ref().map_or(0, Bytes::len);
            bytes += size;
            budget.spend_bytes(size * COMPARISONS)?;
            budget.fit::<u8>(bytes)?;
            all.push(Weighted { element, score: 0.0, text });
        }
        for weighted in all.iter_mut().filter(|_| !self.is_alphabetic) {
            let text = weighted.text.replace(weighted.element.clone()).unwrap_or_default();
            // Redis reads a weight as a C string.
            let text = &text[..memchr::memchr(0, &text).unwrap_or(text.len())];
            if !text.is_empty() {
                weighted.score = parse_float(text.trim_ascii_start()).map_err(|_| {
                    Error::fixed("ERR One or more scores can't be converted into double")
                })?;
            }
        }
        all.sort_by(|left, right| {
            let by_score = left.score.partial_cmp(&right.score).unwrap_or(Ordering::Equal);
            let order = by_score.then_with(|| left.text.cmp(&right.text));
            if self.is_descending { order.reverse() } else { order }
        });
        Ok(all.into_iter().map(|weighted| weighted.element).collect())
    }
}

/// The value of a pattern for an element: `#`, `string:*` or `hash:*->field`.
fn look_up(
    pattern: &[u8],
    element: &Bytes,
    budget: &mut Budget,
    load: &mut Load<'_>,
) -> Result<Option<Bytes>, Failure> {
    budget.spend_bytes(size_of::<Weighted>() + pattern.len() + element.len())?;
    let Some(star) = memchr::memchr(b'*', pattern) else {
        return Ok((pattern == b"#").then(|| element.clone()));
    };
    let rest = &pattern[star + 1..];
    let arrow = memchr::memmem::find(rest, b"->").filter(|arrow| arrow + 2 < rest.len());
    let key = [&pattern[..star], element, &rest[..arrow.unwrap_or(rest.len())]].concat();
    let mut value = None;
    load(&key.into(), budget, &mut |slot| {
        match arrow.map(|arrow| &rest[arrow + 2..]) {
            None => value = crate::strings::stored::if_string(slot)?,
            Some(name) if slot.get(Kind::Hash).is_ok() => {
                let hash = Stored::named(slot, Kind::Hash, [name])?;
                slot.budget().spend_bytes(hash.bytes.len())?;
                // A copy, so that the result does not keep every hash in memory.
                value = hash.find(name).map(|field| Bytes::copy_from_slice(field.item.value));
            }
            Some(_) => {}
        }
        Ok(())
    })?;
    Ok(value)
}
