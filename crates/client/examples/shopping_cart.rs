//! A shopping cart in a `causal` keyspace: concurrent writes become siblings, which a reader
//! merges.
//!
//! Usage: `cargo run --example shopping_cart -- HOST:PORT`

use std::collections::BTreeSet;
use std::error::Error;

use kvorum_client::{Client, Config, Got, NewKeyspace, PutOptions};

const CART: &str = "ada";

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let endpoint = std::env::args().nth(1).ok_or("usage: shopping_cart HOST:PORT")?;
    let (before, after) = run(&endpoint).await?;
    println!("{} siblings, merged into {:?}", before.versions.len(), after.try_value()?);
    Ok(())
}

/// Returns the cart after two concurrent writes, and after a write that has seen both.
pub(crate) async fn run(endpoint: &str) -> Result<(Got, Got), Box<dyn Error>> {
    let client = Client::connect(Config::new([endpoint])).await?;
    client.admin().create_keyspace(&NewKeyspace::new("carts").mode("causal")).await?;
    let carts = client.in_keyspace("carts");

    // Two devices read the cart, and neither sees what the other adds.
    let (laptop, phone) = (carts.get(CART).await?, carts.get(CART).await?);
    add(&carts, &laptop, "milk").await?;
    add(&carts, &phone, "eggs").await?;

    let siblings = carts.get(CART).await?;
    add(&carts, &siblings, "tea").await?;
    Ok((siblings, carts.get(CART).await?))
}

/// Replaces the versions that were `seen` with their union and `item`. A union loses no addition,
/// but can bring back an item that was removed concurrently.
async fn add(carts: &Client, seen: &Got, item: &str) -> Result<(), Box<dyn Error>> {
    let mut items = BTreeSet::from([item]);
    for version in &seen.versions {
        items.extend(str::from_utf8(&version.value)?.split(','));
    }
    let replacing = PutOptions::new().context(seen.context.clone());
    carts.put_with(CART, Vec::from_iter(items).join(","), &replacing).await?;
    Ok(())
}
