//! Clients that transact and retry, follow the feed, or take backups.

use bytes::Bytes;
use kvorum_journal::{
    Attempt, Cursor, Extent, Journal, Miss, Page, Range, Reply, Request, Row, Transaction, Watch,
};

use super::backup::Backup;
use super::oracle::{Op, Oracle, REFUSED, Value, value_of};
use super::pages;
use super::{Bug, Random, Verdict};

#[derive(Clone, Debug)]
pub(super) struct Call {
    pub(super) client: usize,
    /// Tells a client's attempts apart.
    pub(super) serial: u64,
    op: Op,
    attempt: Attempt,
    output: Bytes,
    page: Page,
    sent_ms: u64,
    /// The versions of the deletes that its last evaluation knew of.
    deletions: Vec<u64>,
    /// What a worker has read, and in which turn.
    remembered: Option<(u64, Option<Value>)>,
}

impl Call {
    /// Whether it declares no range, and is busy between its read and its writes.
    fn has_worker(&self) -> bool {
        self.attempt.id.is_multiple_of(3)
    }

    pub(super) fn submit(self, journal: &mut Journal<Self>) {
        let mut request = Request::new(self.clone());
        match self.op {
            Op::Watch(watch) => return journal.watch(request.call, watch),
            Op::Page(_) if self.has_worker() => {}
            Op::Page(range) => request.range = Some(range),
            Op::Get(key) => request.keys.push(key),
            _ => request.attempt = Some(self.attempt),
        }
        journal.submit(request);
    }

    pub(super) fn evaluate(
        &mut self,
        rows: &mut Transaction<'_>,
        expired_ms: Option<u64>,
    ) -> Result<(), Miss> {
        self.page = match &self.op {
            Op::Page(range) if self.has_worker() => rows.scan(range)?.clone(),
            _ => rows.page().clone(),
        };
        self.deletions = rows.deleted_since(0).map(|(_, version)| version).collect();
        let expired_ms = expired_ms.and(Some(self.sent_ms));
        let is_live = |row: &Row| row.expires_at_ms.is_none() || row.expires_at_ms > expired_ms;
        assert!(self.page.rows.iter().all(|found| is_live(&found.row)));
        if let Op::Stage(staged, page) = &self.op {
            rows.stage(*staged, core::slice::from_ref(page), self.sent_ms + 300)?;
        }
        let Some(key) = self.op.key() else { return Ok(()) };
        let mut old = rows.get(key)?.inspect(|row| assert!(is_live(row))).map(value_of);
        match &self.remembered {
            Some((turn, read)) if *turn == rows.turn() => old.clone_from(read),
            _ if self.has_worker() => {
                self.remembered = Some((rows.turn(), old));
                return Err(Miss::BUSY);
            }
            _ => {}
        }
        self.output = old.clone().unwrap_or_default().bytes;
        match (&self.op, &old) {
            (Op::Get(_), Some(old)) if !pages::has_last_page(rows, old)? => self.output.clear(),
            (Op::Put(_, Some(new)), _) => put(rows, key, new),
            (Op::Put(_, None), _) => {
                // No row comes to own these pages.
                old.iter().for_each(|old| put(rows, key, &old.grown(key)));
                rows.delete(key);
            }
            (Op::Grow(_, bytes), Some(old)) => put(rows, key, &old.grown(bytes)),
            (Op::Adopt(_, new), _) if !rows.adopt(key, row_of(new))? => {
                self.output = REFUSED.into();
            }
            (Op::Move(_, to), Some(old)) => {
                rows.delete(key);
                rows.announce(to.clone());
                rows.get(to)?; // A miss after a write.
                rows.put(to, row_of(old));
            }
            _ => {}
        }
        rows.set_output(self.output.clone());
        Ok(())
    }
}

fn put(rows: &mut Transaction<'_>, key: &[u8], value: &Value) {
    pages::write(rows, value);
    rows.put(key, row_of(value));
}

fn row_of(value: &Value) -> Row {
    let mut row = Row::new(value.bytes.clone());
    row.expires_at_ms = value.expires_at_ms;
    row.extent = value.extent;
    row
}

pub(super) enum Role {
    Worker,
    /// Rewrites the pages of one value.
    Editor,
    Watcher(Option<Cursor>),
    Backup(Backup),
}

pub(super) struct Client {
    role: Role,
    anchor: u64,
    /// The rest of an upload, in reverse order.
    planned: Vec<Op>,
    pub(super) serial: u64,
    pub(super) call: Option<Call>,
}

impl Client {
    pub(super) fn new(role: Role) -> Self {
        Self { role, anchor: 0, planned: Vec::new(), serial: 0, call: None }
    }

    fn choose(&mut self, random: &mut Random, now: u64) -> Op {
        let mut key = || Bytes::from(random.pick(&["a", "b", "c", "d", "e"]));
        let first = key();
        let second = key();
        let mut range = Range::default();
        range.start = first.clone();
        range.reverse = random.percent(50);
        range.limit = random.pick(&[None, Some(1), Some(2)]);
        let mut watch = Watch::default();
        watch.wait_ms = 20;
        match &self.role {
            Role::Worker => {
                let id = random.below(u64::MAX).into();
                let mut value = Value {
                    bytes: now.to_string().repeat(random.pick(&[1, 1, 40])).into(),
                    expires_at_ms: random.percent(30).then(|| now + random.below(300)),
                    extent: random.percent(25).then(|| Extent::new(id, random.pick(&[0, 1, 3]))),
                };
                return match random.below(12) {
                    0 => Op::Page(range),
                    1 => Op::Put(first, None),
                    2..5 => Op::Put(first, Some(value)),
                    5..9 if first != second => Op::Move(first, second),
                    9 => Op::Grow(first, value.bytes),
                    10 if random.percent(50) => {
                        value.extent = Some(Extent::new(id, 2));
                        let stage = |number| {
                            Op::Stage(Extent::new(id, number), pages::page_of(&value, number))
                        };
                        self.planned
                            .extend(random.percent(70).then(|| Op::Adopt(first, value.clone())));
                        self.planned.push(stage(1));
                        stage(0)
                    }
                    _ => Op::Get(first),
                };
            }
            Role::Editor if random.percent(80) => {
                return Op::Grow("a".into(), random.below(1000).to_string().into());
            }
            Role::Editor => {
                let extent = Some(Extent::new(random.below(u64::MAX).into(), 1));
                return Op::Put(
                    "a".into(),
                    Some(Value { bytes: "new".into(), expires_at_ms: None, extent }),
                );
            }
            Role::Backup(backup) => return backup.next(watch),
            Role::Watcher(from) => {
                watch.from = *from;
                watch.keys = range;
            }
        }
        Op::Watch(watch)
    }

    /// The next attempt of its call, or a new call.
    pub(super) fn attempt(
        &mut self,
        client: usize,
        random: &mut Random,
        oracle: &mut Oracle,
        now: u64,
    ) -> Call {
        let mut call = self.call.take().unwrap_or_else(|| {
            let op = self.planned.pop().unwrap_or_else(|| self.choose(random, now));
            let anchor = random.percent(90).then_some(self.anchor);
            let attempt = Attempt::new(oracle.begin(op.clone()) as u128, anchor);
            Call {
                client,
                serial: 0,
                op,
                attempt,
                output: Bytes::new(),
                page: Page::default(),
                sent_ms: now,
                deletions: Vec::new(),
                remembered: None,
            }
        });
        self.serial += 1;
        call.serial = self.serial;
        call.remembered = None;
        self.call.insert(call.clone()).attempt.is_retry = true;
        call
    }

    pub(super) fn awaits(&self, call: &Call, reply: &Reply, bug: Option<Bug>) -> bool {
        let takes_any = bug == Some(Bug::AcceptOldReply) && *reply == Reply::Done;
        self.call.as_ref().is_some_and(|own| own.attempt.id == call.attempt.id)
            && (call.serial == self.serial || takes_any)
    }

    pub(super) fn on_reply(
        &mut self,
        mut call: Call,
        reply: Reply,
        oracle: &mut Oracle,
        bug: Option<Bug>,
    ) -> Verdict {
        let id = call.attempt.id as usize;
        self.serial += 1;
        match (&reply, &call.op) {
            (Reply::Done, _) => {
                oracle.done(id, &call.output, &call.page)?;
                oracle.check_deletions(call.page.cursor, &call.deletions)?;
            }
            (Reply::Repeated { output, .. }, _) => oracle.repeated(id, output)?,
            (Reply::Changes(changes), Op::Watch(watch)) => oracle.watched(id, watch, changes)?,
            (Reply::InDoubt, _) => return Ok(()),
            (Reply::Unknown, _) if bug != Some(Bug::RenewAnchor) => {}
            (Reply::CursorExpired, Op::Watch(watch)) => oracle.expired(watch)?,
            (Reply::StaleAnchor(_) | Reply::NotRun | Reply::Unknown, _) => {
                if let Reply::StaleAnchor(anchor) = reply {
                    self.anchor = anchor;
                    call.attempt.anchor = Some(anchor);
                }
                call.attempt.is_retry &= reply != Reply::Unknown;
                self.call = Some(call);
                return Ok(());
            }
            _ => return Err("an unexpected reply"),
        }
        self.call = None;
        match (&mut self.role, reply) {
            (Role::Backup(backup), reply) => backup.on_reply(call.page, reply, oracle, bug)?,
            (Role::Watcher(from), Reply::Changes(changes)) => *from = Some(changes.next),
            (Role::Watcher(from), _) => *from = None,
            (Role::Worker | Role::Editor, _) => {}
        }
        Ok(())
    }
}
