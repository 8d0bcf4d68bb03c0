//! A journal on a single set of registers, whose I/O the tests count or hold back.

mod ages;
mod background;
mod eviction;
mod gaps;
mod moves;
mod salvage;
mod shortcuts;
mod slices;
mod summaries;
mod uses;

use core::time::Duration;
use std::collections::BTreeMap;

use bytes::Bytes;
use kvorum_journal::{
    Conditions, Config, Detail, Effect, Extent, Found, Guesses, Io, Journal, Miss, Range, Reply,
    Request, Row, Ticket, Transaction,
};

const PAGES: u32 = 2000;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Call {
    Nothing,
    Get(u32),
    /// Reads a key's metadata, and then checks that its value has this size, if one is given.
    Describe(u32, Option<usize>),
    Delete(u32),
    /// Writes this many keys from 0 on, with values of this size.
    Put(u32, usize),
    /// Does the same with writes that a snapshot has prepared.
    PutPrepared(u32, usize),
    /// Announces this many numbers from 0 on.
    Announce(u32),
    /// Writes this many keys from 0 on, which expire at this time.
    PutExpiring(u32, u64),
    /// Writes the key `paged`, with [`PAGES`] pages.
    PutPages,
    /// Reads those one by one.
    GetPages,
    /// Writes a page of 2,000 bytes, with this one in the middle.
    EditPage(u8),
    /// Writes two values to the key 0 and deletes it, in three steps.
    Steps,
    /// Creates a value with a page, and deletes it in a second step.
    PagedSteps,
    /// Writes one key.
    Set {
        key: u32,
        bytes: usize,
        expires_at_ms: Option<u64>,
    },
    /// Uses a key as the client of a cache does, and writes it with 100 bytes if it is missing.
    Fetch(u32),
    /// Like [`Call::EditPage`], while that value has another key.
    EditPageOf(&'static str, u8),
    Rename(&'static str, &'static str),
    /// Checks the byte that the page of the key `edited` has.
    CheckPage(u8),
    /// Checks that a transaction that read this key just before its delete would notice that.
    CheckDeleted(u32),
    /// Writes a key and deletes it again, in one step.
    CreateAndDelete(u32),
    /// Checks whether a watch of this absent key, taken at this version, counts it as deleted.
    CheckWatch(u32, u64, bool),
    /// Counts the keys of all journals, under a shared lock.
    Count,
    /// Checks that a range read does not find this key.
    CheckNotListed(u32),
    /// Stages a page of the extent with this id, after as many others.
    Stage(u32, u32),
    /// The request of another journal.
    Peer(Ticket),
}

struct Stored {
    journal: Journal<Call>,
    conditions: Conditions,
    registers: BTreeMap<Bytes, Bytes>,
    /// Whether the writes that wait for the leader's own disk are held back.
    is_disk_hung: bool,
    /// A run ends after this much I/O, and leaves the rest for the next.
    max_io: usize,
    waiting: Vec<Effect<Call>>,
    /// The completed I/O of the last run.
    done: Vec<Io>,
    /// The number of keys before the last transaction.
    keys: u64,
    /// The highest version at that time.
    version: u64,
}

impl Stored {
    fn new(config: Config) -> Self {
        Self::of(Journal::new(config))
    }

    fn of(journal: Journal<Call>) -> Self {
        let mut stored = Self {
            journal,
            conditions: Conditions::new(Duration::ZERO, 0),
            registers: BTreeMap::new(),
            is_disk_hung: false,
            max_io: usize::MAX,
            waiting: Vec::new(),
            done: Vec::new(),
            keys: 0,
            version: 0,
        };
        stored.conditions.peers_are_current = true;
        stored.call(Call::Nothing);
        stored
    }

    fn call(&mut self, call: Call) -> Vec<(Call, Reply)> {
        self.journal.submit(Request::new(call));
        self.run()
    }

    fn flush(&mut self) {
        self.journal.flush(Call::Nothing);
        assert_eq!(self.run(), [(Call::Nothing, Reply::Done)]);
    }

    fn count_keys(&mut self) -> u64 {
        self.call(Call::Nothing);
        self.keys
    }

    /// Lets a second pass, after which the wall clock has this value.
    fn tick(&mut self, unix_ms: u64) {
        self.conditions.now += Duration::from_secs(1);
        self.conditions.unix_ms = unix_ms;
        self.conditions.expired_ms = Some(unix_ms);
        self.run();
    }

    /// Performs all effects, and returns the replies.
    fn run(&mut self) -> Vec<(Call, Reply)> {
        self.done.clear();
        let mut replies = Vec::new();
        loop {
            let evaluate = |call: &mut Call, rows: &mut Transaction<'_>| {
                self.keys = rows.counts().keys;
                self.version = rows.last_version();
                evaluate(*call, rows)
            };
            self.journal.advance(self.conditions, evaluate, &mut self.waiting);
            let is_ready = |effect: &Effect<Call>| match effect {
                Effect::Io(_, Io::Send { .. }) => false,
                Effect::Io(..) if self.done.len() >= self.max_io => false,
                Effect::Io(_, io) => !(self.is_disk_hung && awaits_own_disk(io)),
                _ => true,
            };
            let Some(next) = self.waiting.iter().position(is_ready) else { return replies };
            match self.waiting.remove(next) {
                Effect::Io(ticket, io) => {
                    let found = self.perform(io.clone());
                    self.journal.complete(ticket, found).expect("the registers are intact");
                    self.done.push(io);
                }
                Effect::Reply(call, reply) => replies.push((call, reply)),
                other => unreachable!("{other:?}"),
            }
        }
    }

    fn perform(&mut self, io: Io) -> Found {
        let mut found = Found::default();
        match io {
            Io::Get(keys) => {
                let stored = |key: Bytes| Some(key.clone()).zip(self.registers.get(&key).cloned());
                found.records = keys.into_iter().filter_map(stored).collect();
            }
            Io::Scan(range) | Io::ScanEntries(range) => found = self.scan(&range),
            Io::Write { records, .. } => {
                for (key, value) in records {
                    self.registers.remove(&key);
                    self.registers.extend(Some(key).zip(value));
                }
            }
            _ => {}
        }
        found
    }

    fn scan(&self, range: &Range) -> Found {
        let later = self.registers.range(range.start.clone()..);
        let mut within: Vec<_> = later.take_while(|(key, _)| range.contains(key)).collect();
        if range.reverse {
            within.reverse();
        }
        let mut within = within.into_iter();
        let mut found = Found::default();
        for (key, value) in within.by_ref().take(range.limit.unwrap_or(100) as usize) {
            let value =
                if range.omits_values { summaries::summarize(value) } else { value.clone() };
            found.records.push((key.clone(), value));
        }
        found.resume_after = within.next().and(found.records.last()).map(|(key, _)| key.clone());
        found
    }
}

fn edited_page(byte: u8) -> Bytes {
    let mut page = vec![0; 2000];
    page[1000] = byte;
    page.into()
}

fn awaits_own_disk(io: &Io) -> bool {
    matches!(io, Io::Write { must_be_readable: true, .. })
}

fn evaluate(call: Call, rows: &mut Transaction<'_>) -> Result<(), Miss> {
    match call {
        Call::Nothing | Call::Peer(_) => {}
        Call::Get(key) => assert!(rows.get(&key.to_be_bytes())?.is_some()),
        Call::Describe(key, bytes) => {
            let key = Bytes::copy_from_slice(&key.to_be_bytes());
            assert!(rows.get_or_guess(&key, Detail::Metadata, &mut Guesses::default())?.is_some());
            if bytes.is_some() {
                assert_eq!(rows.get(&key)?.map(|row| row.value.len()), bytes);
            }
        }
        Call::Delete(key) => rows.delete(key.to_be_bytes()),
        Call::Put(count, bytes) => {
            for key in 0..count {
                rows.put(key.to_be_bytes(), Row::new(vec![1; bytes]));
            }
        }
        Call::PutPrepared(count, bytes) => {
            let row = Box::new(Row::new(vec![1; bytes]));
            let keys = (0..count).map(|key| Bytes::copy_from_slice(&key.to_be_bytes()));
            let writes = keys.map(|key| (key, Some(row.clone()))).collect();
            let snapshot = rows.snapshot();
            let get = |key: &Bytes| rows.get(key).map(Option::<&Row>::cloned);
            let prepared = snapshot.prepare(writes, [], Vec::new(), get)?;
            rows.set_prepared(prepared)?;
        }
        Call::Announce(count) => {
            for number in 0..count {
                rows.announce(number.to_string().into());
            }
        }
        Call::PutExpiring(count, at_ms) => {
            let mut row = Row::default();
            row.expires_at_ms = Some(at_ms);
            for key in 0..count {
                rows.put(key.to_be_bytes(), row.clone());
            }
        }
        Call::Set { key, bytes, expires_at_ms } => {
            let mut row = Row::new(vec![1; bytes]);
            row.expires_at_ms = expires_at_ms;
            rows.put(key.to_be_bytes(), row);
        }
        Call::Fetch(key) => {
            let key = key.to_be_bytes();
            if rows.get(&key)?.is_some() {
                rows.touch(&key);
                rows.count_lookups(1, 0);
            } else {
                rows.put(key, Row::new(vec![1; 100]));
            }
        }
        Call::PutPages => {
            for number in 0..PAGES {
                rows.put_page(1, number, number.to_string().into());
            }
            let mut root = Row::default();
            root.extent = Some(Extent::new(1, PAGES));
            rows.put("paged", root);
        }
        Call::EditPage(byte) => evaluate(Call::EditPageOf("edited", byte), rows)?,
        Call::Rename(from, to) => {
            let root = rows.get(from.as_bytes())?.cloned().expect("the key exists");
            rows.delete(from);
            rows.put(to, root);
        }
        Call::CheckPage(byte) => {
            let extent = rows.get(b"edited")?.and_then(|root| root.extent).expect("it has a page");
            let page = rows.get_page(extent.id(), 0)?;
            assert_eq!(page.map(|page| page[1000]), Some(byte));
        }
        Call::CheckDeleted(key) => {
            let key = key.to_be_bytes();
            let delete_since =
                |version| rows.deleted_since(version).find(|(deleted, _)| *deleted == key);
            let (_, version) = delete_since(1).expect("the delete is remembered");
            assert!(delete_since(version - 1).is_some());
        }
        Call::CreateAndDelete(key) => {
            rows.get(&key.to_be_bytes())?;
            rows.put(key.to_be_bytes(), Row::new("brief"));
            rows.delete(key.to_be_bytes());
        }
        Call::CheckWatch(key, version, is_deleted) => {
            let key = Bytes::copy_from_slice(&key.to_be_bytes());
            assert_eq!(rows.is_deleted_since(&key, version)?, is_deleted);
        }
        Call::Stage(id, before) => {
            // As a node does, it refuses an upload to a range that is being drained.
            if before > 0 || !rows.is_about_to_move(&id.to_be_bytes()) {
                let staged = Extent::new(id.into(), before);
                assert!(rows.stage(staged, &["page".into()], u64::MAX)?);
            }
        }
        Call::Count => assert!(rows.count_keys()? > 0),
        Call::CheckNotListed(key) => {
            let mut range = Range::default();
            range.start = Bytes::copy_from_slice(&key.to_be_bytes());
            range.end = Some(Bytes::copy_from_slice(&(key + 1).to_be_bytes()));
            assert!(rows.scan(&range)?.rows.is_empty());
        }
        Call::EditPageOf(key, byte) => {
            rows.put_page(2, 0, edited_page(byte));
            let mut root = Row::default();
            root.extent = Some(Extent::new(2, 1));
            rows.put(key, root);
        }
        Call::PagedSteps => {
            evaluate(Call::EditPage(0), rows)?;
            rows.next_step();
            rows.delete("edited");
        }
        Call::Steps => {
            for value in ["first", "second"] {
                rows.put([0; 4], Row::new(value));
                rows.next_step();
            }
            rows.delete([0; 4]);
        }
        Call::GetPages => {
            for number in 0..PAGES {
                assert_eq!(rows.get_page(1, number)?, Some(number.to_string().into()));
            }
        }
    }
    Ok(())
}
