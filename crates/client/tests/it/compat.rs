//! Deprecated calls return the same as their successors.
#![expect(deprecated, reason = "tests the deprecated calls")]

use kvorum_client::{Client, Config, KeyspaceAlteration, NewKeyspace, Route};
use kvorum_wire::v1;

use crate::fake::Fake;

#[tokio::test]
async fn deprecated_calls_return_their_part_of_the_result() {
    let fake = Fake::healthy().await;
    let client = Client::lazy(Config::new([&fake.address]).route(Route::Endpoints)).unwrap();
    fake.status(Ok(v1::StatusResponse { epoch: 5, ..Default::default() }));
    assert_eq!(client.status().await.unwrap().epoch, 5);

    fake.change(Ok(v1::Keyspace { name: "carts".into(), ..Default::default() }));
    let carts = client.create_keyspace(&NewKeyspace::new("carts")).await.unwrap();
    assert_eq!(carts.name, "carts");
    let alteration = KeyspaceAlteration::new().ttl(None);
    assert_eq!(client.alter_keyspace("carts", &alteration).await.unwrap(), carts);
    let all = client.keyspaces().await.unwrap();
    assert_eq!((all.keyspaces, all.version), (vec![carts], 9));
}
