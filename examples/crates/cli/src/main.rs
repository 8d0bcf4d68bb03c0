//! Sets a maintenance flag that expires, and reports errors as `kvctl` does.

use std::process::ExitCode;

use kvorum_cli::{Exit, Failure, Program, duration, print};
use kvorum_client::{Client, Config, PutOptions};

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let period = std::env::args().nth(1).unwrap_or("1m 30s".into());
    Program("kvmaintenance").end(run(&period).await)
}

async fn run(period: &str) -> Result<(), Failure> {
    let period = duration::parse(period).map_err(|message| Failure::new(Exit::Usage, message))?;
    let endpoints = std::env::var("KVORUM_ENDPOINT")
        .map_err(|_| Failure::new(Exit::Usage, "set KVORUM_ENDPOINT"))?;
    let client = Client::connect(Config::new(endpoints.split(',')))
        .await
        .map_err(|error| Failure::of("connect", &error))?;
    client
        .put_with("maintenance", "on", &PutOptions::new().ttl(period))
        .await
        .map_err(|error| Failure::of("set the flag", &error))?;
    print(format!("maintenance is on for {} seconds\n", period.as_secs()))
}
