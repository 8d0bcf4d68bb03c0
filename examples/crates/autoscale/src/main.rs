//! Keeps a cluster at a fixed size, and sees when a policy with less patience asks for a node.

use std::time::Duration;

use kvorum_autoscale::{Autoscaler, Decision, Policy};
use kvorum_client::{Client, Config};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let endpoints = std::env::var("KVORUM_ENDPOINT")?;
    let client = Client::connect(Config::new(endpoints.split(','))).await?;
    let status = client.admin().status().await?.status;

    for size in [3, 5] {
        let mut policy = Policy::new(size, size);
        policy.sustained_for = Duration::from_secs(10);
        let mut scaler = Autoscaler::new(policy);
        for now in [0, 5, 10].map(Duration::from_secs) {
            scaler.observe(now, &status)?;
            match scaler.decide(now, &status, &[]) {
                Decision::Add(_) => println!("size {size}, after {now:?}: add a node"),
                _ => println!("size {size}, after {now:?}: wait"),
            }
        }
    }
    Ok(())
}
