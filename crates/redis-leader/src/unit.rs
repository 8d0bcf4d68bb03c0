//! Evaluates a *unit*, the commands that run atomically: one command or script, or a whole `MULTI`
//! transaction. The evaluation only returns the writes, and the caller applies them.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kvorum_journal::{Detail, Extent, Page, Range, Replaced, Row};
use kvorum_redis::database::{Database, KeyPage, KeyQuery, Rows, Settings};
use kvorum_redis::pipeline::reply_bytes;
use kvorum_redis::{Budget, Entry, Error, Exhausted, Interruption, Kind, Message, Reply};
use kvorum_ring::{Placement, Token};

use crate::call::StandIn;
use crate::command::{Prepared, check_key, keys_and_arguments};
use crate::evaluator::UNKNOWN_TYPE;
use crate::large_effects::LargeEffects;
use crate::services::UnitServices;
use crate::tier::{Tier, within_limits};
use crate::{large_string, messages};

/// Where a unit reads the journal's rows. An error aborts the evaluation, and the unit has to start
/// again from its first command.
pub trait Source {
    fn row(&mut self, key: &Bytes, detail: Detail) -> Result<Option<Row>, Interruption>;
    /// The rows of the page need only their keys and tags.
    fn scan(&mut self, range: Range) -> Result<Page, Interruption>;
    fn count(&mut self) -> Result<u64, Interruption>;
    fn page(&mut self, id: u128, number: u32) -> Result<Option<Bytes>, Interruption>;
    fn idle_seconds(&mut self, _key: &Bytes) -> u32 {
        0
    }
}

/// The [`Source`] of a database that does not exist yet, and so has no keys.
pub struct Empty;

impl Source for Empty {
    fn row(&mut self, _: &Bytes, _: Detail) -> Result<Option<Row>, Interruption> {
        Ok(None)
    }

    fn scan(&mut self, _: Range) -> Result<Page, Interruption> {
        Ok(Page::default())
    }

    fn count(&mut self) -> Result<u64, Interruption> {
        Ok(0)
    }

    fn page(&mut self, _: u128, _: u32) -> Result<Option<Bytes>, Interruption> {
        Ok(None)
    }
}

/// The inputs of a unit besides its rows.
#[derive(Clone, Copy, Debug)]
pub struct Scope {
    pub settings: Settings,
    /// With placement `tag`, the hash slot to which all keys of the unit must belong.
    pub slot: Option<Token>,
}

#[derive(Debug, Default)]
pub struct Evaluated {
    pub replies: Vec<Reply>,
    /// The new row of each written key; `None` is a delete. Rows are boxed, so that a unit with
    /// very many deletes takes little memory.
    pub writes: Vec<(Bytes, Option<Box<Row>>)>,
    pub messages: Vec<Bytes>,
    pub pages: BTreeMap<(u128, u32), Bytes>,
    /// The arguments for later attempts of a blocking command, if they differ from the original
    /// ones.
    pub resolved: Option<Vec<Bytes>>,
    pub adds_data: bool,
    pub reads: BTreeSet<Bytes>,
    /// What the journal must know of the rows that `writes` replace, if a worker has looked them
    /// up. The journal then need not load those rows.
    pub replaced: Option<Replaced>,
    /// Set if a worker has prepared the effects for the journal, because they are many. `writes`,
    /// `messages`, `pages` and `reads` are then empty.
    pub(crate) large: Option<Box<LargeEffects>>,
}

/// Why a unit has no effect.
#[derive(Debug)]
pub enum Stop {
    Interrupted(Interruption),
    Refused(Error),
}

impl From<Interruption> for Stop {
    fn from(interruption: Interruption) -> Self {
        Self::Interrupted(interruption)
    }
}

impl From<Exhausted> for Stop {
    fn from(_: Exhausted) -> Self {
        Self::Interrupted(Interruption::Exhausted)
    }
}

impl From<Error> for Stop {
    fn from(error: Error) -> Self {
        Self::Refused(error)
    }
}

/// The commands see the tokens of the `downloaded` strings in place of their values.
pub fn evaluate(
    steps: &[Prepared],
    source: &mut dyn Source,
    downloaded: &[StandIn],
    scope: Scope,
    tier: &mut Tier,
    services: &dyn UnitServices,
) -> Result<Evaluated, Stop> {
    let mut rows = Group {
        source,
        downloaded,
        hidden: BTreeMap::new(),
        scope,
        services,
        has_unknown_type: false,
        matching: tier.budget,
    };
    let granted = tier.budget.remaining();
    let mut database = Database::new(&mut rows, scope.settings);
    let mut replies = Vec::with_capacity(steps.len());
    for Prepared { command, args, script } in steps {
        let reply = match script {
            None => database.run(command, args, &mut tier.budget)?,
            Some(script) => {
                let (keys, rest) = keys_and_arguments(args)?;
                let mut call = kvorum_script::Call::new(&script.source, keys, rest);
                call.read_only = !command.is_write();
                tier.run_script_in(call, &mut database, services)?
            }
        };
        tier.budget.reserve(reply_bytes(&reply))?;
        replies.push(reply);
    }
    let effects = database.into_effects();
    tier.budget.spend(granted - rows.matching.remaining())?;
    // A row has a type that only a newer version knows. The commands have treated it as a string,
    // and may have overwritten it, so discard their effects.
    if rows.has_unknown_type {
        return Err(Stop::Refused(UNKNOWN_TYPE));
    }
    if effects.writes.is_empty() && effects.messages.is_empty() {
        return Ok(Evaluated {
            replies,
            resolved: effects.resolved,
            reads: effects.reads,
            ..Evaluated::default()
        });
    }
    // If a limit of Kvorum has failed one command, discard the writes of all. Redis would have run
    // that command, so keeping the others could leave a state that the application never sees with
    // Redis.
    within_limits(&replies)?;
    let messages =
        effects.messages.iter().map(|message| messages::encode(scope.settings.number, message));
    let mut writes = Vec::with_capacity(effects.writes.len());
    writes.extend(
        effects
            .writes
            .into_iter()
            .map(|(key, entry)| (key, entry.map(|entry| row_of(rows.without_token(entry))))),
    );
    Ok(Evaluated {
        replies,
        resolved: effects.resolved,
        reads: effects.reads,
        adds_data: effects.adds_data,
        replaced: None,
        large: None,
        pages: effects.pages.into_iter().map(|(id, number, page)| ((id, number), page)).collect(),
        messages: messages.collect::<Result<_, _>>()?,
        writes,
    })
}

fn row_of(entry: Entry) -> Box<Row> {
    let mut row = Box::new(Row::new(entry.bytes));
    row.tag = entry.kind.tag().into();
    row.expires_at_ms = entry.expires_at_ms;
    row.extent = entry.extent.map(|extent| Extent::new(extent.id, extent.count));
    row
}

pub fn entry_of(kind: Kind, row: Row) -> Entry {
    let mut entry = Entry::new(kind, row.value, row.expires_at_ms);
    entry.extent = row.extent.map(|extent| kvorum_redis::Extent::new(extent.id(), extent.count));
    entry
}

pub fn kind_of(row: &Row) -> Option<Kind> {
    Kind::from_tag(row.tag.try_into().ok()?)
}

struct Group<'a> {
    source: &'a mut dyn Source,
    downloaded: &'a [StandIn],
    /// The roots whose place a token has taken, by that token.
    hidden: BTreeMap<Bytes, Entry>,
    scope: Scope,
    services: &'a dyn UnitServices,
    has_unknown_type: bool,
    /// The budget for matching patterns when `PUBLISH` counts its subscribers.
    matching: Budget,
}

impl Group<'_> {
    fn kind(&mut self, row: &Row) -> Kind {
        let kind = kind_of(row);
        self.has_unknown_type |= kind.is_none();
        kind.unwrap_or(Kind::String)
    }

    fn entry(&mut self, key: &Bytes, detail: Detail) -> Result<Option<Entry>, Interruption> {
        // Refuse a key of another hash slot. It may belong to another journal, so a read here could
        // miss its value, and a write here would be invisible to its readers.
        if self.scope.slot.is_some() && Placement::Tag.token_of(key) != self.scope.slot {
            return Err(Interruption::OtherKey(key.clone()));
        }
        let Some(row) = self.source.row(key, detail)? else { return Ok(None) };
        let token = large_string::token_of(self.downloaded, key, &row);
        let entry = entry_of(self.kind(&row), row);
        let Some(token) = token else { return Ok(Some(entry)) };
        let stand_in = Entry::new(Kind::String, token.clone(), entry.expires_at_ms);
        self.hidden.insert(token.clone(), entry);
        Ok(Some(stand_in))
    }

    /// Puts the root back into a written entry that still has its token, as after `GETEX`.
    fn without_token(&self, entry: Entry) -> Entry {
        let Some(mut root) = self.hidden.get(&entry.bytes).cloned() else { return entry };
        root.expires_at_ms = entry.expires_at_ms;
        root
    }
}

impl Rows for Group<'_> {
    fn get(&mut self, key: &Bytes) -> Result<Option<Entry>, Interruption> {
        self.entry(key, Detail::Value)
    }

    fn get_metadata(&mut self, key: &Bytes) -> Result<Option<Entry>, Interruption> {
        self.entry(key, Detail::Metadata)
    }

    fn keys(&mut self, prefix: &Bytes, after: Option<&Bytes>) -> Result<KeyPage, Interruption> {
        let mut query = KeyQuery::default();
        query.prefix = prefix.clone();
        query.after = after.cloned();
        self.query_keys(&query)
    }

    fn query_keys(&mut self, query: &KeyQuery) -> Result<KeyPage, Interruption> {
        let KeyQuery { prefix, after, .. } = query;
        if !prefix.is_empty() && check_key(prefix).is_err() {
            return Ok(KeyPage::default());
        }
        let mut range = Range::of_prefix(prefix.clone());
        range.reverse = query.is_reverse;
        range.limit = query.limit;
        if query.is_reverse {
            range.end = range.end.into_iter().chain(after.clone()).min();
        } else if let Some(after) = after {
            range.start = [after, &[0][..]].concat().into();
        }
        let page = self.source.scan(range)?;
        // Copy each key. It may share a buffer with the values of its page, and would keep them all
        // in memory.
        let keys = page
            .rows
            .iter()
            .map(|found| (Bytes::copy_from_slice(&found.key), self.kind(&found.row)));
        Ok((keys.collect(), page.resume_after))
    }

    fn count(&mut self) -> Result<u64, Interruption> {
        self.source.count()
    }

    fn page(&mut self, id: u128, number: u32) -> Result<Option<Bytes>, Interruption> {
        self.source.page(id, number)
    }

    fn cursor_after(&mut self, key: &Bytes) -> Option<u64> {
        self.services.cursor_after(self.scope.settings.number, key)
    }

    fn key_of_cursor(&mut self, cursor: u64) -> Option<Bytes> {
        self.services.key_of_cursor(self.scope.settings.number, cursor)
    }

    fn is_cursor_after(&self, cursor: u64, key: &[u8]) -> bool {
        self.services.is_cursor_after(self.scope.settings.number, cursor, key)
    }

    fn idle_seconds(&mut self, key: &Bytes) -> u32 {
        self.source.idle_seconds(key)
    }

    fn new_id(&mut self) -> u128 {
        u128::from(self.services.random()) << 64 | u128::from(self.services.random())
    }

    fn subscribers(&mut self, message: &Message) -> usize {
        self.services.subscribers(self.scope.settings.number, message, &mut self.matching)
    }
}
