//! Archives a log to a file, and then deletes last year's lines from the cluster.

use kvorum_bulk::{Destination, Export, StopSignal};
use kvorum_bulk::{count_keys, delete_keys, find_keyspace};
use kvorum_client::{Client, Config, DeleteOptions, NewKeyspace, ScanOptions};
use kvorum_dump::OutputFormat;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let endpoints = std::env::var("KVORUM_ENDPOINT")?;
    let client = Client::connect(Config::new(endpoints.split(','))).await?;
    client.admin().create_keyspace(&NewKeyspace::new("logs")).await?;
    let logs = client.in_keyspace("logs");
    for (day, line) in [("2025-03-01", "start"), ("2025-11-30", "stop"), ("2026-01-02", "start")] {
        logs.put(day, line).await?;
    }

    let keyspace = find_keyspace(&logs).await?.ok_or("no such keyspace")?;
    let file = Destination::File { path: "logs.jsonl".into(), resume: false };
    let export = Export::open(&logs, keyspace, None, OutputFormat::Jsonl, file).await?;
    let (_handle, stop) = StopSignal::channel();
    export.run(stop, |_| {}).await?;
    println!("archived {} lines", std::fs::read_to_string("logs.jsonl")?.lines().count());

    let last_year = ScanOptions::new().prefix("2025-");
    println!("deleted {}", delete_keys(&logs, last_year, &DeleteOptions::new()).await?);
    println!("{} left", count_keys(&logs, ScanOptions::new()).await?);
    Ok(())
}
