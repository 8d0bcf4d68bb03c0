//! The blocking client. Each call waits for the asynchronous call of the same name.

use super::runtime::Runtime;
use super::{Lock, Rows, Watch};
use crate::{
    Bytes, Change, Compared, Config, DeleteOptions, Error, Expected, GetOptions, Got, Incremented,
    LockOptions, OptimisticTransaction, PutOptions, RangeOptions, Row, ScanOptions, Transacted,
    Transaction, UpdateOptions, Updated, WatchError, WatchOptions, Written,
};

/// A client whose calls block. Clones share its sessions, and any number of threads may call it at
/// once. The calls behave and fail as those of [`crate::Client`] with the same names.
///
/// # Panics
/// A call that waits for the cluster panics in an async task; see the [module](super).
#[derive(Debug, Clone)]
pub struct Client {
    inner: crate::Client,
    runtime: Runtime,
}

/// Defines blocking methods that forward to the asynchronous ones.
macro_rules! forward {
    ($($(#[$doc:meta])* fn $name:ident($($argument:ident: $type:ty),*) -> $result:ty;)*) => {$(
        $(#[$doc])*
        #[doc = concat!("See [`crate::Client::", stringify!($name), "`].")]
        pub fn $name(&self, $($argument: $type),*) -> $result {
            self.runtime.block_on(self.inner.$name($($argument),*))
        }
    )*};
}

impl Client {
    /// Starts the client's thread, and connects.
    ///
    /// # Errors
    /// As [`crate::Client::connect`]. [`Error::Config`] if the thread cannot be started.
    pub fn connect(config: Config) -> Result<Client, Error> {
        let runtime = Runtime::start()?;
        Ok(Client { inner: runtime.block_on(crate::Client::connect(config))?, runtime })
    }

    /// Starts the client's thread, and connects on first use.
    ///
    /// # Errors
    /// [`Error::Config`].
    pub fn lazy(config: Config) -> Result<Client, Error> {
        let runtime = Runtime::start()?;
        Ok(Client { inner: runtime.block_on(async { crate::Client::lazy(config) })?, runtime })
    }

    /// Returns a client of another keyspace, which shares this one's thread and connections.
    #[must_use]
    pub fn in_keyspace(&self, name: impl Into<String>) -> Client {
        Client { inner: self.inner.in_keyspace(name), runtime: self.runtime.clone() }
    }

    /// Returns a client whose reads and writes yield to others; see [`crate::Client::bulk`].
    #[must_use]
    pub fn bulk(&self) -> Client {
        Client { inner: self.inner.bulk(), runtime: self.runtime.clone() }
    }

    /// Starts a scan that yields one row at a time.
    pub fn scan_rows(&self, options: ScanOptions) -> Rows {
        Rows { inner: self.inner.scan_rows(options), runtime: self.runtime.clone() }
    }

    /// Acquires a lock. Returns `None` if another client still holds it after
    /// [`LockOptions::wait`].
    ///
    /// # Errors
    /// As [`crate::Client::lock`].
    pub fn lock(
        &self,
        name: impl Into<Bytes>,
        options: &LockOptions,
    ) -> Result<Option<Lock>, Error> {
        let lock = self.runtime.block_on(self.inner.lock(name, options))?;
        Ok(lock.map(|inner| Lock { inner, runtime: self.runtime.clone() }))
    }

    /// Starts a watch.
    ///
    /// # Errors
    /// As [`crate::Client::watch`].
    pub fn watch(&self, options: WatchOptions) -> Result<Watch, WatchError> {
        let inner = self.runtime.block_on(self.inner.watch(options))?;
        Ok(Watch { inner, runtime: self.runtime.clone() })
    }

    /// Runs an async closure as one transaction. It must not call a blocking client.
    ///
    /// # Errors
    /// As [`crate::Client::transaction`].
    pub fn transaction<T, E: From<Error>>(
        &self,
        body: impl AsyncFnMut(&mut OptimisticTransaction) -> Result<T, E>,
    ) -> Result<T, E> {
        self.runtime.block_on(self.inner.transaction(body))
    }

    /// Waits for any other call of the asynchronous client, such as an operator's.
    ///
    /// ```no_run
    /// # fn example(client: kvorum_client::blocking::Client) -> Result<(), kvorum_client::Error> {
    /// let status = client.call(async |client| client.admin().status().await)?;
    /// # Ok(()) }
    /// ```
    pub fn call<T>(&self, call: impl AsyncFnOnce(&crate::Client) -> T) -> T {
        self.runtime.block_on(async { call(&self.inner).await })
    }

    forward! {
        /// Reads a key.
        fn get(key: impl Into<Bytes>) -> Result<Got, Error>;

        /// Like [`Client::get`], with the given options.
        fn get_with(key: impl Into<Bytes>, options: &GetOptions) -> Result<Got, Error>;

        /// Writes a key.
        fn put(key: impl Into<Bytes>, value: impl Into<Bytes>) -> Result<Written, Error>;

        /// Like [`Client::put`], with the given options.
        fn put_with(
            key: impl Into<Bytes>,
            value: impl Into<Bytes>,
            options: &PutOptions
        ) -> Result<Written, Error>;

        /// Deletes a key.
        fn delete(key: impl Into<Bytes>) -> Result<Written, Error>;

        /// Like [`Client::delete`], with the given options.
        fn delete_with(key: impl Into<Bytes>, options: &DeleteOptions) -> Result<Written, Error>;

        /// Reads a range of keys in order.
        fn range_rows(options: RangeOptions) -> Result<Vec<Row>, Error>;

        /// Reads many keys.
        fn get_many(keys: impl IntoIterator<Item = impl Into<Bytes>>) -> Vec<Result<Got, Error>>;

        /// Like [`Client::get_many`], with the given options.
        fn get_many_with(
            keys: impl IntoIterator<Item = impl Into<Bytes>>,
            options: &GetOptions
        ) -> Vec<Result<Got, Error>>;

        /// Writes many keys, not atomically.
        fn put_many(
            entries: impl IntoIterator<Item = (impl Into<Bytes>, impl Into<Bytes>)>
        ) -> Vec<Result<Written, Error>>;

        /// Like [`Client::put_many`], with the given options.
        fn put_many_with(
            entries: impl IntoIterator<Item = (impl Into<Bytes>, impl Into<Bytes>)>,
            options: &PutOptions
        ) -> Vec<Result<Written, Error>>;

        /// Deletes many keys, not atomically.
        fn delete_many(
            keys: impl IntoIterator<Item = impl Into<Bytes>>
        ) -> Vec<Result<Written, Error>>;

        /// Like [`Client::delete_many`], with the given options.
        fn delete_many_with(
            keys: impl IntoIterator<Item = impl Into<Bytes>>,
            options: &DeleteOptions
        ) -> Vec<Result<Written, Error>>;

        /// Stores a value if the key is as expected.
        fn compare_and_set(
            key: impl Into<Bytes>,
            expected: Expected,
            value: impl Into<Bytes>
        ) -> Result<Compared, Error>;

        /// Like [`Client::compare_and_set`], with the given options.
        fn compare_and_set_with(
            key: impl Into<Bytes>,
            expected: Expected,
            value: impl Into<Bytes>,
            options: &UpdateOptions
        ) -> Result<Compared, Error>;

        /// Deletes a key if it is as expected.
        fn compare_and_delete(key: impl Into<Bytes>, expected: Expected) -> Result<Compared, Error>;

        /// Like [`Client::compare_and_delete`], with the given options.
        fn compare_and_delete_with(
            key: impl Into<Bytes>,
            expected: Expected,
            options: &UpdateOptions
        ) -> Result<Compared, Error>;

        /// Runs a transaction.
        fn transact(transaction: &Transaction) -> Result<Transacted, Error>;

        /// Adds to a counter.
        fn increment(key: impl Into<Bytes>, amount: i64) -> Result<Incremented, Error>;

        /// Like [`Client::increment`], with the given options.
        fn increment_with(
            key: impl Into<Bytes>,
            amount: i64,
            options: &UpdateOptions
        ) -> Result<Incremented, Error>;

        /// Replaces a value with a function of it, which must not call a blocking client.
        fn update(
            key: impl Into<Bytes>,
            change: impl FnMut(Option<&Bytes>) -> Change
        ) -> Result<Updated, Error>;

        /// Like [`Client::update`], with the given options.
        fn update_with(
            key: impl Into<Bytes>,
            change: impl FnMut(Option<&Bytes>) -> Change,
            options: &UpdateOptions
        ) -> Result<Updated, Error>;

        /// Merges a key's siblings, and replaces them with a function of the result. Neither
        /// function may call a blocking client.
        fn merge_update(
            key: impl Into<Bytes>,
            merge: impl FnOnce(&[Bytes]) -> Bytes,
            change: impl FnOnce(Option<&Bytes>) -> Change
        ) -> Result<Option<Bytes>, Error>;

        /// Like [`Client::merge_update`], with the given options.
        fn merge_update_with(
            key: impl Into<Bytes>,
            merge: impl FnOnce(&[Bytes]) -> Bytes,
            change: impl FnOnce(Option<&Bytes>) -> Change,
            options: &PutOptions
        ) -> Result<Option<Bytes>, Error>;
    }
}
