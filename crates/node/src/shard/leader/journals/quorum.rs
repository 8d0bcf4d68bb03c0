//! Carries out one I/O of a journal at a quorum: a read, a write, or a confirmation that the term
//! is still current. Unanswered requests are repeated until the term ends.

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::Arc;

use kvorum_cluster::StoreError;
use kvorum_journal::history::Stamp;
use kvorum_journal::{Found, Io, Mutant, Ticket};
use kvorum_record::{Entry, History, NodeId, PLAIN, Record, StoredKey};
use kvorum_register::{Place, Places};
use kvorum_vclock::Timestamp;

use super::{Handle, close, complete, fail, has_space, link, omits};
use crate::message::history::{ShortStamp, WriteStamp};
use crate::message::strong::{Access, JournalRequest, KeyRequest, Reply};
use crate::shard::context::NoResponse;
use crate::shard::leader::conditions::allowance;
use crate::shard::leader::partitions::call_register;
use crate::shard::leader::probe::{PROBE_AFTER, probe};
use crate::shard::leader::read::counted;
use crate::shard::leader::{Env, Leader, relay};
use crate::shard::operation::InFlight;
use crate::shard::store::histories::stamps::{self, Takes};
use crate::shard::store::log::AfterDurable;
use crate::shard::store::overlay::Waiter;
use crate::strong::history::stamp_ballot;
use crate::{Body, Op, Rows};

/// The interval between repeats of an unanswered request doubles within these bounds.
const MIN_RESEND: Duration = Duration::from_millis(200);
const MAX_RESEND: Duration = Duration::from_secs(2);
/// Added for each byte of a write to the wait before it is repeated: the transfer time at 8 Mbit/s.
/// An earlier repeat would only congest the network.
const TIME_PER_BYTE: Duration = Duration::from_micros(1);

/// A confirmation first asks only the [`Fastest`] quorum. It asks all other replicas after twice
/// that quorum's round trip plus this margin.
const HEDGE_SLACK: Duration = Duration::from_millis(5);

/// The quorum that responded first when a confirmation last asked all replicas.
#[derive(Clone, Copy, Debug)]
pub(super) struct Fastest {
    places: Places,
    round_trip: Duration,
}

#[derive(Debug)]
pub(super) struct Quorum {
    op: Op,
    handle: Handle,
    ticket: Ticket,
    io: Io,
    /// Whether the operation must wait, before it starts, until this replica's earlier writes are
    /// durable and so visible to reads.
    awaits_log: bool,
    /// Whether this is a read that asks only this replica, because the leader has caught up.
    is_local: bool,
    /// The records of a write that have got their ballots, and are appended to this replica's log.
    proposed: Rows,
    short_stamp: Option<ShortStamp>,
    /// For a read: the record with the highest ballot for each key, among the responses so far.
    newest: BTreeMap<StoredKey, Record>,
    /// For a read with a truncated response: the last key that all responses cover.
    reach: Option<StoredKey>,
    agreed: Places,
    started_at: Duration,
    /// Set while a confirmation asks only the fastest quorum, and not all replicas.
    fastest: Option<Fastest>,
    resend_at: Duration,
    resend_after: Duration,
}

impl Quorum {
    pub(super) fn new(handle: Handle, ticket: Ticket, io: Io, awaits_log: bool) -> Self {
        Self {
            op: Op::UNNAMED,
            handle,
            ticket,
            io,
            awaits_log,
            is_local: false,
            proposed: Rows::new(),
            short_stamp: None,
            newest: BTreeMap::new(),
            reach: None,
            agreed: Places::EMPTY,
            started_at: Duration::ZERO,
            fastest: None,
            resend_at: Duration::MAX,
            resend_after: MIN_RESEND,
        }
    }

    fn key(&self, register: &[u8]) -> StoredKey {
        StoredKey::new(self.handle.name.1, self.handle.name.0, register)
    }

    fn is_read(&self) -> bool {
        matches!(self.io, Io::Get(_) | Io::Scan(_))
    }

    fn is_reverse(&self) -> bool {
        matches!(&self.io, Io::Scan(range) if range.reverse)
    }

    fn can_read_locally(&self, env: &Env<'_>) -> bool {
        let register = env.store.register(self.handle.name.0);
        // A leader that has pulled from a quorum has every committed register. Until then, it reads
        // each one from a quorum.
        self.is_read() && register.is_some_and(|register| register.is_up_to_date(None))
    }

    /// Returns whether the operation may continue. If not, it has been ended because its journal is
    /// closed, or restarted as a local read.
    fn goes_on(&mut self, env: &mut Env<'_>) -> bool {
        if self.handle.is_current(env) {
            // The leader has caught up during this quorum read, so a checkpoint may now raise the
            // floor. `merge` would then ignore a newer record from another replica as settled, and
            // keep the older one that this replica returned before it caught up. Read again,
            // locally.
            let starts_again = !self.is_local && self.can_read_locally(env);
            if starts_again {
                env.cx.restart();
            }
            return !starts_again;
        }
        match env.state.journals.open.get(&self.handle.name) {
            _ if !omits(env.cx, Mutant::ForwardWrite) || self.proposed.is_empty() => env.cx.end(),
            Some(opened) if opened.handle.is_current(env) => {
                self.handle = opened.handle;
                self.ticket = Ticket::default();
                env.cx.restart();
            }
            _ => env.cx.wake_at(env.cx.now().elapsed + MAX_RESEND, self.op),
        }
        false
    }

    fn fail(&self, env: &mut Env<'_>, error: &StoreError) {
        if self.handle.is_current(env) {
            fail(env, self.handle.name, error);
        }
        env.cx.end();
    }

    /// Chooses the stamp to send with a write. Most writes carry a short one, which names the
    /// leader's link only by id, and which a replica that has missed the link rejects. So a
    /// repeated write carries the whole chain, as does the write of each flush's head.
    fn stamp(&self, env: &mut Env<'_>) -> Option<WriteStamp> {
        let is_first = self.resend_at == Duration::MAX;
        if let Io::Write { must_be_readable, .. } = self.io
            && (is_first && !must_be_readable || self.short_stamp.is_none())
        {
            return self.short_stamp.map(WriteStamp::Short);
        }
        let own = stamps::own(env.cx, env.store, self.handle.name);
        Some(WriteStamp::Whole(Box::new(own.expect("an open journal is not foreign").clone())))
    }

    fn request(&self, env: &mut Env<'_>) -> Body {
        let Handle { name: (partition, _), term, .. } = self.handle;
        let of_journal = |access| KeyRequest::Journal(Box::new(JournalRequest { term, access }));
        let request = match &self.io {
            Io::Get(keys) => of_journal(Access::Get(keys.clone())),
            Io::Scan(range) => {
                // Summaries stay on their node, so peers need not know them.
                let mut range = range.clone();
                range.omits_values &= self.is_local;
                of_journal(Access::Scan(range))
            }
            Io::Write { .. } | Io::Link { .. } => of_journal(Access::Accept {
                rows: self.proposed.clone(),
                stamp: self.stamp(env),
                uses_reserve: !has_space(env.cx, env.store, partition)
                    && !omits(env.cx, Mutant::NoReserve),
            }),
            Io::Confirm => KeyRequest::Confirm(term),
            other => unreachable!("unknown journal I/O {other:?}"),
        };
        Body::StrongKey { op: self.op, key: self.key(&[0]), request }
    }

    fn send(&mut self, env: &mut Env<'_>, to_self: bool) {
        let Handle { name: (partition, _), term, .. } = self.handle;
        let view = Arc::clone(env.cx.view());
        let mut skipped = self.agreed;
        if self.resend_at == Duration::MAX
            && !self.proposed.is_empty()
            && view.replicas(partition).any(|replica| replica.centre != view.local_centre())
        {
            let proposal = self.request(env);
            skipped = skipped | relay::send(env, partition, &proposal);
        }
        for (place, replica) in (0..).zip(view.replicas(partition)) {
            let is_asked = if place == term.place { to_self } else { replica.up && !self.is_local };
            let is_spared = self.fastest.is_some_and(|fastest| !fastest.places.contains(place));
            if is_asked && !is_spared && !skipped.contains(place) {
                let to = (replica.id, view.row_version(partition));
                let message = self.request(env);
                env.cx.ask_batched(to, partition, Duration::MAX, message);
            }
        }
        let now = env.cx.now().elapsed;
        let bytes: usize = self.proposed.iter().map(|(_, record)| record.as_bytes().len()).sum();
        let transfer = TIME_PER_BYTE * bytes as u32;
        self.resend_at = now + self.resend_after + transfer + allowance(env.cx, partition);
        let wait = self.fastest.map_or(PROBE_AFTER, |fastest| 2 * fastest.round_trip + HEDGE_SLACK);
        env.cx.wake_at(now + wait.min(PROBE_AFTER), self.op);
    }

    /// Gives one record of a write its ballot, and appends it to this replica's log. Returns false
    /// if the term has ended.
    ///
    /// The ballot is issued only now, after the stored record is loaded. If it were issued before,
    /// a checkpoint could meanwhile raise the floor above it, and replicas would ignore the record.
    fn propose(&mut self, env: &mut Env<'_>, index: usize, stored: Option<&Record>) -> bool {
        let Io::Write { records, version, .. } = &self.io else { return false };
        let Handle { name: (partition, _), term, .. } = self.handle;
        assert!(self.proposed.len() < records.len(), "each record of a write is proposed once");
        // A record gets a ballot only in the term of its journal. With a ballot of a later term, an
        // old row would win against the rows that another leader has committed in between.
        let ballot = call_register(env, partition, |register, out| {
            register.promise(stored.and_then(Record::ballot).unwrap_or_default().term, out);
            register.propose().filter(|ballot| ballot.term == term)
        });
        let Some(ballot) = ballot.flatten() else {
            env.cx.end();
            return false;
        };
        let (register, value) = &records[index];
        let entry = value.clone().map(|value| Entry::new(value, PLAIN, None));
        let record = Record::strong(
            ballot,
            &History::default(),
            Timestamp::from_bits(*version),
            entry.as_ref(),
        );
        let key = self.key(register);
        let is_last = self.proposed.len() + 1 == records.len();
        let then = if is_last { AfterDurable::Stored(self.op) } else { AfterDurable::Nothing };
        env.store.append(env.cx, &key, env.store.before(env.cx, &key, stored), &record, then);
        self.proposed.push((key, record));
        if is_last {
            self.send(env, false);
        }
        true
    }

    fn merge(&mut self, env: &Env<'_>, place: Place, rows: Rows, more: bool) {
        let partition = self.handle.name.0;
        // Ignore the records of a replica that is still joining. They may be left over from an
        // earlier time in the replica set, and include values whose tombstones are purged.
        if env.cx.node_at(partition, place).is_none_or(|replica| replica.joins) {
            return;
        }
        let ends = self
            .reach
            .take()
            .into_iter()
            .chain(rows.last().filter(|_| more).map(|(key, _)| key.clone()));
        self.reach = if self.is_reverse() { ends.max() } else { ends.min() };
        let rules = env.store.rules(env.cx, partition);
        for (key, record) in rows {
            // Ignore another replica's record at or below the floor. This replica has it too,
            // unless the key was deleted and its tombstone purged while the response was delayed.
            let counts = place == self.handle.term.place || !rules.is_settled_record(&record);
            if counts && self.newest.get(&key).and_then(Record::ballot) < record.ballot() {
                self.newest.insert(key, record);
            }
        }
    }

    fn count(&mut self, env: &mut Env<'_>, place: Place) {
        assert!(!self.is_local || self.is_read(), "writes and confirmations need a quorum");
        self.agreed = self.agreed.with(place);
        let Some(register) = env.store.register(self.handle.name.0) else { return };
        let has_own = self.agreed.contains(self.handle.term.place)
            || matches!(self.io, Io::Write { must_be_readable: false, .. });
        if has_own && (self.is_local || register.group().is_quorum(self.agreed)) {
            let replicas = (!self.is_read()).then(|| counted(register.group(), self.agreed));
            let mut found = Found::default();
            if self.is_read() {
                found = self.found(link::stamp_for_replay(env, self.handle.name));
            }
            if matches!(self.io, Io::Confirm)
                && self.fastest.is_none()
                && let Some(opened) = env.state.journals.open.get_mut(&self.handle.name)
            {
                let round_trip = env.cx.now().elapsed - self.started_at;
                opened.fastest = Some(Fastest { places: self.agreed, round_trip });
            }
            complete(env, self.handle, self.ticket, found, replicas);
            env.cx.end();
        }
    }

    fn found(&self, stamp: Option<&Stamp>) -> Found {
        let is_reached = |key| {
            self.reach
                .as_ref()
                .is_none_or(|reach| if self.is_reverse() { key >= reach } else { key <= reach })
        };
        let reached = self.newest.iter().filter(|(key, _)| is_reached(*key));
        let mut found = Found::default();
        for (key, record) in reached {
            let register = key.key();
            let Some(Entry { value, .. }) = record.entry() else {
                found.tombstones.push(register);
                continue;
            };
            let ballot = || stamp_ballot(record.ballot().unwrap_or_default());
            if !stamp.is_some_and(|stamp| stamp.supersedes(&register, &value, ballot())) {
                found.records.push((register, value));
            }
        }
        found.resume_after = self.reach.as_ref().map(StoredKey::key);
        if self.is_reverse() {
            found.records.reverse();
            found.tombstones.reverse();
        }
        found
    }
}

impl InFlight<Leader> for Quorum {
    /// Exempt from the limit on operations: the commands that wait for this I/O are counted.
    fn is_background(&self) -> bool {
        true
    }

    fn on_start(&mut self, env: &mut Env<'_>, op: Op) {
        let io = core::mem::replace(&mut self.io, Io::Confirm);
        *self = Self { op, ..Self::new(self.handle, self.ticket, io, self.awaits_log) };
        self.is_local = self.can_read_locally(env);
        if !self.goes_on(env) || self.awaits_log && !env.store.all_is_durable(op) {
            return;
        }
        self.awaits_log = false;
        match &self.io {
            Io::Link { start, .. } => {
                if !link::add(env, self.handle, *start) {
                    return env.cx.end();
                }
                self.send(env, false);
                env.store.when_all_is_durable(env.cx, AfterDurable::Stored(op));
            }
            Io::Write { records, progress, .. } => {
                let name = self.handle.name;
                self.short_stamp = link::short_stamp(env, name, *progress);
                if let Some(short) = self.short_stamp
                    && !stamps::admit_short(env.cx, env.store, name, short)
                {
                    // This replica's chain no longer ends with this leader's link: a later leader
                    // has added its own, so this one is deposed.
                    close(env, name, None);
                    return env.cx.end();
                }
                let keys: Vec<_> = records.iter().map(|(register, _)| self.key(register)).collect();
                for (index, key) in keys.iter().enumerate() {
                    if let Some((stored, _)) =
                        env.store.newest_or_wait(env.cx, key, || Waiter::Nth(op, index), true)
                        && !self.propose(env, index, stored.as_ref())
                    {
                        return;
                    }
                }
            }
            Io::Confirm => {
                self.started_at = env.cx.now().elapsed;
                self.fastest = env
                    .state
                    .journals
                    .open
                    .get(&self.handle.name)
                    .and_then(|opened| opened.fastest);
                self.send(env, false);
                self.count(env, self.handle.term.place);
            }
            _ => self.send(env, true),
        }
    }

    fn on_nth_base(
        &mut self,
        env: &mut Env<'_>,
        index: usize,
        stored: Result<Option<Record>, StoreError>,
    ) {
        match stored {
            Ok(stored) if self.goes_on(env) => drop(self.propose(env, index, stored.as_ref())),
            Ok(_) => {}
            Err(error) => self.fail(env, &error),
        }
    }

    fn on_stored(&mut self, env: &mut Env<'_>, result: Result<(), StoreError>) {
        if let Err(error) = result {
            self.fail(env, &error);
        } else if core::mem::take(&mut self.awaits_log) {
            env.cx.restart();
        } else if self.goes_on(env) {
            self.count(env, self.handle.term.place);
        }
    }

    fn on_response(&mut self, env: &mut Env<'_>, from: NodeId, response: Body) {
        let partition = self.handle.name.0;
        let Some(place) = env.cx.place_of(partition, from).filter(|_| self.goes_on(env)) else {
            return;
        };
        match response {
            Body::Stamped { standing, page, .. } => {
                let is_complete = env.cx.is_complete(partition, from);
                let takes = if is_complete { Takes::Registers } else { Takes::Nothing };
                let theirs = standing.stamp.as_ref();
                // Count the response only if the sender's stamp agrees with this replica's. A copy
                // from the other side of a rollback must be in no quorum with this one.
                if stamps::admit(env.cx, env.store, self.handle.name, theirs, takes) {
                    self.on_response(env, from, *page);
                }
            }
            Body::ScanReply { rows, more, .. } => {
                self.merge(env, place, rows, more);
                self.count(env, place);
            }
            Body::WriteReply { .. } | Body::ReadSame { .. } => self.count(env, place),
            Body::StrongReply { reply: Reply::Refused(term), .. } => {
                call_register(env, partition, |register, out| register.promise(term, out));
            }
            _ => {}
        }
    }

    fn on_no_response(&mut self, env: &mut Env<'_>, from: NodeId, why: NoResponse) {
        if let NoResponse::Rejected(failure) = why
            && from == env.cx.me().node
            && self.goes_on(env)
        {
            close(env, self.handle.name, Some(&failure));
            env.cx.end();
        }
    }

    fn on_timeout(&mut self, env: &mut Env<'_>) {
        if !self.goes_on(env) {
            return;
        }
        if self.fastest.take().is_some() {
            return self.send(env, false);
        }
        let now = env.cx.now().elapsed;
        let partition = self.handle.name.0;
        let view = Arc::clone(env.cx.view());
        for (place, replica) in (0..).zip(view.replicas(partition)) {
            if replica.up && !self.is_local && !self.agreed.contains(place) {
                probe(env, replica.id, partition);
            }
        }
        if now < self.resend_at {
            return env.cx.wake_at(now + PROBE_AFTER, self.op);
        }
        // A write is never given up within its term. It may be on some replicas already, so the
        // journal can neither skip its position nor use it for another entry.
        self.resend_after = MAX_RESEND.min(2 * self.resend_after);
        self.send(env, false);
    }
}
