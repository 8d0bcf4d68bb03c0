//! Objects in an S3-compatible bucket. `object_store` builds and signs the requests. Only the
//! plainest are used: no multipart upload, conditional write, bulk delete or checksum trailer.

mod cache;
mod connect;
mod failure;
mod profile;
mod retry;
mod settings;
#[cfg(test)]
mod tests;
mod transport;

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use bytes::Bytes;
use object_store::aws::{AmazonS3, AmazonS3Builder, AwsCredential, Checksum};
use object_store::path::Path;
use object_store::{
    ObjectStore, ObjectStoreExt, PutPayload, RetryConfig, StaticCredentialProvider,
};
use tokio::time::Instant;

use self::cache::Cache;
use self::connect::Connector;
use self::failure::Failure;
use self::retry::Retries;
use self::settings::{Settings, Source};
use self::transport::Transport;
use super::location::BucketPath;
use super::{Object, StorageError, StorageErrorKind, StorageOptions, copy_range};

/// Three packs.
const CACHE_BYTES: u64 = 48 << 20;
/// An upload is handed to the transport in chunks, so that it can see progress.
const CHUNK_BYTES: usize = 64 << 10;

pub(super) struct Bucket {
    store: AmazonS3,
    /// Adds a checksum header to uploads. Object Lock requires it, but not all servers accept it.
    checksum_store: AmazonS3,
    /// Whether the server has refused an upload without that header, and accepted it with one.
    needs_checksum: AtomicBool,
    path: BucketPath,
    settings: Settings,
    /// Whether a request has succeeded. Until then a failure is probably a wrong setting.
    has_worked: Arc<AtomicBool>,
    /// Whether the server has failed a ranged read of an object that it can send whole.
    lacks_ranges: AtomicBool,
    cache: Cache,
    /// Held while an object is read for the cache, so that concurrent readers fetch it once.
    filling: tokio::sync::Mutex<()>,
}

impl Bucket {
    pub(super) fn open(
        path: &BucketPath,
        options: &StorageOptions,
        variable: &dyn Fn(&str) -> Option<String>,
    ) -> Result<Self, StorageError> {
        let settings = Settings::resolve(options, variable)?;
        let has_worked = Arc::default();
        let transport = Transport::new(Connector::new(&settings)?, Arc::clone(&has_worked));
        // Never `from_env`: without keys it falls back to the instance metadata service.
        let builder = match &settings.credentials {
            Source::Keys(keys) => {
                let credential = AwsCredential {
                    key_id: keys.id.clone(),
                    secret_key: keys.secret.clone(),
                    token: keys.token.clone(),
                };
                let provider = Arc::new(StaticCredentialProvider::new(credential));
                AmazonS3Builder::new().with_credentials(provider)
            }
            Source::Instance(config) => {
                config.iter().fold(AmazonS3Builder::new(), |builder, (key, value)| {
                    builder.with_config(*key, value)
                })
            }
        };
        let builder = builder
            .with_bucket_name(&path.bucket)
            .with_region(&settings.region)
            .with_endpoint(&settings.endpoint)
            .with_virtual_hosted_style_request(false)
            .with_disable_bulk_delete(true)
            .with_retry(RetryConfig { max_retries: 0, ..RetryConfig::default() })
            .with_http_connector(transport);
        let invalid = |error| StorageError::usage(format!("cannot open {path}: {error}"));
        let store = builder.clone().build().map_err(invalid)?;
        let checksum_store = builder
            .with_credentials(Arc::clone(store.credentials()))
            .with_checksum_algorithm(Checksum::SHA256)
            .build()
            .map_err(invalid)?;
        Ok(Self {
            store,
            checksum_store,
            needs_checksum: AtomicBool::new(false),
            path: path.clone(),
            settings,
            has_worked,
            lacks_ranges: AtomicBool::new(false),
            cache: Cache::new(CACHE_BYTES),
            filling: tokio::sync::Mutex::default(),
        })
    }

    pub(super) fn path(&self) -> &BucketPath {
        &self.path
    }

    pub(super) async fn put(&self, name: &str, data: Bytes) -> Result<(), StorageError> {
        let key = &self.key(name)?;
        let chunks = data.chunks(CHUNK_BYTES).map(|chunk| data.slice_ref(chunk));
        let payload: PutPayload = chunks.collect();
        let outcome = self.request("write", name, || self.upload(key, &payload)).await;
        self.cache.remove(name);
        outcome
    }

    pub(super) async fn get(&self, name: &str) -> Result<Bytes, StorageError> {
        let key = &self.key(name)?;
        self.request("read", name, || async { Ok(self.store.get(key).await?.bytes().await?) }).await
    }

    pub(super) async fn get_range(
        self: &Arc<Self>,
        name: &str,
        range: Range<u64>,
    ) -> Result<Bytes, StorageError> {
        if range.is_empty() {
            return Ok(Bytes::new());
        }
        if !self.lacks_ranges.load(Relaxed)
            && let Some(part) = self.part(name, &range).await?
        {
            return Ok(part);
        }
        let object = match self.cache.get(name) {
            Some(object) => object,
            // In a task, so that a reader that is not being polled cannot hold up the others.
            None => {
                tokio::spawn(Arc::clone(self).fill(name.to_owned())).await.map_err(|error| {
                    StorageError::new(
                        StorageErrorKind::Other,
                        format!("cannot read {name}: {error}"),
                    )
                })??
            }
        };
        // The range is to blame only if it fails again, now that the whole object has been read.
        if !self.lacks_ranges.load(Relaxed) {
            match self.part(name, &range).await? {
                Some(_) => self.cache.remove(name),
                None => self.lacks_ranges.store(true, Relaxed),
            }
        }
        Ok(copy_range(&object, &range))
    }

    pub(super) async fn exists(&self, name: &str) -> Result<bool, StorageError> {
        let key = &self.key(name)?;
        match self.request("read", name, || async { Ok(self.store.head(key).await?) }).await {
            Err(error) if error.is_not_found() => Ok(false),
            outcome => outcome.map(|_| true),
        }
    }

    pub(super) async fn list(&self, folder: &str) -> Result<Vec<Object>, StorageError> {
        let key = &self.key(folder)?;
        let list = || async { Ok(self.store.list_with_delimiter(Some(key)).await?) };
        let listed = self.request("list", folder, list).await?.objects.into_iter();
        // Consoles mark a folder with an empty object that has its name.
        let objects = listed.filter(|object| object.location != *key).map(|object| Object {
            name: object.location.filename().unwrap_or_default().to_owned(),
            size: object.size,
            modified_ms: object.last_modified.timestamp_millis().try_into().unwrap_or(0),
        });
        Ok(objects.collect())
    }

    pub(super) async fn delete(&self, name: &str) -> Result<(), StorageError> {
        let key = &self.key(name)?;
        let delete = || async { Ok(self.store.delete(key).await?) };
        let outcome = self.request("delete", name, delete).await;
        self.cache.remove(name);
        outcome.or_else(|error| if error.is_not_found() { Ok(()) } else { Err(error) })
    }

    async fn upload(&self, key: &Path, payload: &PutPayload) -> Result<(), Failure> {
        if !self.needs_checksum.load(Relaxed) {
            match self.store.put(key, payload.clone()).await.map_err(Failure::from) {
                Err(failure) if failure.may_need_checksum() => {}
                outcome => return outcome.map(drop),
            }
        }
        self.checksum_store.put(key, payload.clone()).await?;
        self.needs_checksum.store(true, Relaxed);
        Ok(())
    }

    /// `None` if the read failed in a way that a server without ranges would cause.
    async fn part(&self, name: &str, range: &Range<u64>) -> Result<Option<Bytes>, StorageError> {
        let key = &self.key(name)?;
        let read = || async {
            match self.store.get_range(key, range.clone()).await.map_err(Failure::from) {
                Err(failure) if failure.is_past_the_end() => Ok(Some(Bytes::new())),
                Err(failure) if failure.may_be_due_to_range() => Ok(None),
                outcome => outcome.map(Some),
            }
        };
        self.request("read", name, read).await
    }

    async fn fill(self: Arc<Self>, name: String) -> Result<Bytes, StorageError> {
        let _filling = self.filling.lock().await;
        if let Some(object) = self.cache.get(&name) {
            return Ok(object);
        }
        let object = self.get(&name).await?;
        self.cache.insert(name, object.clone());
        Ok(object)
    }

    /// Repeats `attempt` while it fails transiently. Every request here is idempotent.
    async fn request<T, F: Future<Output = Result<T, Failure>>>(
        &self,
        action: &str,
        name: &str,
        attempt: impl Fn() -> F,
    ) -> Result<T, StorageError> {
        let mut retries = Retries::new(self.settings.max_attempts);
        loop {
            let started = Instant::now();
            // Credentials are cached. Asking first tells their failures from the bucket's.
            let failure = match self.store.credentials().get_credential().await {
                Err(error) => Failure::Credentials(Box::new(error.into())),
                Ok(_) => match attempt().await {
                    Ok(value) => {
                        self.has_worked.store(true, Relaxed);
                        return Ok(value);
                    }
                    Err(failure) => failure,
                },
            };
            let random = getrandom::u32().unwrap_or_default();
            match retries.pause(self.has_worked.load(Relaxed), started.elapsed(), random) {
                Some(pause) if failure.is_transient() => tokio::time::sleep(pause).await,
                _ => {
                    let (kind, reason) = failure.explain(action, &self.path.bucket, &self.settings);
                    let message = format!("cannot {action} {}/{name}: {reason}", self.path);
                    return Err(StorageError::new(kind, message));
                }
            }
        }
    }

    fn key(&self, name: &str) -> Result<Path, StorageError> {
        // A leading slash is dropped, so an empty prefix needs no special case.
        Path::parse(format!("{}/{name}", self.path.prefix))
            .map_err(|error| StorageError::usage(format!("cannot use {}: {error}", self.path)))
    }
}
