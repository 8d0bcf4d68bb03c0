//! Evaluates a [unit](crate::unit) on the shard thread, and hands its effects to the journal.

use crate::call::{GroupCall, Mode};
use crate::command::Prepared;
use crate::declared_keys;
use crate::services::Leader;
use crate::slow_unit::UnitEnd;
use crate::tier::Tier;
use crate::unit;
use crate::unit::{Evaluated, Scope, Source, Stop};
use bytes::Bytes;
use kvorum_cluster::SAFE_DEFAULTS_PROTOCOL;
use kvorum_journal::{Detail, Guesses, Miss, Page, Range, Row, Transaction};
use kvorum_node::strong::ProcedureInput;
use kvorum_redis::database::Settings;
use kvorum_redis::{Attribute, Budget, Context, Interruption, Notifications};

/// How often a unit may start again because a row was not loaded. After that it has to run on a
/// worker, since the repeated evaluations take quadratic time.
pub(crate) const MAX_MISSES: usize = 16;
/// A unit that reads more pages than this is searching a large value, and has to run on a worker.
/// On the shard thread, it would start again whenever the journal has to load a page.
const MAX_PAGES: usize = 1024;
/// So does a script that uses more keys than this. Its budget counts steps, and would allow tens of
/// thousands of lookups in the storage engine.
const MAX_SCRIPT_ROWS: usize = 1024;
/// This many steps of a unit's work budget count as one byte towards the size of a journal's batch.
pub(crate) const STEPS_PER_BYTE: u64 = 8;
/// A command's memory must hold this many copies of a string, which limits the size of strings.
const STRING_COPIES: usize = 3;

/// The context of a unit: the call that it belongs to, and whether it is the first there.
#[derive(Clone, Copy)]
pub(crate) struct Place<'a> {
    pub(crate) scope: Scope,
    pub(crate) is_first: bool,
    pub(crate) call: &'a GroupCall,
    pub(crate) input: &'a ProcedureInput,
}

pub(crate) fn scope_of(call: &GroupCall, leader: &Leader, input: ProcedureInput) -> Scope {
    let mut context = Context::new(input.unix_ms, leader.services.for_units().random());
    context.max_value_bytes = input.pair_bytes;
    context.max_string_bytes = input.max_value_bytes.min(leader.command_bytes / STRING_COPIES);
    context.default_ttl_ms = input.default_ttl_ms;
    context.indexes_large_fields = input.protocol >= SAFE_DEFAULTS_PROTOCOL;
    let slot = input.placement.token_of(&call.key);
    let mut settings = Settings::new(call.database as u8, context);
    settings.notifications = Notifications::from_bits(input.notifications);
    settings.measures_growth = call.lacks_space;
    settings.is_whole = slot.is_none();
    settings.notes_reads = call.wants_reads;
    settings.is_resumed = call.mode() == Mode::Resumed;
    Scope { settings, slot }
}

/// Evaluates a unit on the shard thread. Returns [`UnitEnd::NoWorker`] if the unit exceeds
/// `budget`, or needs something that only a worker can do, such as a scan.
pub(crate) fn evaluate(
    unit: &[Prepared],
    Place { scope, is_first, call, input }: Place<'_>,
    budget: &mut Budget,
    rows: &mut Transaction<'_>,
    leader: &Leader,
) -> Result<UnitEnd, Miss> {
    let is_use = !call.is_no_use && unit.iter().any(|step| !step.command.has(Attribute::NoUse));
    let has_script = unit.iter().any(|step| step.script.is_some());
    let rows_left = if has_script { MAX_SCRIPT_ROWS } else { usize::MAX };
    // On a full disk, a unit may add as much data as it deletes, so it has to see the sizes.
    if scope.settings.measures_growth {
        rows.keep_values();
    }
    let mut source = Inline {
        rows,
        input,
        is_first,
        is_use,
        found: 0,
        absent: 0,
        rows_left,
        pages: 0,
        miss: None,
        guesses: Guesses::default(),
    };
    let mut tier = Tier::shard();
    tier.budget = *budget;
    let result = unit::evaluate(
        unit,
        &mut source,
        &call.downloaded,
        scope,
        &mut tier,
        leader.services.for_units(),
    );
    *budget = tier.budget;
    // After a guess, the result and any later miss may be wrong.
    if let Some(miss) = source.guesses.into_miss().or(source.miss) {
        return Err(miss);
    }
    if let Ok(Evaluated { writes, .. }) = &result {
        let misses = writes.iter().filter_map(|(key, _)| source.rows.require_writable(key).err());
        misses.reduce(Miss::and).map_or(Ok(()), Err)?;
    }
    if is_use && unit.iter().all(|step| step.command.is_read()) && result.is_ok() {
        source.rows.count_lookups(source.found, source.absent);
    }
    let needs_worker = matches!(
        result,
        Err(Stop::Interrupted(Interruption::Unavailable | Interruption::Exhausted))
    );
    Ok(if tier.is_enough() && !needs_worker { result.into() } else { UnitEnd::NoWorker })
}

pub(crate) fn apply(evaluated: &Evaluated, rows: &mut Transaction<'_>) {
    if let Some(replaced) = &evaluated.replaced {
        rows.set_replaced(replaced);
    }
    for (key, row) in &evaluated.writes {
        match row {
            Some(row) => rows.put(key, Row::clone(row)),
            // The unit may have created the key first, which `WATCH` must notice.
            None => rows.delete_and_log(key),
        }
    }
    for ((id, number), page) in &evaluated.pages {
        rows.put_page(*id, *number, page.clone());
    }
    for message in &evaluated.messages {
        rows.announce(message.clone());
    }
}

/// Tells the journal which keys a unit has used together, so that a split keeps them in one range.
/// The written keys are added because a script may not have declared them all.
pub(crate) fn note_call(unit: &[Prepared], evaluated: &Evaluated, rows: &mut Transaction<'_>) {
    rows.note_call(declared_keys(unit).chain(evaluated.writes.iter().map(|(key, _)| key)));
}

/// The [`Source`] of a unit on the shard thread. It never blocks: a row that is not loaded
/// interrupts the unit, and is recorded in `miss`.
struct Inline<'a, 'b> {
    rows: &'a mut Transaction<'b>,
    input: &'a ProcedureInput,
    is_first: bool,
    /// Whether the unit's reads count as uses of their keys, which delays their eviction.
    is_use: bool,
    /// The numbers of lookups that have found their key, and that have not, for the statistics.
    found: u64,
    absent: u64,
    rows_left: usize,
    pages: usize,
    miss: Option<Miss>,
    guesses: Guesses,
}

impl Inline<'_, '_> {
    fn on_miss(&mut self, miss: Miss) -> Interruption {
        self.miss = Some(miss);
        Interruption::Unavailable
    }
}

impl Source for Inline<'_, '_> {
    fn row(&mut self, key: &Bytes, detail: Detail) -> Result<Option<Row>, Interruption> {
        self.rows_left = self.rows_left.checked_sub(1).ok_or(Interruption::Unavailable)?;
        let row = self.rows.get_or_guess(key, detail, &mut self.guesses);
        let row = row.map_err(|miss| self.on_miss(miss))?;
        if row.is_none() {
            self.absent += 1;
        } else if self.is_use {
            self.found += 1;
            self.rows.touch(key);
        }
        Ok(row)
    }

    fn idle_seconds(&mut self, key: &Bytes) -> u32 {
        let Ok(Some(&Row { version, .. })) = self.rows.get(key) else { return 0 };
        self.input.idle_time(self.rows, key, version).as_secs() as u32
    }

    fn scan(&mut self, _: Range) -> Result<Page, Interruption> {
        Err(Interruption::Unavailable)
    }

    fn page(&mut self, id: u128, number: u32) -> Result<Option<Bytes>, Interruption> {
        self.pages += 1;
        if self.pages > MAX_PAGES {
            return Err(Interruption::Unavailable);
        }
        self.rows.get_page(id, number).map_err(|miss| self.on_miss(miss))
    }

    fn count(&mut self) -> Result<u64, Interruption> {
        // The journal's count does not include the writes of this call's earlier units. So the unit
        // stops here, and is sent again as the first of a new call.
        if !self.is_first {
            return Err(Interruption::Unavailable);
        }
        self.rows.count_keys().map_err(|miss| self.on_miss(miss))
    }
}
