//! Scans as streams.

use futures_core::FusedStream;
use futures_util::{FutureExt, StreamExt, TryStreamExt};
use kvorum_client::{Bytes, Client, Cursor, Error, Rows, ScanOptions};
use kvorum_wire::v1::error::Kind;
use kvorum_wire::v1::request::Operation;

use super::store::{Store, client, node, partition};
use crate::fake::{Fake, error};

/// Writes keys, and returns them in the order of a scan.
async fn fill(client: &Client) -> Vec<Bytes> {
    let mut keys: Vec<Bytes> = (0..20).map(|number| format!("key{number}").into()).collect();
    client.put_many(keys.iter().map(|key| (key.clone(), "v"))).await;
    keys.sort_by_key(|key| (partition(key), key.clone()));
    keys
}

async fn keys(rows: Rows) -> Vec<Bytes> {
    tokio::spawn(rows.map_ok(|row| row.key).try_collect()).await.unwrap().unwrap()
}

#[tokio::test]
async fn a_stream_resumes_after_any_row() {
    let client = client(&node().await);
    let all = fill(&client).await;
    let mut rows = client.scan_rows(ScanOptions::new());
    for taken in 0..=all.len() {
        let cursor: Cursor = rows.cursor().to_string().parse().unwrap();
        assert_eq!(keys(client.scan_rows(ScanOptions::new().from(cursor))).await, all[taken..]);
        assert_eq!(rows.try_next().await.unwrap().map(|row| row.key).as_ref(), all.get(taken));
    }
    assert!(rows.is_terminated() && rows.next().await.is_none());
    let end = ScanOptions::new().from(rows.cursor().clone());
    assert!(keys(client.scan_rows(end)).await.is_empty());
    assert_eq!(keys(client.scan_rows(ScanOptions::new().limit(7))).await, all[..7]);
}

#[tokio::test]
async fn an_error_ends_the_stream_and_loses_no_row() {
    let (mut store, mut pages) = (Store::default(), 0);
    let fake = Fake::start(move |operation| {
        pages += usize::from(matches!(operation, Operation::Scan(_)));
        if pages == 4 { error(Kind::Rejected) } else { store.apply(operation) }
    })
    .await;
    let client = client(&fake);
    let all = fill(&client).await;
    let mut rows = client.scan_rows(ScanOptions::new());
    let mut first: Vec<_> = rows.by_ref().collect().await;
    assert!(matches!(first.pop(), Some(Err(Error::Rejected { .. }))) && !first.is_empty());
    let rest = keys(client.scan_rows(ScanOptions::new().from(rows.cursor().clone()))).await;
    assert_eq!(rest, all[first.len()..]);

    // `next_row` tries again, also after a cancellation.
    assert!(rows.next_row().now_or_never().is_none());
    assert_eq!(rows.next_row().await.unwrap().unwrap().key, rest[0]);
}
