//! Data traffic must not crowd out reports to the control thread.

use kvorum_wire::v1;
use tonic::transport::Endpoint;

use crate::harness::{Cluster, PausedThreads, block_on, skip_without_privilege, wait_for};

#[test]
#[ignore = "cargo xtask ci runs it"]
fn no_shard_report_is_lost_while_the_control_thread_is_behind() {
    const BATCHES: usize = 10;
    const WRITES: usize = 500;
    // With no space for hints, each write that misses a replica causes a report.
    let mut cluster = Cluster::start(3, &["--engine", "memory", "--hint-bytes", "0"]);
    cluster.node_mut("n3").kill();
    wait_for("n3 is down", || {
        cluster.states("n1")?.contains(&("n3".to_owned(), "down".to_owned())).then_some(())
    });
    let node = cluster.node("n1");
    let was_paused = block_on(async {
        let address = format!("http://{}", node.client);
        let channel = Endpoint::from_shared(address).unwrap().connect().await.unwrap();
        let mut kv = v1::kv_client::KvClient::new(channel);
        kv.get(v1::GetRequest { key: "connected".into(), ..Default::default() }).await.unwrap();
        let _paused = PausedThreads::main(node.process.as_ref().unwrap().id())?;
        for batch in 0..BATCHES {
            let put = |n| v1::PutRequest {
                key: format!("{batch}-{n}").into(),
                timeout_ms: 60_000,
                ..Default::default()
            };
            let puts = v1::BatchPutRequest { puts: (0..WRITES).map(put).collect() };
            for response in kv.batch_put(puts).await.unwrap().into_inner().results {
                let is_stored = matches!(response.result, Some(v1::response::Result::Put(_)));
                assert!(is_stored, "{response:?}");
            }
        }
        Some(())
    });
    if was_paused.is_none() {
        return skip_without_privilege("trace a process");
    }
    wait_for("every dropped hint is counted", || {
        (node.metric("kvorum_hints_dropped_total") >= (BATCHES * WRITES) as f64).then_some(())
    });
}
