//! The read-modify-write of a `causal` keyspace: read a key, merge its siblings, change the result,
//! and write that in their place.

use bytes::Bytes;

use crate::{Change, Client, DeleteOptions, Error, GetOptions, PutOptions};

impl Client {
    /// Replaces the values of a key in a `causal` keyspace with a function of them, and returns the
    /// value that was written or kept.
    ///
    /// If the key has siblings that differ, `merge` first makes one value of them; it gets the
    /// newest first. Each function runs at most once. A concurrent write is not lost, but becomes a
    /// sibling for the next merge. [`Change::Keep`] writes nothing, and so leaves the siblings.
    ///
    /// A union brings removed items back. The example `shopping_cart` has a merge that does not.
    ///
    /// ```no_run
    /// # async fn example(scores: kvorum_client::Client) -> Result<(), kvorum_client::Error> {
    /// use kvorum_client::{Bytes, Change};
    ///
    /// let longest = |siblings: &[Bytes]| {
    ///     siblings.iter().max_by_key(|streak| streak.len()).cloned().unwrap_or_default()
    /// };
    /// let extend = |streak: Option<&Bytes>| {
    ///     Change::Set([streak.map_or(&[][..], |streak| streak), b"*"].concat().into())
    /// };
    /// scores.merge_update("streak:ada", longest, extend).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// As [`Client::get`] and [`Client::put`]. [`Error::Config`] in a `strong` keyspace, which has
    /// [`Client::update`].
    pub async fn merge_update(
        &self,
        key: impl Into<Bytes>,
        merge: impl FnOnce(&[Bytes]) -> Bytes,
        change: impl FnOnce(Option<&Bytes>) -> Change,
    ) -> Result<Option<Bytes>, Error> {
        self.merge_update_with(key, merge, change, &PutOptions::new()).await
    }

    /// Like [`Client::merge_update`], with the given options for the write, apart from their
    /// context. The read has their consistency and timeout too.
    ///
    /// # Errors
    /// As [`Client::merge_update`].
    pub async fn merge_update_with(
        &self,
        key: impl Into<Bytes>,
        merge: impl FnOnce(&[Bytes]) -> Bytes,
        change: impl FnOnce(Option<&Bytes>) -> Change,
        options: &PutOptions,
    ) -> Result<Option<Bytes>, Error> {
        let key = key.into();
        let read = GetOptions::new().consistency(options.consistency).timeout(options.timeout);
        let got = self.get_with(key.clone(), &read).await?;
        // Without a context, the write would silently replace a concurrent one.
        if got.context.is_empty() {
            let why = "`merge_update` needs a `causal` keyspace; in a `strong` one, use `update`";
            return Err(Error::Config(why.to_owned()));
        }
        let mut siblings: Vec<Bytes> = Vec::new();
        for version in got.versions {
            if !siblings.contains(&version.value) {
                siblings.push(version.value);
            }
        }
        let merged = if siblings.len() > 1 { Some(merge(&siblings)) } else { siblings.pop() };
        match change(merged.as_ref()) {
            Change::Keep => Ok(merged),
            Change::Set(value) => {
                self.put_with(key, value.clone(), &options.clone().context(got.context)).await?;
                Ok(Some(value))
            }
            Change::Delete => {
                let delete = DeleteOptions::new()
                    .context(got.context)
                    .level(options.level)
                    .consistency(options.consistency)
                    .timeout(options.timeout);
                self.delete_with(key, &delete).await?;
                Ok(None)
            }
        }
    }
}
