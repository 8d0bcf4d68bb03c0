//! Every interface and tool that marks requests as bulk work gets the mark to the shard.

use kvorum_wire::v1;
use tonic::transport::Endpoint;
use tonic::{Code, Request, Status};
use v1::kv_client::KvClient;

use super::http;
use crate::harness::{Cluster, Node, block_on, client, wait_for};

fn marked<T>(message: T, priority: &str) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert("kvorum-priority", priority.parse().unwrap());
    request
}

/// Sends a unary get, and a streaming scan of four partitions.
async fn get_and_scan(node: &Node, priority: &str) -> Result<(), Status> {
    let endpoint = Endpoint::from_shared(format!("http://{}", node.client)).unwrap();
    let mut kv = KvClient::new(endpoint.connect().await.unwrap());
    let get = v1::GetRequest { key: "a".into(), timeout_ms: 60_000, ..Default::default() };
    kv.get(marked(get, priority)).await?;
    let scan = v1::ScanRequest { timeout_ms: 60_000, ..Default::default() };
    let mut pages = kv.scan(marked(scan, priority)).await?.into_inner();
    while pages.message().await?.is_some() {}
    Ok(())
}

#[test]
fn marked_requests_and_transfers_count_as_bulk_work_and_others_do_not() {
    let cluster = Cluster::start(1, &["--engine", "memory", "--partitions", "4", "--shards", "2"]);
    let node = cluster.node("n1");
    let count = || node.metric("kvorum_bulk_requests_total") as u64;
    // Shards report their counters a moment later.
    let reaches = |what: &str, sum: u64| wait_for(what, || Some(count()).filter(|now| *now >= sum));

    cluster.run("n1", &["put", "a", "1"]);
    assert_eq!(http::ask(node, "GET kv/default/a", &[]).0, 200);
    block_on(get_and_scan(node, "normal")).unwrap();

    let (status, body) = http::ask(node, "GET kv/default/a", &["kvorum-priority: low"]);
    assert!(status == 400 && body.contains("`bulk` or `normal`"), "{status}: {body}");
    assert_eq!(block_on(get_and_scan(node, "low")).unwrap_err().code(), Code::InvalidArgument);

    assert_eq!(http::ask(node, "GET kv/default/a", &["Kvorum-Priority: BULK"]).0, 200);
    assert_eq!(reaches("the HTTP request counts", 1), 1);
    block_on(get_and_scan(node, "bulk")).unwrap();
    assert_eq!(reaches("the gRPC calls count", 6), 6);
    block_on(async {
        let client = client(&cluster, &["n1"]);
        // This many calls take the sessions from gRPC to raw TCP.
        for _ in 0..100 {
            client.get("a").await.unwrap();
            client.bulk().get("a").await.unwrap();
        }
    });
    assert_eq!(reaches("the client's requests count", 106), 106);

    let path = |name: &str| cluster.path(name).display().to_string();
    cluster.run("n1", &["export", &path("dump.jsonl")]);
    let exported = reaches("the export counts", 106 + 4);
    cluster.run("n1", &["import", &path("dump.jsonl")]);
    let imported = reaches("the import counts", exported + 1);
    cluster.run("n1", &["backup", "create", &path("backups")]);
    let backed_up = reaches("the backup counts", imported + 4);
    cluster.run("n1", &["del", "a"]);
    cluster.run("n1", &["restore", &path("backups")]);
    reaches("the restore counts", backed_up + 1);
}
