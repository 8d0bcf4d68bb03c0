//! One interface to the watches of Kvorum and etcd.

use bytes::Bytes;
use kvorum_client::{Client, Watch, WatchError, WatchOptions};

use super::store::Store;
use crate::Error;

/// An established watch of all records.
pub(crate) enum Watcher {
    Kvorum {
        watch: Box<Watch>,
        client: Client,
        prefix: String,
    },
    #[cfg(feature = "etcd")]
    Etcd(Box<super::etcd::Watch>),
}

impl Watcher {
    /// Watches the keys that start with `prefix`, which is followed by digits.
    pub(crate) async fn open(store: &Store, prefix: String) -> Result<Watcher, Error> {
        match store {
            Store::Kvorum(client) => {
                let watch = client.watch(WatchOptions::new().prefix(prefix.clone())).await;
                let watch = Box::new(watch.map_err(Error::watch)?);
                Ok(Watcher::Kvorum { watch, client: client.clone(), prefix })
            }
            #[cfg(feature = "etcd")]
            Store::Etcd(etcd) => match etcd.watch(prefix.clone(), prefix + ":").await {
                Ok(watch) => Ok(Watcher::Etcd(Box::new(watch))),
                Err(error) => Err(Error::Unavailable(format!("cannot watch: {error}"))),
            },
            _ => Err(Error::Invalid("the target does not support watches".into())),
        }
    }

    /// The values that the next response delivers.
    pub(crate) async fn next_values(&mut self) -> Result<Vec<Bytes>, String> {
        match self {
            Watcher::Kvorum { watch, client, prefix } => match watch.next_batch().await {
                Ok(events) => {
                    Ok(events.into_iter().filter_map(|event| Some(event.value?.value)).collect())
                }
                // A range has moved, for example. The puts in between count as undelivered.
                Err(WatchError::Expired { .. }) => {
                    let reopened = client.watch(WatchOptions::new().prefix(prefix.clone())).await;
                    **watch = reopened.map_err(|error| error.to_string())?;
                    Ok(Vec::new())
                }
                Err(error) => Err(error.to_string()),
            },
            #[cfg(feature = "etcd")]
            Watcher::Etcd(watch) => watch.next_values().await,
        }
    }
}
