//! Watches of keys in several journals, and the cursors that they start from.

use std::collections::BTreeSet;

use bytes::Bytes;
use kvorum_client::{
    Client, RangeOptions, ScanOptions, Step, Transaction, Watch, WatchCursor, WatchOptions,
};
use serde_json::{Value, json};
use tokio::time::timeout;

use super::reads::{CLUSTER, create, http};
use crate::harness::{WAIT_TIMEOUT, block_on, client};
use crate::placement::{assert_refused, run};

/// A key of each range.
const KEYS: [&str; 5] = ["k1", "k2x", "k35", "k5", "k9"];

async fn put_all(client: &Client, value: &'static str) {
    for key in KEYS {
        client.put(key, value).await.unwrap();
    }
}

/// The next `count` keys that get this value. Other changes are skipped.
async fn keys_with(watch: &mut Watch, value: &str, count: usize) -> BTreeSet<Bytes> {
    let mut keys = BTreeSet::new();
    while keys.len() < count {
        let event = timeout(WAIT_TIMEOUT, watch.next_event()).await.unwrap().unwrap();
        if event.value.is_some_and(|version| version.value == value) {
            assert!(keys.insert(event.key), "a change was repeated");
        }
    }
    keys
}

async fn watch_from(client: &Client, cursor: WatchCursor) -> Watch {
    client.watch(WatchOptions::new().prefix("k").from(cursor)).await.unwrap()
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_watch_follows_all_journals_from_a_first_page_or_a_transaction() {
    let cluster = CLUSTER.get();
    create(&cluster, "followed");
    block_on(async {
        let [first, second] =
            ["n1", "n2"].map(|node| client(&cluster, &[node]).in_keyspace("followed"));
        let all = BTreeSet::from(KEYS.map(Bytes::from));
        put_all(&first, "old").await;
        let mut cursors = Vec::new();
        for options in [RangeOptions::new(), RangeOptions::new().reverse()] {
            let page = first.range(options.prefix("k")).next_page().await.unwrap().unwrap();
            cursors.push(page.snapshot.unwrap());
        }
        let page = first.scan(ScanOptions::new()).next_typed_page().await.unwrap().unwrap();
        cursors.push(page.snapshot.unwrap());
        let both = Transaction::new().then(Step::put("k1", "both")).then(Step::put("k5", "both"));
        let transacted = first.transact(&both).await.unwrap();
        cursors.push(transacted.snapshot);
        put_all(&first, "new").await;
        for cursor in cursors {
            let mut watch = watch_from(&second, cursor.clone()).await;
            assert_eq!(
                keys_with(&mut watch, "both", 2).await,
                ["k1", "k5"].map(Bytes::from).into()
            );

            // The second half comes through another node.
            let mut watch = watch_from(&second, cursor).await;
            let half = keys_with(&mut watch, "new", 2).await;
            let mut resumed = watch_from(&first, watch.cursor().clone()).await;
            assert_eq!(&half | &keys_with(&mut resumed, "new", 3).await, all);
        }

        let mut of_key = second.watch(WatchOptions::new().key("k9")).await.unwrap();
        put_all(&first, "last").await;
        assert_eq!(keys_with(&mut of_key, "last", 1).await, [Bytes::from("k9")].into());
    });
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_watch_ends_at_a_cut() {
    let cluster = CLUSTER.get();
    create(&cluster, "cut");
    block_on(async {
        let client = client(&cluster, &["n3"]).in_keyspace("cut");
        let start = client.watch(WatchOptions::new()).await.unwrap().cursor().clone();
        put_all(&client, "before").await;
        let cut = client.watch(WatchOptions::new().at_cut()).await.unwrap().cursor().clone();
        put_all(&client, "after").await;
        let options = WatchOptions::new().from(start).until(cut.clone());
        let mut watch = client.watch(options).await.unwrap();
        let mut values = Vec::new();
        while *watch.cursor() != cut {
            let events = timeout(WAIT_TIMEOUT, watch.next_batch()).await.unwrap().unwrap();
            values.extend(events.into_iter().map(|event| event.value.unwrap().value));
        }
        assert_eq!(values, ["before"; KEYS.len()]);
    });
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn server_sent_events_and_kvctl_continue_from_the_cursors_of_http() {
    let cluster = CLUSTER.get();
    create(&cluster, "events");
    run(&cluster, "-k events put k1 old");
    let cursor = |path: &str, flags: &[&str]| {
        let document: Value = http(&cluster, "n1", path, flags).parse().unwrap();
        document["cursor"].as_str().unwrap().to_owned()
    };
    let of_page = cursor("range/events?limit=1&timeout=40s", &[]);
    let of_one_range = cursor("range/events?prefix=k1&timeout=40s", &[]);
    let puts = KEYS.map(|key| json!({"put": {"key": key, "value": "new"}}));
    let of_transaction =
        cursor("txn/events?timeout=40s", &["--data", &json!({"then": puts}).to_string()]);
    for from in [of_page, of_transaction] {
        let stream = http(&cluster, "n2", &format!("watch/events?limit=5&from={from}"), &[]);
        let data = stream.lines().filter_map(|line| line.strip_prefix("data: "));
        let mut events: Vec<Value> = data.map(|data| data.parse().unwrap()).collect();
        events.retain(|event| event["type"] != "cursor");
        events.sort_by_key(|event| event["key"].to_string());
        assert_eq!(Vec::from_iter(events.iter().map(|event| event["key"].clone())), KEYS);
        assert!(events.iter().all(|event| event["version"] == events[0]["version"]), "{stream}");
        let printed = run(&cluster, &format!("-k events watch --from {from} --limit 5"));
        assert!(KEYS.iter().all(|key| printed.contains(key)), "{printed}");
    }
    assert_refused(&cluster, &format!("-k events watch --from {of_one_range}"), "does not cover");
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_lock_in_a_later_range_passes_to_its_waiter() {
    let cluster = CLUSTER.get();
    create(&cluster, "locks");
    let lock = "-k locks lock k9 --ttl 1h -- printenv KVORUM_FENCING_TOKEN";
    let tokens: BTreeSet<String> = std::thread::scope(|scope| {
        let holders = [(); 4].map(|()| scope.spawn(|| run(&cluster, lock)));
        holders.into_iter().map(|holder| holder.join().unwrap()).collect()
    });
    assert_eq!(tokens.len(), 4);
}
