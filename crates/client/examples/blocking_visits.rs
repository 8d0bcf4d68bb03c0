//! Threads that count page visits, without an async runtime.
//!
//! Usage: `cargo run --features blocking --example blocking_visits -- HOST:PORT`

use std::collections::BTreeMap;
use std::error::Error;
use std::thread;

use kvorum_client::blocking::Client;
use kvorum_client::{Bytes, Config, NewKeyspace, ScanOptions};

fn main() -> Result<(), Box<dyn Error>> {
    let endpoint = std::env::args().nth(1).ok_or("usage: blocking_visits HOST:PORT")?;
    println!("visits: {:?}", run(&endpoint)?);
    Ok(())
}

/// Counts three visits, and returns the counter of every page.
pub(crate) fn run(endpoint: &str) -> Result<BTreeMap<Bytes, Bytes>, Box<dyn Error>> {
    let client = Client::connect(Config::new([endpoint]))?;
    let keyspace = NewKeyspace::new("visits").mode("strong");
    client.call(async |client| client.admin().create_keyspace(&keyspace).await)?;
    let visits = client.in_keyspace("visits");

    let visitors = ["/", "/about", "/"].map(|page| {
        let visits = visits.clone();
        thread::spawn(move || visits.increment(page, 1))
    });
    for visitor in visitors {
        visitor.join().map_err(|_| "a thread panicked")??;
    }

    let mut counters = BTreeMap::new();
    for row in visits.scan_rows(ScanOptions::new()) {
        let row = row?;
        counters.extend(row.versions.into_iter().next().map(|newest| (row.key, newest.value)));
    }
    Ok(counters)
}
