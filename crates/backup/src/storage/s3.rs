//! Objects in an S3-compatible bucket. `object_store` signs the requests, and builds all but
//! listings. Only the plainest are used: no multipart upload, conditional write, bulk delete or
//! checksum trailer.

mod cache;
mod connect;
mod failure;
mod listing;
mod profile;
mod retry;
mod role;
mod settings;
#[cfg(test)]
mod tests;
mod transport;

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use bytes::Bytes;
use object_store::aws::{AmazonS3, AmazonS3Builder, AwsAuthorizer, AwsCredential, Checksum};
use object_store::client::HttpRequestBody;
use object_store::path::Path;
use object_store::{ObjectStoreExt, PutPayload, RetryConfig, StaticCredentialProvider};
use tokio::time::Instant;

use self::cache::Cache;
use self::connect::Connector;
use self::failure::Failure;
use self::listing::{Listing, Objects, Page};
use self::retry::Retries;
use self::role::Role;
use self::settings::{Settings, Source, fit_in_headers};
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
    transport: Transport,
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
            Source::Role(issuer) => {
                let role = Role::new(issuer.clone(), transport.clone());
                AmazonS3Builder::new().with_credentials(Arc::new(role))
            }
            Source::Metadata { endpoint } => {
                AmazonS3Builder::new().with_metadata_endpoint(endpoint)
            }
        };
        let builder = builder
            .with_bucket_name(&path.bucket)
            .with_region(&settings.region)
            .with_endpoint(&settings.endpoint)
            .with_virtual_hosted_style_request(false)
            .with_disable_bulk_delete(true)
            .with_retry(RetryConfig { max_retries: 0, ..RetryConfig::default() })
            .with_http_connector(transport.clone());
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
            transport,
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
        let probe = || async {
            match self.store.head(key).await.map_err(Failure::from) {
                Ok(_) => return Ok(()),
                // A response to HEAD has no body, and so no error code. Only a GET can tell a
                // missing object from a gateway's 404.
                Err(Failure::Status { .. }) => {}
                Err(failure) => return Err(failure),
            }
            self.store.get(key).await?;
            Ok(())
        };
        match self.request("read", name, probe).await {
            Err(error) if error.is_not_found() => Ok(false),
            outcome => outcome.map(|()| true),
        }
    }

    /// Unlike objects, listings have no checksum, and a name that one lacks would pass for a backup
    /// that does not exist. So a listing counts only as far as another confirms it.
    pub(super) async fn list(&self, folder: &str) -> Result<Vec<Object>, StorageError> {
        let first = self.list_once(folder).await?;
        let second = self.list_once(folder).await?;
        if first == second {
            return Ok(second.into_values().collect());
        }
        let third = self.list_once(folder).await?;
        Ok(listing::majority([first, second, third]))
    }

    pub(super) async fn delete(&self, name: &str) -> Result<(), StorageError> {
        let key = &self.key(name)?;
        let delete = || async { Ok(self.store.delete(key).await?) };
        let outcome = self.request("delete", name, delete).await;
        self.cache.remove(name);
        outcome.or_else(|error| if error.is_not_found() { Ok(()) } else { Err(error) })
    }

    async fn list_once(&self, folder: &str) -> Result<Objects, StorageError> {
        let mut listing = Listing::new(self.key(folder)?.into());
        while let Some(query) = listing.next_query() {
            let page = self.request("list", folder, || self.page(&query)).await?;
            listing.add(page).map_err(|failure| self.error("list", folder, &failure))?;
        }
        Ok(listing.into_objects())
    }

    async fn page(&self, query: &str) -> Result<Page, Failure> {
        let url = format!("{}/{}?{query}", self.settings.endpoint, self.path.bucket);
        let mut request = http::Request::get(url).body(HttpRequestBody::empty())?;
        let credential = self.credential().await?;
        AwsAuthorizer::new(&credential, "s3", &self.settings.region)
            .try_authorize(&mut request, None)?;
        Page::parse(self.transport.exchange(request).await?.body())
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
            let failure = match self.credential().await {
                Err(failure) => failure,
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
                _ => return Err(self.error(action, name, &failure)),
            }
        }
    }

    async fn credential(&self) -> Result<Arc<AwsCredential>, Failure> {
        let cause = match self.store.credentials().get_credential().await {
            Ok(keys) if fit_in_headers(&keys.key_id, keys.token.as_deref()) => return Ok(keys),
            Ok(_) => Failure::Malformed("the keys have invalid characters".to_owned()),
            Err(error) => error.into(),
        };
        Err(Failure::Credentials(Box::new(cause)))
    }

    fn error(&self, action: &str, name: &str, failure: &Failure) -> StorageError {
        let (kind, reason) = failure.explain(action, &self.path.bucket, &self.settings);
        StorageError::new(kind, format!("cannot {action} {}/{name}: {reason}", self.path))
    }

    fn key(&self, name: &str) -> Result<Path, StorageError> {
        // A leading slash is dropped, so an empty prefix needs no special case.
        Path::parse(format!("{}/{name}", self.path.prefix))
            .map_err(|error| StorageError::usage(format!("cannot use {}: {error}", self.path)))
    }
}
