//! Embeds a node, restarts it, and finds what the first run has stored.

use kvorum_client::{Client, Config};
use kvorum_server::config::{FoundingConfig, default_memory};
use kvorum_server::engine::{Durability, EngineKind};
use tokio::sync::oneshot;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    for start in 1..=2 {
        let (any_port, replication) = ("127.0.0.1:0".parse()?, "1".parse()?);
        let partitions = Default::default();
        #[rustfmt::skip]
        let config = kvorum_server::Config {
            name: "n1".into(), dc: "dc1".into(), rack: "rack1".into(), weight: 1,
            listen: any_port, peer_listen: any_port, http_listen: any_port,
            advertise: None, peer_advertise: None, cluster_key_file: None, seeds: vec![],
            founding: FoundingConfig { nodes: 1, partitions, replication, pair_bytes: 10 << 10 },
            data_dir: "n1".into(), engine: EngineKind::Lsm, durability: Durability::Always,
            memory: default_memory(), shards: 1,
            hint_bytes: 1 << 30, hint_age: std::time::Duration::from_secs(3600),
        };
        let ((stop, stopped), (announce, address)) = (oneshot::channel::<()>(), oneshot::channel());
        let ready =
            |node: &kvorum_server::Serving| _ = announce.send(node.ready.client.to_string());
        let shutdown = async { stopped.await.unwrap_or(()) };
        let node = std::thread::spawn(|| kvorum_server::serve(config.into(), &[], ready, shutdown));

        let client = Client::connect(Config::new([address.await?])).await?;
        println!("start {start} found {:?}", client.get("last-start").await?.value());
        client.put("last-start", start.to_string()).await?;
        drop(stop);
        let stopping = tokio::task::spawn_blocking(|| node.join());
        stopping.await?.map_err(|_| "the node panicked")??;
    }
    Ok(())
}
