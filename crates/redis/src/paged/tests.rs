mod costs;
mod dump;
mod geo;

use std::collections::{BTreeMap, BTreeSet};

use super::*;
use crate::database::{Database, Effects, Rows, Settings};
use crate::transcript::{self, args, render};
use crate::{Command, Interruption, Reply};

#[derive(Default)]
struct Disk {
    entries: BTreeMap<Bytes, Entry>,
    pages: BTreeMap<(u128, u32), Bytes>,
    last_id: u128,
    page_reads: usize,
    read_bytes: usize,
    max_string_bytes: usize,
    is_cold: bool,
    is_resumed: bool,
}

impl Rows for Disk {
    fn get(&mut self, key: &Bytes) -> Result<Option<Entry>, Interruption> {
        Ok(self.entries.get(key).cloned())
    }

    fn page(&mut self, id: u128, number: u32) -> Result<Option<Bytes>, Interruption> {
        self.page_reads += 1;
        let page = self.pages.get(&(id, number)).cloned();
        self.read_bytes += page.as_ref().map_or(0, Bytes::len);
        if self.is_cold { Err(Interruption::Unavailable) } else { Ok(page) }
    }

    fn new_id(&mut self) -> u128 {
        self.last_id += 1;
        self.last_id
    }
}

impl Disk {
    fn transact(&mut self, work: impl FnOnce(&mut Database<'_>)) -> Effects {
        let mut settings = Settings::new(0, Context::new(1_000_000, 0));
        settings.is_resumed = self.is_resumed;
        settings.context.max_string_bytes = self.max_string_bytes;
        settings.context.indexes_large_fields = true;
        let mut database = Database::new(self, settings);
        work(&mut database);
        let effects = database.into_effects();
        for (key, entry) in effects.writes.clone() {
            self.entries.remove(&key);
            self.entries.extend(entry.map(|entry| (key, entry)));
        }
        self.pages.extend(effects.pages.iter().map(|(id, at, image)| ((*id, *at), image.clone())));
        effects
    }

    fn try_run(&mut self, line: &str, budget: &mut Budget) -> Result<Reply, Interruption> {
        let args = args(line);
        let mut result = Ok(Reply::Null);
        self.transact(|database| {
            result = database.run(Command::resolve(&args).unwrap(), &args, budget);
        });
        result
    }

    fn run(&mut self, line: &str) -> Reply {
        self.try_run(line, &mut { Budget::FULL }).unwrap()
    }

    /// Runs lines of `command => start of the reply` as one transaction.
    fn check(&mut self, transcript: &str) -> Effects {
        self.transact(|database| {
            for (line, expected) in transcript.lines().map(|line| line.split_once(" => ").unwrap())
            {
                let reply = database.call_from_script(&args(line), false, &mut { Budget::FULL });
                let reply = render(&reply.unwrap());
                assert!(reply.starts_with(expected), "{line}: {reply}");
            }
        })
    }

    fn reader(&self, entry: &Entry) -> impl FnMut(u32) -> Option<Bytes> {
        move |number| self.pages.get(&(entry.extent?.id, number)).cloned()
    }

    /// Verifies a value, and flattens it.
    fn flat(&self, key: &str) -> Option<Bytes> {
        let entry = self.entries.get(key.as_bytes())?;
        read(entry, &mut self.reader(entry), verify).unwrap();
        Some(flatten(entry, &mut self.reader(entry)).unwrap())
    }
}

/// Fails if a page is missing, corrupt, leaked or used twice, or the trees contradict each other.
fn verify(slot: &mut Key<'_>) -> Result<(), Error> {
    let Some(root) = Root::read(slot)? else { return Ok(()) };
    kvorum_btree::verify(slot, &root.trees)?;
    if root.kind == Kind::Stream {
        Stream::open(slot)?.verify()
    } else {
        trees::verify(&root, slot)
    }
}

/// Each number, and a name of 1,000 bytes for it.
fn pairs(count: usize) -> String {
    (0..count).map(|number| format!(" {number} {number:01000}")).collect()
}

#[test]
fn paged_and_flat_collections_behave_alike() {
    let mut random = Slot::new(None, Context::new(0, 1));
    for templates in [
        "RPUSH k V V V V,LPUSH k V V V V,LPOP k,RPOP k 2,LINDEX k N,LSET k N V,LRANGE k N N,\
         LREM k N V,LINSERT k AFTER V V,LPOS k V RANK N,RPOPLPUSH k k,LTRIM k 1 -2",
        "HSET k V V N V V N,HDEL k V N,HINCRBY k V N,HMGET k V N,HGETALL k,HSCAN k 0,HKEYS k,\
         HEXISTS k V,HSTRLEN k N,HSETNX k N V,HSET k N V",
        "SADD k V N V,SREM k V N,SMISMEMBER k V N,SADD j N,SINTER k j,SDIFFSTORE k k j",
        "ZADD k N V N V N V N V,ZINCRBY k N V,ZREM k V,ZREVRANK k V,ZPOPMAX k,ZCOUNT k (0 N,\
         ZRANGE k N N BYSCORE REV LIMIT 1 5,ZREMRANGEBYRANK k 3 4,ZRANGESTORE k k 1 -1",
    ] {
        let templates: Vec<_> = templates.split(',').collect();
        let mut flat = transcript::Database::new();
        let mut disk = Disk::default();
        for _ in 0..400 {
            let words = templates[random.random_below(templates.len())].split(' ');
            let words = words.map(|word| match (word, random.random_below(60)) {
                ("N", number) => (number as i64 - 30).to_string(),
                ("V", number) => "v".repeat(1 + number * number),
                _ => word.to_owned(),
            });
            let line = Vec::from_iter(words).join(" ");
            assert_eq!(disk.run(&line), flat.run(&args(&line)), "{line}");
        }
        assert_eq!(disk.flat("k"), Some(flat.entries[&b"k"[..]].bytes.clone()));
        assert!(disk.pages.len() > 10);
    }
}

#[test]
fn chunks_copies_and_the_flat_form_keep_a_value() {
    let mut disk = Disk::default();
    for command in ["RPUSH", "HSET", "SADD", "ZADD"] {
        disk.run(&format!("{command} {command}{}", pairs(300)));
    }
    for _ in 0..150 {
        disk.run(&format!("XADD XADD *{}", pairs(2)));
    }
    disk.run("XGROUP CREATE XADD g 0");
    disk.run(&format!("XREADGROUP GROUP g {:02000} STREAMS XADD >", 1));
    for key in ["RPUSH", "HSET", "SADD", "ZADD", "XADD"] {
        let entry = disk.entries[key.as_bytes()].clone();
        let flat = disk.flat(key).unwrap();
        let mut other = Disk::default();
        let mut chunks = Chunks::new(&entry);
        while let Some(chunk) = chunks.next(&mut disk.reader(&entry)).unwrap() {
            other.transact(|database| {
                database.append(&"a".into(), &chunk, &mut { Budget::FULL }).unwrap().unwrap();
            });
        }
        other.run("COPY a b");
        assert_ne!(other.entries[&b"a"[..]].extent, other.entries[&b"b"[..]].extent);
        assert!(other.flat("b").unwrap() == flat, "{key}");
        other.entries.insert("a".into(), Entry::new(entry.kind, flat, None));
        for name in ["a", "b"] {
            other.run(&format!("{key} {name} 9999999 x{}", if key == "XADD" { " y" } else { "" }));
        }
        assert!(other.entries[&b"a"[..]].extent.is_some() && other.flat("a") == other.flat("b"));
    }
}

#[test]
fn only_the_pages_of_successful_commands_and_living_values_are_written() {
    let mut disk = Disk::default();
    disk.run(&format!("RPUSH a{}", pairs(50)));
    let effects =
        disk.check("SET s x => OK\nRPOPLPUSH a s => WRONGTYPE\nCOPY a b => 1\nDEL b => 1");
    assert!(effects.pages.is_empty());
    assert_eq!(disk.check("LPOP a => '0'\nRENAME a b => OK").pages.len(), 1);
    let effects = disk.check("EXPIRE b 9 => 1\nLTRIM b 1 1 => OK\nTTL b => 9\nLPOP b => '1'");
    assert!(effects.pages.is_empty());
}

#[test]
fn a_large_reply_is_refused_before_any_page_is_read() {
    let mut disk = Disk::default();
    disk.run(&format!("HSET k{}", pairs(100)));
    disk.is_cold = true;
    let mut budget = Budget::FULL.with_memory(50_000);
    assert_eq!(disk.try_run("HGET k 1", &mut budget), Err(Interruption::Unavailable));
    assert_eq!(disk.try_run("HGETALL k", &mut budget), Err(Interruption::Exhausted));
    assert!(budget.lacks_memory() && budget.remedy().unwrap().contains("HSCAN"));
    disk.is_cold = false;
    disk.pages.clear();
    assert_eq!(disk.run("HGET k 1"), MALFORMED.into());
}

#[test]
fn elements_that_fit_only_without_their_replies_are_not_read() {
    let elements: String = (0..4000).map(|number| format!(" {number:040}")).collect();
    for (write, read) in [("RPUSH", "LRANGE k 0 -1"), ("SADD", "SMEMBERS k")] {
        let mut disk = Disk::default();
        disk.run(&format!("{write} k{elements}"));
        disk.page_reads = 0;
        // The elements and the replies each need about 160 kB.
        let mut budget = Budget::FULL.with_memory(280_000);
        assert_eq!(disk.try_run(read, &mut budget), Err(Interruption::Exhausted), "{read}");
        assert_eq!(disk.page_reads, 0, "{read}");
        assert!(disk.try_run(read, &mut Budget::FULL.with_memory(440_000)).is_ok(), "{read}");
    }
}

#[test]
fn a_large_sample_is_in_random_order_and_reads_few_pages_twice() {
    let mut disk = Disk::default();
    disk.run(&format!("ZADD k{}", pairs(3000)));
    for count in [2900, -6000] {
        disk.page_reads = 0;
        let Reply::Array(members) = disk.run(&format!("ZRANDMEMBER k {count}")) else {
            panic!("a sample is an array")
        };
        assert!(!members.iter().map(render).is_sorted());
        assert!(disk.page_reads < disk.pages.len(), "{} of {}", disk.page_reads, disk.pages.len());
    }
}

#[test]
fn a_scan_returns_each_lasting_element_while_others_go() {
    let mut disk = Disk::default();
    disk.run(&format!("HSET k{}", pairs(1200)));
    let mut cursor = "0".to_owned();
    let mut seen = Vec::new();
    while seen.is_empty() || cursor != "0" {
        let reply = render(&disk.run(&format!("HSCAN k {cursor} COUNT 100")));
        let mut words = reply.split('\'').skip(1).step_by(2).map(str::to_owned);
        cursor = words.next().unwrap();
        assert!(cursor.parse::<u64>().unwrap() < 1 << 53 && words.clone().count() == 200);
        seen.extend(words.step_by(2));
        disk.run(&format!("HDEL k {}", seen[seen.len() - 1]));
    }
    assert_eq!(BTreeSet::from_iter(seen).len(), 1200);
}

#[test]
fn a_group_tracks_its_pending_entries() {
    Disk::default().check(
        "XGROUP CREATE k g $ MKSTREAM => OK
         XADD k 1-* a b => '1-0'
         XADD k 1-* c d => '1-1'
         XADD k * e f => '1000000-0'
         XREADGROUP GROUP g ann STREAMS k > => NestedMap
         XACK k g 1000000 1000000 => 1
         XTRIM k MINID 1-1 => 1
         XAUTOCLAIM k g bob 0 - => ['0-0' [['1-1' ['c' 'd']]] ['1-0']]
         XPENDING k g - + 9 => [['1-1' 'bob' 0 2]]
         XGROUP DELCONSUMER k g ann => 0",
    );
}

#[test]
fn a_waiting_reader_writes_nothing_and_keeps_its_position() {
    let mut disk = Disk::default();
    let read = "XREADGROUP GROUP g c STREAMS k >";
    disk.check(&format!("XADD k 7 a b => '7-0'\nXGROUP CREATE k g $ => OK\n{read} => NullArray"));
    assert!(disk.check(&format!("{read} => NullArray")).writes.is_empty());
    let request = args("XREAD BLOCK 0 STREAMS k j $ $");
    let command = Command::resolve(&request).unwrap();
    assert_eq!(command.blocking(&request).unwrap().keys, args("k j"));
    let of_pending = args("XREADGROUP GROUP g c BLOCK 9 STREAMS k j > 0");
    assert!(Command::resolve(&of_pending).unwrap().blocking(&of_pending).is_none());
    let effects =
        disk.transact(|database| drop(database.run(command, &request, &mut { Budget::FULL })));
    assert_eq!(effects.resolved, Some(args("XREAD BLOCK 0 STREAMS k j 7-0 0-0")));
    disk.is_resumed = true;
    disk.check(&format!("XGROUP DESTROY k g => 1\n{read} => NOGROUP No such key 'k'"));
    disk.check(&format!("SET k x => OK\n{read} => WRONGTYPE"));
    disk.check(&format!("DEL k => 1\n{read} => NOGROUP No such key 'k'"));
}

#[test]
fn a_limit_bounds_what_sorting_and_counting_read() {
    let mut disk = Disk::default();
    let numbers =
        |step| Vec::from_iter((0..6000).step_by(step).map(|n| format!("{n:020}"))).join(" ");
    for (start, step) in [("RPUSH list", 1), ("SADD all", 1), ("SADD third", 3), ("SADD few", 20)] {
        disk.run(&format!("{start} {}", numbers(step)));
    }
    let list =
        |numbers: [u32; 2]| Reply::Array(numbers.map(|n| Reply::bulk(format!("{n:020}"))).into());
    for (line, reply) in [
        ("SORT list BY nosort LIMIT 7 2", list([7, 8])),
        ("SORT list BY nosort DESC LIMIT 7 2", list([5992, 5991])),
        ("SORT list BY nosort LIMIT 5998 9", list([5998, 5999])),
        ("SINTERCARD 2 all third LIMIT 3", Reply::Integer(3)),
        ("ZINTERCARD 2 all third LIMIT 1", Reply::Integer(1)),
    ] {
        disk.page_reads = 0;
        assert_eq!(disk.run(line), reply, "{line}");
        assert!(disk.page_reads <= 6, "{line} reads {} pages", disk.page_reads);
    }
    assert_eq!(disk.run("SINTERCARD 2 all third"), Reply::Integer(2000));
    assert_eq!(disk.run("SINTERCARD 3 all third few LIMIT 101"), Reply::Integer(100));
}

#[test]
fn entries_that_were_trimmed_unread_are_no_lag() {
    let mut disk = Disk::default();
    disk.run("XGROUP CREATE log group $ MKSTREAM");
    let lag = |disk: &mut Disk| {
        let Reply::Array(groups) = disk.run("XINFO GROUPS log") else { panic!("no groups") };
        let Reply::Map(fields) = &groups[0] else { panic!("no fields") };
        fields.last().unwrap().1.clone()
    };
    for (added, unread) in [(2, 2), (10, 3), (0, 2), (0, 1), (1, 1)] {
        for _ in 0..added {
            disk.run("XADD log MAXLEN 3 * field value");
        }
        assert_eq!(lag(&mut disk), Reply::Integer(unread));
        disk.run("XREADGROUP GROUP group ada COUNT 1 STREAMS log >");
        assert_eq!(lag(&mut disk), Reply::Integer(unread - 1));
    }
}

#[test]
fn work_on_many_members_follows_their_pages_and_is_refused_before_reading_any() {
    let mut disk = Disk::default();
    let members: String = (0..4000).map(|number| format!(" {number}")).collect();
    disk.run(&format!("SADD k{members}"));
    disk.run("COPY k j");

    disk.page_reads = 0;
    let mut for_one_set = Budget::FULL.with_memory(600_000);
    assert_eq!(disk.try_run("SINTER k j", &mut for_one_set), Err(Interruption::Exhausted));
    assert_eq!(disk.page_reads, 0);

    let Ok(Reply::Set(popped)) = disk.try_run("SPOP k 2000", &mut Budget::new(20_000)) else {
        panic!("each member has cost a descent");
    };
    let Reply::Set(missing) = disk.run("SDIFF j k") else { panic!("the reply is a set") };
    assert_eq!(missing.len(), 2000);
    assert_eq!(
        BTreeSet::from_iter(popped.iter().map(render)),
        missing.iter().map(render).collect()
    );
}
