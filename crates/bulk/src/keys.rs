//! Counts or deletes the keys that a scan finds. Neither is a snapshot or a transaction.

use kvorum_client::{Bytes, Client, DeleteOptions, Error, Scan, ScanOptions, TypedPage};
use tokio::task::JoinSet;

use crate::Retries;

const MAX_IN_FLIGHT: usize = 64;

/// A bulk delete stopped early. Repeating it deletes the remaining keys.
#[derive(Debug, thiserror::Error)]
#[error("stopped after deleting {deleted} keys")]
#[non_exhaustive]
pub struct DeleteError {
    /// The key whose delete failed; none if the scan failed.
    pub key: Option<Bytes>,
    /// The first failure.
    pub source: Error,
    /// The number of keys that were deleted.
    pub deleted: u64,
    /// The number of deletes whose outcome is unknown.
    pub indeterminate: u64,
}

/// Counts the keys of a scan, without fetching their values.
///
/// # Errors
/// If a page cannot be read.
pub async fn count_keys(client: &Client, scan: ScanOptions) -> Result<u64, Error> {
    let mut scan = client.bulk().scan(scan.keys_only());
    let mut count = 0;
    while let Some(page) = next_page(&mut scan).await? {
        count += page.rows.iter().filter(|it| !it.row.versions.is_empty()).count() as u64;
    }
    Ok(count)
}

/// Deletes the keys of a scan, 64 at a time, and returns their number.
///
/// # Errors
/// After the first failure, once all deletes in flight have finished.
pub async fn delete_keys(
    client: &Client,
    scan: ScanOptions,
    options: &DeleteOptions,
) -> Result<u64, Box<DeleteError>> {
    let mut deletes = Deletes::default();
    let mut result = deletes.start_all(&client.bulk(), scan, options).await;
    // Deletes in flight may take effect despite the failure, so they are awaited and counted.
    while !deletes.in_flight.is_empty() {
        result = result.and(deletes.finish_one().await);
    }
    let Deletes { deleted, indeterminate, .. } = deletes;
    result
        .map_err(|(key, source)| Box::new(DeleteError { key, source, deleted, indeterminate }))?;
    Ok(deleted)
}

#[derive(Default)]
struct Deletes {
    in_flight: JoinSet<Result<(), Failed>>,
    deleted: u64,
    indeterminate: u64,
}

/// An error, and the key that it concerns.
type Failed = (Option<Bytes>, Error);

impl Deletes {
    async fn start_all(
        &mut self,
        client: &Client,
        scan: ScanOptions,
        options: &DeleteOptions,
    ) -> Result<(), Failed> {
        let mut scan = client.scan(scan.keys_only());
        while let Some(page) = next_page(&mut scan).await.map_err(|error| (None, error))? {
            let rows = page.rows.into_iter().map(|it| it.row);
            for row in rows.filter(|row| !row.versions.is_empty()) {
                if self.in_flight.len() >= MAX_IN_FLIGHT {
                    self.finish_one().await?;
                }
                let client = client.clone();
                let options = options.clone();
                self.in_flight.spawn(async move {
                    let result = delete(&client, &row.key, &options).await;
                    result.map_err(|error| (Some(row.key), error))
                });
            }
        }
        Ok(())
    }

    async fn finish_one(&mut self) -> Result<(), Failed> {
        let Some(joined) = self.in_flight.join_next().await else { return Ok(()) };
        let result = joined.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()));
        self.deleted += u64::from(result.is_ok());
        self.indeterminate += u64::from(matches!(result, Err((_, Error::Indeterminate { .. }))));
        result
    }
}

async fn next_page(scan: &mut Scan) -> Result<Option<TypedPage>, Error> {
    let mut retries = Retries::default();
    loop {
        match scan.next_typed_page().await {
            Ok(page) => return Ok(page),
            Err(error) => retries.wait_if_busy(error).await?,
        }
    }
}

async fn delete(client: &Client, key: &Bytes, options: &DeleteOptions) -> Result<(), Error> {
    let mut retries = Retries::default();
    let mut indeterminate = None;
    while let Err(error) = client.delete_with(key.clone(), options).await {
        if let Error::Indeterminate { endpoint, message } = &error {
            let (endpoint, message) = (endpoint.clone(), message.clone());
            indeterminate = Some(Error::Indeterminate { endpoint, message });
        }
        if let Err(last) = retries.wait_if_busy(error).await {
            // The rejection of a retry does not show that an earlier attempt had no effect.
            return Err(indeterminate.unwrap_or(last));
        }
    }
    Ok(())
}
