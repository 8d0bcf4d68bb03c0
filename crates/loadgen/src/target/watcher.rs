//! One interface to the watches of Kvorum and etcd.

use bytes::Bytes;
use kvorum_client::{Placement, Watch, WatchOptions};

use super::store::Store;
use crate::Error;

/// An established watch of all records.
pub(crate) enum Watcher {
    Kvorum(Box<Watch>),
    #[cfg(feature = "etcd")]
    Etcd(Box<super::etcd::Watch>),
}

impl Watcher {
    pub(crate) async fn open(store: &Store, placement: Placement) -> Result<Watcher, Error> {
        match store {
            Store::Kvorum(client) => {
                let prefix = if placement == Placement::Tag { "{user" } else { "user" };
                let watch = client.watch(WatchOptions::new().prefix(prefix)).await;
                Ok(Watcher::Kvorum(Box::new(watch.map_err(Error::watch)?)))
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
            Watcher::Kvorum(watch) => {
                let events = watch.next_batch().await.map_err(|error| error.to_string())?;
                Ok(events.into_iter().filter_map(|event| Some(event.value?.value)).collect())
            }
            #[cfg(feature = "etcd")]
            Watcher::Etcd(watch) => watch.next_values().await,
        }
    }
}
