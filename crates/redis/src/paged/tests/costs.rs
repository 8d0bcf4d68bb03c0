//! The bytes that commands read and write, for large values and large collections.

use super::*;
use crate::database::{KeyPage, KeyQuery};

const LARGE_BYTES: usize = 100_000;
/// More than a root and a few small pages, and far less than a large value.
const FEW_BYTES: usize = 20_000;

impl Disk {
    /// Runs a line of a transcript, and returns the bytes of the pages that it has read, and of the
    /// entries and pages that it has written.
    fn cost(&mut self, line: &str) -> usize {
        self.read_bytes = 0;
        let Effects { writes, pages, .. } = self.check(line);
        let entries = writes.iter().filter_map(|(_, entry)| Some(entry.as_ref()?.bytes.len()));
        self.read_bytes + entries.chain(pages.iter().map(|(_, _, page)| page.len())).sum::<usize>()
    }

    #[track_caller]
    fn check_cheap(&mut self, transcript: &str) {
        for line in transcript.lines() {
            let bytes = self.cost(line);
            assert!(bytes < FEW_BYTES, "{bytes} bytes for {line}");
        }
    }
}

#[test]
fn a_long_string_is_written_once_for_all_its_new_expiries_and_names() {
    let value = "v".repeat(LARGE_BYTES);
    for first in ["EXPIRE k 5", "GETEX k EX 5", "RENAME j k"] {
        let mut disk = Disk { max_string_bytes: 1 << 20, ..Disk::default() };
        disk.run(&format!("MSET j {value} k {value}"));
        disk.run(first);
        disk.check_cheap(
            "EXPIRE k 9 => 1
             RENAME k other => OK
             TTL other => 9
             PERSIST other => 1
             BITPOS other 1 => 1",
        );
        assert!(disk.run("GET other") == Reply::bulk(value.clone()), "{first}");
        disk.check("BITCOUNT other => 500000\nBITCOUNT other 131069 131075 BIT => 5");
        disk.check("SETBIT bits 700001 1 => 0\nBITPOS bits 1 => 700001");
    }
}

#[test]
fn commands_on_a_hash_read_no_large_value_that_they_do_not_return() {
    let mut disk = Disk::default();
    // The first record of a tree has to be read, so the hash has small ones too.
    disk.run(&format!("HSET k{}", String::from_iter((0..200).map(|name| format!(" s{name} x")))));
    for name in 0..5 {
        disk.run(&format!("HSET k {name} {}", "v".repeat(LARGE_BYTES)));
    }
    disk.check_cheap(
        "HKEYS k => ['s0' 's1'
         HEXISTS k 1 => 1
         HSTRLEN k 1 => 100000
         HSETNX k 1 x => 0
         HSET k 1 x => 0
         HDEL k 2 3 absent => 2
         HSET k 2 x => 1",
    );
    assert!(render(&disk.run("HKEYS k")).ends_with("'s199' '0' '1' '4' '2']"));
    disk.flat("k").unwrap();
}

#[test]
fn commands_on_a_stream_or_a_list_read_no_large_element_that_they_do_not_return() {
    let mut disk = Disk::default();
    let value = "v".repeat(LARGE_BYTES);
    disk.run("XADD k 1 f small");
    for id in 2..=6 {
        disk.run(&format!("XADD k {id} f {value}"));
    }
    disk.run("XGROUP CREATE k g 0");
    disk.run("XREADGROUP GROUP g ann STREAMS k >");
    disk.run(&format!("RPUSH list {value}"));
    disk.check_cheap(
        "XAUTOCLAIM k g bob 999999 0 => ['0-0' [] []]
         XCLAIM k g bob 0 3 JUSTID => ['3-0']
         XADD k 7 f small => '7-0'
         XDEL k 4 => 1
         XAUTOCLAIM k g bob 0 3 COUNT 2 JUSTID => ['5-0' ['3-0'] ['4-0']]
         LPUSH list job => 2
         LPOP list => 'job'
         RPUSH list job => 2",
    );
    disk.flat("k").unwrap();
}

#[test]
fn a_loader_writes_each_page_about_once() {
    let members = (0..20_000_u32).map(|number| (number.to_string().into(), number.into()));
    let flat = Collection::SortedSet(members.collect()).encode().unwrap();
    let mut loader = Loader::new(Kind::SortedSet, 100).unwrap();
    let mut by_name = loader.records(&flat).unwrap();
    by_name.sort();
    let mut by_score = Vec::from_iter(by_name.iter().flat_map(|it| loader.score_record(it)));
    by_score.sort();

    let mut disk = Disk::default();
    let mut writes = 0;
    for (order, records) in [(Order::ByName, by_name), (Order::ByScore, by_score)] {
        for step in records.chunks(5000) {
            let stored = &mut |number| disk.pages.get(&(0, number)).cloned();
            for (number, page) in loader.append(order, step.to_vec(), stored).unwrap() {
                disk.pages.insert((0, number), page);
                writes += 1;
            }
        }
    }
    assert!(writes < disk.pages.len() * 11 / 10, "{writes} writes of {} pages", disk.pages.len());
    disk.entries.insert("k".into(), loader.finish().unwrap().unwrap());
    assert!(disk.flat("k") == Some(flat));
}

#[test]
fn a_script_lists_only_the_keys_that_it_needs() {
    struct Counted {
        listed: usize,
    }

    impl Rows for Counted {
        fn get(&mut self, _: &Bytes) -> Result<Option<Entry>, Interruption> {
            Ok(None)
        }

        fn page(&mut self, _: u128, _: u32) -> Result<Option<Bytes>, Interruption> {
            Ok(None)
        }

        fn new_id(&mut self) -> u128 {
            1
        }

        fn cursor_after(&mut self, _: &Bytes) -> Option<u64> {
            Some(1)
        }

        fn query_keys(&mut self, query: &KeyQuery) -> Result<KeyPage, Interruption> {
            let mut keys = Vec::from_iter((1000..3000).map(|key| Bytes::from(key.to_string())));
            if query.is_reverse {
                keys.reverse();
            }
            let is_behind =
                |key: &Bytes, after: &Bytes| key != after && (key < after) == query.is_reverse;
            keys.retain(|key| {
                key.starts_with(&query.prefix)
                    && query.after.as_ref().is_none_or(|after| is_behind(key, after))
            });
            let rest = keys.split_off(keys.len().min(query.limit.unwrap_or(u32::MAX) as usize));
            self.listed += keys.len();
            let last = keys.last().filter(|_| !rest.is_empty()).cloned();
            Ok((keys.into_iter().map(|key| (key, Kind::String)).collect(), last))
        }
    }

    for (line, most) in
        [("SCAN 0 COUNT 10", 11), ("SCAN 0 COUNT 2 MATCH *9", 100), ("RANDOMKEY", 150)]
    {
        let mut rows = Counted { listed: 0 };
        let mut database = Database::new(&mut rows, Settings::new(0, Context::new(0, 0)));
        let reply = database.call_from_script(&args(line), true, &mut { Budget::FULL }).unwrap();
        assert!(matches!(reply, Reply::Array(_) | Reply::Bulk(_)), "{line}: {reply:?}");
        assert!(rows.listed <= most, "{line} lists {} keys", rows.listed);
    }
}
