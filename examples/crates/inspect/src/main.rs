//! Checks a cluster before an upgrade, and saves a record of its state that is never overwritten.

use kvorum_client::{Client, Config, Credentials};
use kvorum_inspect::{Bundle, Destination, Watcher};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let endpoints = std::env::var("KVORUM_ENDPOINT")?;
    let client = Client::connect(Config::new(endpoints.split(','))).await?;
    let credentials = Credentials::new();

    let snapshot = Watcher::new(&client, &credentials, endpoints.split(',')).poll().await?;
    let nodes = snapshot.stats.members;
    let up = nodes.iter().filter(|node| node.member.state == "up").count();
    println!("{up} of {} nodes are up", nodes.len());

    let bundle = Bundle::collect(&client, &credentials).await?;
    bundle.write(&Destination::new("before-upgrade.tar.gz")?)?;
    let (covered, missing) = (bundle.nodes().len(), bundle.missing().len());
    println!("the bundle covers {covered} nodes, and lacks {missing} parts");

    if Destination::new("before-upgrade.tar.gz").is_err() {
        println!("a second run keeps the first bundle");
    }
    Ok(())
}
