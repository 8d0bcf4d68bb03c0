//! Reads several runs as one, in which each key has the entry of the newest run that lists it.

use bytes::Bytes;
use futures_util::future::try_join_all;

use super::reader::RunReader;
use crate::format::index::IndexEntry;
use crate::format::manifest::Run;
use crate::{Error, Repository};

#[derive(Debug, Clone)]
pub(crate) struct Merged {
    repository: Repository,
    /// Newest first.
    readers: Vec<RunReader>,
    is_started: bool,
    /// The reader whose entry is the current one.
    current: Option<usize>,
}

impl Merged {
    /// `runs` are oldest first. Nothing is read before the first call of [`Self::advance`].
    pub(crate) fn new(repository: &Repository, runs: &[Run]) -> Merged {
        let readers = runs.iter().rev().map(RunReader::new).collect();
        Merged { repository: repository.clone(), readers, is_started: false, current: None }
    }

    /// The current entry; `None` at the end.
    pub(crate) fn entry(&self) -> Option<&IndexEntry> {
        self.readers[self.current?].head.as_ref()
    }

    /// The values of the current entry.
    pub(crate) async fn values(&mut self) -> Result<Vec<Bytes>, Error> {
        let Some(current) = self.current else { return Ok(Vec::new()) };
        self.readers[current].values(&self.repository).await
    }

    /// Moves to the next key, which may be a deleted one. Not cancel safe.
    pub(crate) async fn advance(&mut self) -> Result<(), Error> {
        if let Some(key) = self.entry().map(|entry| entry.key.clone()) {
            for reader in &mut self.readers {
                if reader.head.as_ref().is_some_and(|head| head.key == key) {
                    reader.advance(&self.repository).await?;
                }
            }
        } else if !std::mem::replace(&mut self.is_started, true) {
            try_join_all(self.readers.iter_mut().map(|it| it.advance(&self.repository))).await?;
        }
        let heads = self.readers.iter().enumerate();
        let keys = heads.filter_map(|(at, reader)| Some((&reader.head.as_ref()?.key, at)));
        self.current = keys.min().map(|(_, at)| at);
        Ok(())
    }

    /// Moves to the next key that exists.
    pub(crate) async fn advance_to_live(&mut self) -> Result<(), Error> {
        loop {
            self.advance().await?;
            if !self.entry().is_some_and(IndexEntry::is_deletion) {
                return Ok(());
            }
        }
    }
}
