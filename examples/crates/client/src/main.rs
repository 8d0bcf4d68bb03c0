//! Stores orders in a batch, cancels the empty ones, and adds up the rest with a scan.

use kvorum_client::{Client, Config, NewKeyspace, ScanOptions};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let endpoints = std::env::var("KVORUM_ENDPOINT")?;
    let client = Client::connect(Config::new(endpoints.split(','))).await?;
    client.admin().create_keyspace(&NewKeyspace::new("shop").mode("lww")).await?;
    let shop = client.in_keyspace("shop");
    for written in shop.put_many([("order:1", "30"), ("order:2", "0"), ("order:3", "12")]).await {
        written?;
    }

    let (mut empty, mut amounts) = (Vec::new(), Vec::new());
    let mut orders = shop.scan_rows(ScanOptions::new().prefix("order:"));
    while let Some(row) = orders.next_row().await? {
        match std::str::from_utf8(&row.versions[0].value)?.parse::<u32>()? {
            0 => empty.push(row.key),
            amount => amounts.push(amount),
        }
    }
    let cancelled: Result<Vec<_>, _> = shop.delete_many(empty).await.into_iter().collect();
    println!("cancelled {} order", cancelled?.len());
    println!("{} open orders, worth {}", amounts.len(), amounts.iter().sum::<u32>());

    let keys = ["order:1", "order:2"];
    for (key, got) in keys.iter().zip(shop.get_many(keys).await) {
        println!("{key} exists: {}", got?.value().is_some());
    }
    Ok(())
}
