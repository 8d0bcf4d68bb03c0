//! A member for a container, configured by its environment. It prints the members and its problems
//! whenever they change.
//!
//! ```sh
//! head -c 32 /dev/urandom > gossip.key
//! NAME=a KEY_FILE=gossip.key BIND=0.0.0.0:7946 SEEDS=a.example:7946 cargo run --example member
//! ```
//!
//! `SEEDS` are separated by commas. `ADVERTISE` is optional.

use std::env;
use std::error::Error;
use std::time::Duration;

use kvorum_tokio::Membership;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn Error>> {
    let required = |name| env::var(name).map_err(|_| format!("set the variable {name}"));
    let key = std::fs::read(required("KEY_FILE")?)?;
    let key = key.try_into().map_err(|_| "the key file must have exactly 32 bytes")?;
    let seeds = env::var("SEEDS").unwrap_or_default();
    let mut builder = Membership::builder(required("NAME")?, key)
        .bind(required("BIND")?)
        .seeds(seeds.split_terminator(','));
    if let Ok(address) = env::var("ADVERTISE") {
        builder = builder.advertise(address);
    }
    let membership = builder.join().await?;

    let mut printed = String::new();
    loop {
        let mut parts = Vec::new();
        for member in membership.members() {
            parts.push(format!("{} at {} is {}", member.name, member.address, member.state));
        }
        parts.extend(membership.problems().iter().map(ToString::to_string));
        let line = parts.join("; ");
        if line != printed {
            println!("{line}");
            printed = line;
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}
