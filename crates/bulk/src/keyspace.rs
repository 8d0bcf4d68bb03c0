//! Looks up the keyspace of a bulk operation, retrying through a short outage.

use kvorum_client::{CacheSettings, Client, Error, Keyspace, KeyspaceAlteration, NewKeyspace};

use crate::Retries;

/// The number of databases of the Redis port, and the size limit that it gives their keyspaces.
const DATABASES: u8 = 16;
const DATABASE_PAIR_BYTES: u32 = 1 << 20;
const DATABASE_VALUE_BYTES: u32 = 64 << 20;

/// Returns the settings of the client's keyspace, or `None` if it does not exist.
///
/// # Errors
/// If no node responds within the client's timeout, retries included.
pub async fn find_keyspace(client: &Client) -> Result<Option<Keyspace>, Error> {
    let all = Retries::within(client.timeout()).run(|| client.admin().keyspaces()).await?;
    Ok(all.keyspaces.into_iter().find(|keyspace| keyspace.name == client.keyspace_name()))
}

/// Whether the Redis port serves the keyspace with this name: `db0` to `db15`.
#[must_use]
pub fn is_database(keyspace: &str) -> bool {
    database_number(keyspace).is_some()
}

pub(crate) fn database_number(keyspace: &str) -> Option<u8> {
    (0..DATABASES).find(|number| keyspace == format!("db{number}"))
}

/// Returns the keyspaces that the Redis port serves, in the order of their numbers.
///
/// # Errors
/// As [`find_keyspace`].
pub async fn find_databases(client: &Client) -> Result<Vec<Keyspace>, Error> {
    let all = Retries::within(client.timeout()).run(|| client.admin().keyspaces()).await?;
    let mut databases = all.keyspaces;
    databases.retain(|keyspace| is_database(&keyspace.name) && keyspace.is_strong());
    databases.sort_by_key(|keyspace| database_number(&keyspace.name));
    Ok(databases)
}

/// Like [`find_keyspace`], with the size limit. A missing [database](is_database) is created as the
/// Redis port would create it: `strong`, with the same limits and the node's `--redis-placement`.
///
/// # Errors
/// As [`find_keyspace`] and [`Admin::create_keyspace`](kvorum_client::Admin::create_keyspace).
pub async fn find_or_create_database(client: &Client) -> Result<Option<Keyspace>, Error> {
    let name = client.keyspace_name();
    match find_keyspace(client).await? {
        None if is_database(name) => {
            let new = NewKeyspace::new(name).mode("strong").max_pair_bytes(DATABASE_PAIR_BYTES);
            let created = client.admin().create_keyspace(&new).await?;
            if created.cache.max_value_bytes.is_none() {
                return Ok(Some(created));
            }
            // Only the node knows the placement.
            let mut cache = CacheSettings::default();
            cache.max_value_bytes = Some(DATABASE_VALUE_BYTES);
            let alteration = KeyspaceAlteration::new().cache(cache);
            client.admin().alter_keyspace(name, &alteration).await.map(Some)
        }
        found => Ok(found),
    }
}
