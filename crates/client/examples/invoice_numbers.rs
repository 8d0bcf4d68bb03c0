//! A counter and a lock in a `strong` keyspace: concurrent workers draw distinct numbers, and one
//! holder at a time closes the books.
//!
//! Usage: `cargo run --example invoice_numbers -- HOST:PORT`

use std::error::Error;
use std::time::Duration;

use kvorum_client::{Client, Config, LockOptions, NewKeyspace};
use tokio::task::JoinSet;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let endpoint = std::env::args().nth(1).ok_or("usage: invoice_numbers HOST:PORT")?;
    println!("invoices: {:?}", run(&endpoint).await?);
    Ok(())
}

/// Returns the numbers that five workers have drawn.
pub(crate) async fn run(endpoint: &str) -> Result<Vec<i64>, Box<dyn Error>> {
    let client = Client::connect(Config::new([endpoint])).await?;
    client.admin().create_keyspace(&NewKeyspace::new("billing").mode("strong")).await?;
    let billing = client.in_keyspace("billing");

    let mut workers = JoinSet::new();
    for _ in 0..5 {
        let billing = billing.clone();
        workers.spawn(async move { billing.increment("invoice", 1).await });
    }
    let mut numbers = Vec::new();
    for drawn in workers.join_all().await {
        numbers.push(drawn?.value);
    }
    numbers.sort_unstable();

    let at_once = LockOptions::new().wait(Duration::ZERO);
    let lock = billing.lock("closing", &at_once).await?.ok_or("another process has the lock")?;
    println!("closing the books with fencing token {}", lock.token());
    lock.release().await?;
    Ok(numbers)
}
