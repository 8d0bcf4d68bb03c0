//! Watches of transactions that are larger than a message, or than the memory for watches.

use kvorum_wire::v1;
use tonic::Streaming;
use tonic::transport::Endpoint;
use v1::strong_client::StrongClient;

use crate::harness::{Node, block_on};
use crate::redis::harness::{Raw, Value, start};

const VALUES: usize = 9;
const VALUE_BYTES: usize = 1_000_000;

/// A watch that splits keeps gRPC's usual limit on a message.
async fn watch(node: &Node, split: bool) -> Streaming<v1::WatchResponse> {
    let endpoint = Endpoint::from_shared(format!("http://{}", node.client)).unwrap();
    let mut client = StrongClient::new(endpoint.connect().await.unwrap());
    if !split {
        client = client.max_decoding_message_size(usize::MAX);
    }
    let request = v1::WatchRequest { keyspace: "db0".into(), split, ..Default::default() };
    let mut stream = client.watch(request).await.unwrap().into_inner();
    stream.message().await.unwrap();
    stream
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn stalled_watches_hold_up_no_other_and_later_get_every_event() {
    let cluster = start(1, &["--shards", "1"]);
    let node = cluster.node("n1");
    let mut redis = Raw::connect(&node.redis);
    assert_eq!(redis.run("SET created 1"), Value::ok());
    block_on(async {
        let mut watches = Vec::new();
        for split in [false, true, false, true] {
            watches.push((split, watch(node, split).await));
        }
        let value = |key: usize| key.to_string().repeat(VALUE_BYTES);
        let mut write = vec!["MSET".to_owned()];
        write.extend((0..VALUES).flat_map(|key| [key.to_string(), value(key)]));
        assert_eq!(redis.call(&write), Value::ok());
        // This takes the transaction out of the node's buffer.
        assert_eq!(redis.run("SET later 1"), Value::ok());
        for (split, mut stream) in watches.into_iter().rev() {
            let mut events = Vec::new();
            while events.len() < VALUES {
                assert!(split || events.is_empty(), "the transaction is not in one response");
                events.extend(stream.message().await.unwrap().unwrap().events);
            }
            for (key, event) in events.into_iter().take(VALUES).enumerate() {
                assert_eq!(event.ends_transaction, split && key + 1 == VALUES);
                assert!(event.value.unwrap().value == value(key), "the value of {key} differs");
            }
        }
    });
}
