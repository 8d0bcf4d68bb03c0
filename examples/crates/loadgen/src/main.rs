//! Smoke-tests a cluster with two short workloads, against a lax and an impossible objective.

use std::sync::Arc;
use std::time::Duration;

use kvorum_loadgen::Error;
use kvorum_loadgen::driver::{Benchmark, RunOptions, load};
use kvorum_loadgen::target::Target;
use kvorum_loadgen::workload::Dataset;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let endpoints = std::env::var("KVORUM_ENDPOINT")?;
    let (target, dataset) = (Target::new(endpoints.split(',')), Dataset::new(100));
    load(&target, dataset, 4.try_into()?, &(), |_| Ok::<_, Error>(())).await?;

    for workload in ["a", "c"] {
        let mut options = RunOptions::new(target.clone(), dataset, workload.parse()?);
        options.rate = Some("100".parse()?);
        options.duration = Some(Duration::from_secs(1));
        let mut run = Benchmark::new(options, Arc::new(()))?.run().await?;
        run.finish()?;
        for objective in ["p50<10s", "p50<1us"] {
            let holds = run.check(&[objective.parse()?]).is_ok();
            println!("workload {workload}: {objective} holds: {holds}");
        }
    }
    Ok(())
}
