//! Turns the roots that a scan returns into their values, each as it was at one instant.
//!
//! The leader assembles a value of up to 1 MiB. The pages of a larger one are scanned while a watch
//! follows them. A page is then either in the feed, or was the same throughout.

use std::collections::VecDeque;
use std::io;
use std::pin::pin;

use kvorum_client::{
    Bytes, Client, Cursor, Error, GetOptions, Root, Scan, ScanOptions, TypedPage, TypedRow,
    WatchError, WatchEvent, WatchEventKind, WatchOptions,
};
use kvorum_redis::paged::StringRoot;

use crate::retries::{ATTEMPTS, Retries};
use crate::{InFlight, PageFile};

/// What a get counts towards the bytes in flight, which allows 16 at once.
const GET_BYTES: usize = 512 << 10;

/// Takes the next rows of a page that was read [with roots](ScanOptions::roots), up to about
/// 16 MiB. Roots are replaced by their keys' current values, unless those exceed 1 MiB. A key that
/// is gone by now has no versions.
///
/// # Errors
/// As [`Client::get`].
pub async fn flatten_next(
    client: &Client,
    rows: &mut VecDeque<TypedRow>,
) -> Result<Vec<TypedRow>, Error> {
    flatten_chosen(client, rows, |_| true).await
}

/// The same for an export. A get would not return the flags of a string, so those keep their roots.
pub(super) async fn flatten_collections(
    client: &Client,
    rows: &mut VecDeque<TypedRow>,
) -> Result<Vec<TypedRow>, Error> {
    flatten_chosen(client, rows, |root| !root.value_type.is_string()).await
}

async fn flatten_chosen(
    client: &Client,
    rows: &mut VecDeque<TypedRow>,
    is_chosen: fn(&Root) -> bool,
) -> Result<Vec<TypedRow>, Error> {
    let mut taken = Vec::new();
    let mut gets = InFlight::default();
    while gets.has_capacity(GET_BYTES)
        && let Some(typed) = rows.pop_front()
    {
        if root_of(&typed).as_ref().is_some_and(is_chosen) {
            let index = taken.len();
            let flat = flatten(client.clone(), typed.clone());
            gets.start(GET_BYTES, async move { (index, flat.await) });
        }
        taken.push(typed);
    }
    while let Some((index, flat)) = gets.next().await {
        taken[index] = flat?;
    }
    Ok(taken)
}

async fn flatten(client: Client, mut typed: TypedRow) -> Result<TypedRow, Error> {
    // This saves a get, which would also delay the key's eviction.
    if let Some(root) = root_of(&typed).filter(|root| root.value_type.is_string())
        && let Some(string) = StringRoot::decode(root.bytes, root.count)
        && let Some(value) = string.value()
    {
        typed.value_type = root.value_type;
        typed.row.versions[0].value = value.clone();
        return Ok(typed);
    }
    let mut retries = Retries::default();
    loop {
        match client.get_typed(typed.row.key.clone(), &GetOptions::new()).await {
            Ok(current) => {
                typed.value_type = current.value_type;
                typed.row.versions = current.got.versions;
                return Ok(typed);
            }
            Err(Error::Precondition { .. }) => return Ok(typed),
            Err(error) => retries.wait(error).await?,
        }
    }
}

/// A key's row, and the pages that it owned at the same instant.
pub(super) struct Snapshot {
    pub(super) typed: TypedRow,
    pub(super) pages: PageFile,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum Fault {
    #[error(transparent)]
    Cluster(#[from] Error),
    #[error(transparent)]
    Local(#[from] io::Error),
    #[error("it is replaced or changed faster than it can be read")]
    Overtaken,
}

impl From<WatchError> for Fault {
    fn from(error: WatchError) -> Fault {
        if let WatchError::Failed(error) = error { Fault::Cluster(error) } else { Fault::Overtaken }
    }
}

impl Snapshot {
    /// Reads a key of the partition that begins at `start`. `None` if the key is gone.
    pub(super) async fn take(
        client: &Client,
        start: &Cursor,
        key: &Bytes,
    ) -> Result<Option<Snapshot>, Fault> {
        for _ in 0..ATTEMPTS {
            match Snapshot::attempt(client, start, key).await {
                Err(Fault::Overtaken) => {}
                result => return result,
            }
        }
        Err(Fault::Overtaken)
    }

    async fn attempt(
        client: &Client,
        start: &Cursor,
        key: &Bytes,
    ) -> Result<Option<Snapshot>, Fault> {
        let under = |prefix: Bytes| ScanOptions::new().from(start.clone()).prefix(prefix);
        let of_key = || client.scan(under(key.clone()).limit(1).roots());
        let Some(first) = next_page(&mut of_key()).await? else { return Ok(None) };
        let Some(typed) = first.rows.into_iter().find(|typed| typed.row.key == *key) else {
            return Ok(None);
        };
        let mut copy = Snapshot { typed: typed.clone(), pages: PageFile::default() };
        let Some(root) = root_of(&copy.typed) else { return Ok(Some(copy)) };
        let mut latest = first.snapshot.ok_or(Fault::Overtaken)?;
        let options =
            WatchOptions::new().key(key.clone()).pages(root.page_prefix()).from(latest.clone());
        let mut retries = Retries::default();
        let mut watch = loop {
            match client.watch(options.clone()).await {
                Err(WatchError::Failed(error)) => retries.wait(error).await?,
                result => break result?,
            }
        };
        let mut scan = client.scan(under(root.page_prefix()).pages_of(key.clone()));
        loop {
            let mut next = pin!(next_page(&mut scan));
            let scanned = loop {
                tokio::select! {
                    scanned = &mut next => break scanned?,
                    events = watch.next_batch() => copy.apply(root.id, events?)?,
                }
            };
            let Some(scanned) = scanned else { break };
            latest = scanned.snapshot.ok_or(Fault::Overtaken)?;
            for TypedRow { row, .. } in scanned.rows {
                let number = page_number(&row.key)?;
                if let Some(page) = row.versions.first()
                    && copy.pages.get(number)?.is_none()
                {
                    copy.pages.put(number, &page.value)?;
                }
            }
        }
        // If the root has not changed, neither have its pages, and the watch would take a
        // heartbeat to show that.
        let current = next_page(&mut of_key()).await?;
        let is_unchanged = current.is_some_and(|page| page.rows.contains(&typed));
        while !is_unchanged && !watch.cursor().has_reached(&latest) {
            copy.apply(root.id, watch.next_batch().await?)?;
        }
        Ok(Some(copy))
    }

    fn apply(&mut self, extent_id: u128, events: Vec<WatchEvent>) -> Result<(), Fault> {
        for event in events {
            let value = event.value.ok_or(Fault::Overtaken)?;
            if event.kind == WatchEventKind::Page {
                self.pages.put(page_number(&event.key)?, &value.value)?;
            } else if Root::parse(event.value_type, &value.value)
                .is_some_and(|root| root.id == extent_id)
            {
                self.typed.row.versions = vec![value];
            } else {
                return Err(Fault::Overtaken);
            }
        }
        Ok(())
    }
}

pub(super) fn root_of(typed: &TypedRow) -> Option<Root> {
    Root::parse(typed.value_type, &typed.row.versions.first()?.value)
}

fn page_number(key: &[u8]) -> io::Result<u32> {
    let number = key.last_chunk().ok_or_else(|| io::Error::other("a page has no number"))?;
    Ok(u32::from_be_bytes(*number))
}

pub(crate) async fn next_page(scan: &mut Scan) -> Result<Option<TypedPage>, Error> {
    let mut retries = Retries::default();
    loop {
        match scan.next_typed_page().await {
            Ok(page) => return Ok(page),
            Err(error) => retries.wait(error).await?,
        }
    }
}
