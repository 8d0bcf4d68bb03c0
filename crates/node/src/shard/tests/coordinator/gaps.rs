//! Scans that skip the tombstones which earlier ones have read.

use bytes::Bytes;
use kvorum_quorum::Level;
use kvorum_record::{KeyRange, Record};

use crate::request::Scan;
use crate::shard::tests::bench::*;
use crate::{ClientOperation, ClientResponse, ScanPage, ScanSince};

/// A coordinator, and the other replica of its quorum.
struct Replicas {
    coordinator: Bench,
    peer: Bench,
}

impl Replicas {
    /// Both have the live keys `a` and `z`, and `dead` under 1,000 keys between those.
    fn with(dead: &Record) -> Self {
        let [coordinator, peer] = [1, 2].map(|node| {
            let mut bench = Bench::node(node);
            bench.store.extend(["a", "z"].map(|name| (key(name), record(-50, "v"))));
            bench.store.extend((0..1000).map(|n| (key(&format!("k{n:03}")), dead.clone())));
            bench
        });
        Self { coordinator, peer }
    }

    fn with_tombstones() -> Self {
        Self::with(&Record::lww(dot(-10), None, None))
    }

    /// The live keys, from pages that cover about a quarter of the records each.
    fn scan(&mut self) -> Vec<String> {
        let mut keys = Vec::new();
        let mut after = None;
        loop {
            self.coordinator.ask(ClientOperation::Scan(Scan {
                partition: PARTITION,
                prefix: Bytes::new(),
                after,
                limit_bytes: 10_000,
                limit_rows: None,
                keys_only: false,
                level: Some(Level::Quorum),
            }));
            while let Some((_, message)) = self.coordinator.sent().pop() {
                self.peer.peer(1, message);
                for (_, message) in self.peer.sent() {
                    self.coordinator.peer(2, message);
                }
            }
            let ClientResponse::Page { rows, next, .. } = self.coordinator.reply() else {
                panic!("the scan has failed")
            };
            keys.extend(rows.iter().map(|(key, _)| String::from_utf8_lossy(key).into_owned()));
            if next.is_none() {
                return keys;
            }
            after = next;
        }
    }

    /// The records that each replica has read since the last call.
    fn rows_read(&mut self) -> [usize; 2] {
        [&mut self.coordinator, &mut self.peer].map(|it| std::mem::take(&mut it.scanned_rows))
    }
}

#[test]
fn a_second_scan_reads_no_tombstones() {
    let mut replicas = Replicas::with_tombstones();
    assert_eq!(replicas.scan(), ["a", "z"]);
    assert_eq!(replicas.rows_read(), [1002, 1002]);
    assert_eq!(replicas.scan(), ["a", "z"]);
    assert_eq!(replicas.rows_read(), [2, 2]);
}

#[test]
fn a_value_that_is_written_into_a_gap_is_found() {
    let mut replicas = Replicas::with_tombstones();
    replicas.scan();
    for bench in [&mut replicas.coordinator, &mut replicas.peer] {
        bench.peer(3, their_write(1, key("k500"), record(0, "new")));
        bench.sync();
        bench.sent();
    }
    replicas.rows_read();
    assert_eq!(replicas.scan(), ["a", "k500", "z"]);
    assert_eq!(replicas.rows_read(), [3, 3], "the rest of the gap remains");
}

#[test]
fn a_skipped_tombstone_hides_the_value_of_a_replica_that_has_missed_the_delete() {
    for is_peer_stale in [true, false] {
        let mut replicas = Replicas::with_tombstones();
        let stale = if is_peer_stale { &mut replicas.peer } else { &mut replicas.coordinator };
        stale.store.insert(key("k500"), record(-50, "deleted"));
        for _ in 0..3 {
            assert_eq!(replicas.scan(), ["a", "z"]);
        }
    }
}

#[test]
fn a_write_that_a_scan_has_missed_is_in_no_gap() {
    // The keys of writes are recorded only after a scan has met many tombstones.
    for has_scanned_before in [false, true] {
        let mut replicas = Replicas::with_tombstones();
        if has_scanned_before {
            replicas.scan();
        }
        for bench in [&mut replicas.coordinator, &mut replicas.peer] {
            bench.peer(3, their_write(1, key("k500"), record(0, "new")));
        }
        assert_eq!(replicas.scan(), ["a", "z"], "the write is not durable yet");
        for bench in [&mut replicas.coordinator, &mut replicas.peer] {
            bench.sync();
            bench.sent();
        }
        assert_eq!(replicas.scan(), ["a", "k500", "z"]);
    }
}

#[test]
fn expired_values_are_skipped_unless_the_clock_has_gone_back() {
    let expired = Record::lww(dot(-9000), Some(b"v"), Some(WALL - 5000));
    let mut replicas = Replicas::with(&expired);
    replicas.scan();
    replicas.rows_read();
    assert_eq!(replicas.scan(), ["a", "z"]);
    assert_eq!(replicas.rows_read(), [2, 2]);

    replicas.coordinator.now.unix_ms = WALL - 6000;
    assert_eq!(replicas.scan().len(), 1002);
}

#[test]
fn pages_around_gaps_have_every_other_key_once_in_either_direction() {
    let names = ["a", "b", "c", "d", "e", "f", "g", "h"];
    let bytes = |name| key(name).as_bytes().clone();
    // Like an engine, it ends a page at its last row even if no further one follows.
    let read = |part: &ScanSince| {
        let mut keys: Vec<_> = names.map(key).into();
        keys.retain(|key| part.range.contains(key.as_bytes()));
        if part.reverse {
            keys.reverse();
        }
        let resume_after = keys.get(part.limit_rows as usize - 1).cloned();
        keys.truncate(part.limit_rows as usize);
        let rows = keys.into_iter().map(|key| (key, record(0, "v"))).collect();
        Ok(ScanPage { rows, resume_after, examined_bytes: 1 })
    };
    for (reverse, limit_rows, limit_bytes) in
        [(false, 1, 9), (false, 3, 9), (false, 9, 1), (true, 1, 9), (true, 3, 9), (true, 9, 1)]
    {
        let mut gaps = vec![bytes("")..bytes("b"), bytes("d")..bytes("f"), bytes("h")..bytes("x")];
        let mut expected = vec!["b", "c", "f", "g"];
        if reverse {
            gaps.reverse();
            expected.reverse();
        }
        let mut range = KeyRange { start: bytes("a"), after_start: false, end: Some(bytes("i")) };
        let mut found = Vec::new();
        loop {
            let mut scan = ScanSince::new(range.clone(), 0, limit_bytes);
            scan.reverse = reverse;
            scan.limit_rows = limit_rows;
            scan.gaps.clone_from(&gaps);
            let page = scan.read_around_gaps(read).expect("the reads succeed");
            assert!(page.rows.len() <= limit_rows as usize);
            found.extend(page.rows.into_iter().map(|(key, _)| key));
            let Some(last) = page.resume_after else { break };
            if reverse {
                range.end = Some(last.as_bytes().clone());
            } else {
                range.start = last.as_bytes().clone();
                range.after_start = true;
            }
        }
        assert_eq!(found, expected.into_iter().map(key).collect::<Vec<_>>());
    }
}
