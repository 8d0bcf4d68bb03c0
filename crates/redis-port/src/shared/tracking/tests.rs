//! The orders of reads, replies and polls that real nodes produce only by chance.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};

use kvorum_journal::{Cursor, Event};

use super::*;

const FEED: Feed =
    Feed { keyspace: KeyspaceId(2), storage_id: KeyspaceId(2), partition: PartitionId(0) };

impl Recipient for Sender<String> {
    fn send(&mut self, invalidation: Invalidation<'_>) {
        let text = match invalidation {
            Invalidation::Keys(keys) => String::from_utf8(keys.concat()).unwrap(),
            Invalidation::All => "*".to_owned(),
        };
        Sender::send(self, text).unwrap();
    }

    fn may_read(&mut self, _: Database) -> bool {
        true
    }
}

/// A table with one client. The commit at each position has that number as its version.
struct Fixture {
    table: Table,
    id: ListenerId,
    received: Receiver<String>,
    pool: Arc<AtomicUsize>,
}

impl Fixture {
    fn new() -> Self {
        let pool = Arc::default();
        let mut table = Table::new(1000, Arc::clone(&pool));
        let (sender, received) = channel();
        let id = table.add_listener(Listener::new(Box::new(sender)));
        table.follow(Database::new(0), FEED, Cursor::new(5, 0));
        Self { table, id, received, pool }
    }

    fn read(&mut self, key: &'static str, version: u64) {
        let cursor = Cursor::new(version + 1, 0);
        let read = Footprint {
            cursor,
            version_after: version,
            reads: vec![key.into()],
            ..Default::default()
        };
        self.table.register(self.id, FEED, &read);
    }

    fn poll(&mut self, key: &'static str, version: u64) {
        let mut event = Event::default();
        event.key = key.into();
        event.version = version;
        event.cursor = Cursor::new(version, 1);
        self.table.on_events(FEED, vec![event]);
    }

    fn write(&mut self, key: &'static str, version: u64, writer: Option<ListenerId>) {
        let write = Footprint {
            version_before: version - 1,
            version_after: version,
            writes: vec![key.into()],
            ..Default::default()
        };
        self.table.on_write(FEED, &write, writer);
    }

    fn take(&self) -> String {
        self.received.try_iter().collect()
    }
}

#[test]
fn exactly_the_changes_after_a_read_invalidate_it_whichever_arrives_first() {
    let mut client = Fixture::new();
    client.poll("a", 6);
    client.read("a", 5);
    assert_eq!(client.take(), "a", "the feed has overtaken the reply");
    client.read("b", 3);
    assert_eq!(client.take(), "b", "the feed has begun after the read");
    client.read("a", 7);
    client.poll("a", 7);
    assert_eq!(client.take(), "", "the read has seen that change");
    client.poll("a", 8);
    client.poll("a", 9);
    assert_eq!(client.take(), "a");
}

#[test]
fn no_key_is_forgotten_silently() {
    let mut client = Fixture::new();
    for key in ["a", "b", "c", "d", "e"] {
        client.read(key, 5);
    }
    assert_eq!(client.take(), "ab");
    assert!((500..=1000).contains(&client.pool.load(Ordering::Relaxed)));
    client.table.on_loss(Database::new(0));
    assert_eq!(client.take(), "*");
    assert_eq!(client.pool.load(Ordering::Relaxed), 0);
}

#[test]
fn a_local_write_is_broadcast_once_and_not_to_a_writer_with_noloop() {
    let mut client = Fixture::new();
    let id = client.id;
    client.table.add_prefixes(id, &[Bytes::new()]).unwrap();
    client.table.broadcasts.entry(Database::new(0)).or_default().listeners.insert(id);
    client.write("a", 6, None);
    client.poll("b", 5);
    client.poll("a", 6);
    client.poll("c", 7);
    client.write("c", 7, None);
    assert_eq!(client.take(), "abc");

    client.table.listener(id).writes += 1;
    client.poll("own", 8);
    client.poll("other", 9);
    client.write("own", 8, Some(id));
    client.table.listener(id).end_write();
    assert_eq!(client.take(), "other");
}
