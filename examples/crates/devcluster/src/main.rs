//! Starts three nodes, kills one, and checks that a value can still be read.

use std::error::Error;

use kvorum_client::{Client, Config};
use kvorum_devcluster::{Cluster, Directory, FaultInjector};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let nodes = Directory::new("cluster").plan(3, 0)?;
    let (seed, endpoint) = (nodes[0].peer_address(), nodes[0].client_address().to_owned());
    for node in &nodes {
        let line = |(key, value)| format!("{key} = {value:?}\n");
        let own: String = node.settings().map(line).collect();
        node.write_settings(&format!("{own}seeds = [{seed:?}]\ninitial-nodes = 3\n"))?;
    }
    let mut cluster = Cluster::new(std::env::var("KVNODE")?, nodes);
    cluster.start().await?;

    let client = Client::connect(Config::new([endpoint])).await?;
    client.put("greeting", "hello").await?;
    let faults =
        FaultInjector::find(&client.admin().status().await?.status.members, ["n3"].into_iter())?;
    faults.kill("n3")?;
    println!("without n3: {:?}", client.get("greeting").await?.value());

    cluster.stop(|event| eprintln!("{event}")).await;
    Ok(())
}
