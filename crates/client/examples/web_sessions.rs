//! Login sessions that expire by themselves: TTLs, batches and a scan.
//!
//! Usage: `cargo run --example web_sessions -- HOST:PORT`

use std::error::Error;
use std::time::Duration;

use kvorum_client::{Client, Config, NewKeyspace, PutOptions, ScanOptions};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let endpoint = std::env::args().nth(1).ok_or("usage: web_sessions HOST:PORT")?;
    println!("still logged in: {:?}", run(&endpoint).await?);
    Ok(())
}

/// Logs two users in and one of them out, and returns the users that remain.
pub(crate) async fn run(endpoint: &str) -> Result<Vec<String>, Box<dyn Error>> {
    let client = Client::connect(Config::new([endpoint])).await?;
    client.admin().create_keyspace(&NewKeyspace::new("sessions")).await?;
    let sessions = client.in_keyspace("sessions");

    let half_an_hour = PutOptions::new().ttl(Duration::from_secs(30 * 60));
    let logins = [("ada:laptop", "Ada"), ("ada:phone", "Ada"), ("grace:laptop", "Grace")];
    for result in sessions.put_many_with(logins, &half_an_hour).await {
        result?;
    }

    // A request extends its session by writing it again.
    if let Some(user) = sessions.get("grace:laptop").await?.value() {
        let written = sessions.put_with("grace:laptop", user.clone(), &half_an_hour).await?;
        println!("Grace's session expires at {:?} (Unix ms)", written.expires_at_ms);
    }

    // Ada logs out everywhere.
    let mut rows = sessions.scan_rows(ScanOptions::new().prefix("ada:").keys_only());
    while let Some(row) = rows.next_row().await? {
        sessions.delete(row.key).await?;
    }

    let mut users = Vec::new();
    for got in sessions.get_many(logins.map(|(id, _)| id)).await {
        users.extend(got?.value().map(|user| String::from_utf8_lossy(user).into_owned()));
    }
    Ok(users)
}
