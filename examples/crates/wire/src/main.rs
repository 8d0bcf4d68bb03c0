//! Writes and reads a key with the generated gRPC stub alone, as a client of your own would.

use kvorum_wire::v1::{GetRequest, PutRequest, kv_client::KvClient};
use tonic::transport::Endpoint;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let endpoints = std::env::var("KVORUM_ENDPOINT")?;
    let node = endpoints.split(',').next().ok_or("no endpoint")?;
    let channel = Endpoint::from_shared(format!("http://{node}"))?.connect().await?;
    let mut kv = KvClient::new(channel);

    let (key, value) = ("wire:greeting", "hello");
    kv.put(PutRequest { key: key.into(), value: value.into(), ..Default::default() }).await?;
    println!("stored {} bytes", value.len());

    let got = kv.get(GetRequest { key: key.into(), ..Default::default() }).await?.into_inner();
    let values: Vec<_> = got.versions.iter().map(|version| &version.value).collect();
    println!("read back: {values:?}");
    Ok(())
}
