//! Evaluates a *unit*: one command, or all of a transaction. It stores nothing.

use std::collections::BTreeMap;

use bytes::Bytes;
use kvorum_journal::{Extent, Page, Range, Row};
use kvorum_redis::database::{Database, KeyPage, Rows, Settings};
use kvorum_redis::pipeline::reply_bytes;
use kvorum_redis::{Budget, Entry, Error, Interruption, Kind, Message, Reply};
use kvorum_ring::{Placement, Token};

use super::{Runtime, Step};
use crate::frontend::redis::channels;
use crate::frontend::redis::store::db::check_key;
use crate::frontend::redis::store::evaluator::{Tier, UNKNOWN_TYPE, within_limits};
use crate::frontend::redis::store::{random, scripts};

/// The rows of a journal. `None` means that the unit has to start again.
pub(super) trait Source {
    fn row(&mut self, key: &Bytes) -> Option<Option<Row>>;
    fn scan(&mut self, range: Range) -> Option<Page>;
    fn count(&mut self) -> Option<u64>;
    fn page(&mut self, id: u128, number: u32) -> Option<Option<Bytes>>;
}

/// A database that does not exist.
pub(super) struct Empty;

impl Source for Empty {
    fn row(&mut self, _: &Bytes) -> Option<Option<Row>> {
        Some(None)
    }

    fn scan(&mut self, _: Range) -> Option<Page> {
        Some(Page::default())
    }

    fn count(&mut self) -> Option<u64> {
        Some(0)
    }

    fn page(&mut self, _: u128, _: u32) -> Option<Option<Bytes>> {
        Some(None)
    }
}

/// The inputs of a unit besides its rows.
#[derive(Clone, Copy, Debug)]
pub(super) struct Scope {
    pub(super) settings: Settings,
    /// With placement `tag`, that of its keys.
    pub(super) slot: Option<Token>,
}

#[derive(Debug, Default)]
pub(super) struct Evaluated {
    pub(super) replies: Vec<Reply>,
    pub(super) writes: Vec<(Bytes, Option<Row>)>,
    pub(super) messages: Vec<Bytes>,
    pub(super) pages: BTreeMap<(u128, u32), Bytes>,
    /// The arguments for the later attempts of a blocking command.
    pub(super) resolved: Option<Vec<Bytes>>,
}

/// Why a unit has no effect.
#[derive(Debug)]
pub(super) enum Stop {
    Interrupted(Interruption),
    Refused(Error),
}

pub(super) fn evaluate(
    steps: &[Step],
    source: &mut dyn Source,
    scope: Scope,
    tier: &mut Tier,
    runtime: &Runtime,
) -> Result<Evaluated, Stop> {
    let mut rows = Group { source, scope, runtime, has_unknown_type: false, matching: tier.budget };
    let granted = tier.budget.remaining();
    let mut database = Database::new(&mut rows, scope.settings);
    let run = |Step { command, args, script }: &Step| {
        let reply = match script {
            None => database.run(command, args, &mut tier.budget).map_err(Stop::Interrupted)?,
            Some(script) => {
                let (keys, rest) = scripts::keys_and_arguments(args).map_err(Stop::Refused)?;
                let mut call = kvorum_script::Call::new(&script.source, keys, rest);
                call.read_only = !command.is_write();
                tier.run_script_in(call, &mut database)
                    .map_err(Stop::Interrupted)?
                    .map_err(Stop::Refused)?
            }
        };
        tier.budget
            .reserve(reply_bytes(&reply))
            .map_err(|_| Stop::Interrupted(Interruption::Exhausted))?;
        Ok(reply)
    };
    let replies = steps.iter().map(run).collect::<Result<Vec<_>, _>>()?;
    let effects = database.into_effects();
    tier.budget
        .spend(granted - rows.matching.remaining())
        .map_err(|_| Stop::Interrupted(Interruption::Exhausted))?;
    if rows.has_unknown_type {
        return Err(Stop::Refused(UNKNOWN_TYPE));
    }
    if !effects.writes.is_empty() || !effects.messages.is_empty() {
        within_limits(&replies).map_err(Stop::Refused)?;
    }
    let messages =
        effects.messages.iter().map(|message| channels::encode(scope.settings.number, message));
    Ok(Evaluated {
        replies,
        resolved: effects.resolved,
        pages: effects.pages.into_iter().map(|(id, number, page)| ((id, number), page)).collect(),
        messages: messages.collect::<Result<_, _>>().map_err(Stop::Refused)?,
        writes: effects.writes.into_iter().map(|(key, entry)| (key, entry.map(row_of))).collect(),
    })
}

fn row_of(entry: Entry) -> Row {
    let mut row = Row::new(entry.bytes);
    row.tag = entry.kind.tag().into();
    row.expires_at_ms = entry.expires_at_ms;
    row.extent = entry.extent.map(|extent| Extent::new(extent.id, extent.count));
    row
}

pub(super) fn entry_of(kind: Kind, row: Row) -> Entry {
    let mut entry = Entry::new(kind, row.value, row.expires_at_ms);
    entry.extent = row.extent.map(|extent| kvorum_redis::Extent::new(extent.id(), extent.count));
    entry
}

pub(super) fn kind_of(row: &Row) -> Option<Kind> {
    Kind::from_tag(row.tag.try_into().ok()?)
}

struct Group<'a> {
    source: &'a mut dyn Source,
    scope: Scope,
    runtime: &'a Runtime,
    has_unknown_type: bool,
    /// For counting subscribers.
    matching: Budget,
}

impl Group<'_> {
    fn kind(&mut self, row: &Row) -> Kind {
        let kind = kind_of(row);
        self.has_unknown_type |= kind.is_none();
        kind.unwrap_or(Kind::String)
    }
}

impl Rows for Group<'_> {
    fn get(&mut self, key: &Bytes) -> Result<Option<Entry>, Interruption> {
        if self.scope.slot.is_some() && Placement::Tag.token_of(key) != self.scope.slot {
            return Err(Interruption::OtherKey(key.clone()));
        }
        let row = self.source.row(key).ok_or(Interruption::Unavailable)?;
        Ok(row.map(|row| entry_of(self.kind(&row), row)))
    }

    fn keys(&mut self, prefix: &Bytes, after: Option<&Bytes>) -> Result<KeyPage, Interruption> {
        if !prefix.is_empty() && check_key(prefix).is_err() {
            return Ok(KeyPage::default());
        }
        let mut range = Range::of_prefix(prefix.clone());
        if let Some(after) = after {
            range.start = [after, &[0][..]].concat().into();
        }
        let page = self.source.scan(range).ok_or(Interruption::Unavailable)?;
        // A key may share its buffer with the values of its page.
        let keys = page
            .rows
            .iter()
            .map(|found| (Bytes::copy_from_slice(&found.key), self.kind(&found.row)));
        Ok((keys.collect(), page.resume_after))
    }

    fn count(&mut self) -> Result<u64, Interruption> {
        self.source.count().ok_or(Interruption::Unavailable)
    }

    fn page(&mut self, id: u128, number: u32) -> Result<Option<Bytes>, Interruption> {
        self.source.page(id, number).ok_or(Interruption::Unavailable)
    }

    fn new_id(&mut self) -> u128 {
        u128::from(random()) << 64 | u128::from(random())
    }

    fn subscribers(&mut self, message: &Message) -> usize {
        self.runtime.channels.subscribers(self.scope.settings.number, message, &mut self.matching)
    }
}
