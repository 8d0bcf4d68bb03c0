//! Takes a backup, deletes an invoice by mistake, and restores it in place.

use kvorum_backup::{CreateOptions, Repository, Restore, RestoreMode, RestoreOptions};
use kvorum_backup::{Selector, StopSignal, Storage, StorageOptions};
use kvorum_client::{Client, Config, NewKeyspace};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let endpoints = std::env::var("KVORUM_ENDPOINT")?;
    let client = Client::connect(Config::new(endpoints.split(','))).await?;
    client.admin().create_keyspace(&NewKeyspace::new("invoices")).await?;
    let invoices = client.in_keyspace("invoices");
    invoices.put("1001", "paid").await?;
    invoices.put("1002", "open").await?;

    let storage = Storage::open(&"backups".parse()?, &StorageOptions::default())?;
    let repository = Repository::new(storage, None);
    let (_handle, stop) = StopSignal::channel();
    repository.create(&client, &CreateOptions::default(), stop, |_| {}).await?;

    invoices.delete("1001").await?;
    println!("after the delete: {:?}", invoices.get("1001").await?.value());

    let mut options = RestoreOptions::default();
    options.keyspace = Some("invoices".into());
    options.mode = RestoreMode::Missing;
    let backup = repository.open(&Selector::Latest).await?;
    let restore = Restore::plan(&backup, &client, &options, |_| {}).await?;
    let (_handle, stop) = StopSignal::channel();
    restore.run(stop, |_| {}).await?;
    println!("after the restore: {:?}", invoices.get("1001").await?.value());
    Ok(())
}
