//! One interface to the watches of Kvorum and etcd.

use bytes::Bytes;
use kvorum_client::{Client, Placement, Watch, WatchError, WatchOptions};

use super::store::Store;
use crate::Error;

/// An established watch of all records.
pub(crate) enum Watcher {
    Kvorum {
        watch: Box<Watch>,
        client: Client,
        prefix: &'static str,
    },
    #[cfg(feature = "etcd")]
    Etcd(Box<super::etcd::Watch>),
}

impl Watcher {
    pub(crate) async fn open(store: &Store, placement: Placement) -> Result<Watcher, Error> {
        match store {
            Store::Kvorum(client) => {
                let prefix = if placement == Placement::Tag { "{user" } else { "user" };
                let watch = client.watch(WatchOptions::new().prefix(prefix)).await;
                let watch = Box::new(watch.map_err(Error::watch)?);
                Ok(Watcher::Kvorum { watch, client: client.clone(), prefix })
            }
            #[cfg(feature = "redis")]
            Store::Redis(_) => Err(Error::Invalid("Redis does not support watches".into())),
            #[cfg(feature = "etcd")]
            Store::Etcd(etcd) => match etcd.watch("user", "user:").await {
                Ok(watch) => Ok(Watcher::Etcd(Box::new(watch))),
                Err(error) => Err(Error::Unavailable(format!("cannot watch: {error}"))),
            },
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
                    let reopened = client.watch(WatchOptions::new().prefix(*prefix)).await;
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
