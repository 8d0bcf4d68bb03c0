//! The pages of a listing, and the vote between repeated listings. Makes no connection.
//!
//! The listings of `object_store` are not used. They ignore `IsTruncated`, and so take the first
//! page of a server that pages by marker for the whole folder.

use std::collections::{BTreeMap, BTreeSet};

use chrono::{DateTime, Utc};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;

use super::failure::Failure;
use crate::storage::Object;

/// A page has 1,000 objects, so this allows for 300 TiB of packs.
const MAX_PAGES: usize = 20_000;
/// What Signature Version 4 encodes in a query.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// The objects of a folder, by name.
pub(super) type Objects = BTreeMap<String, Object>;

/// One listing of a folder, while its pages arrive.
pub(super) struct Listing {
    /// The folder's key, without a final slash.
    folder: String,
    /// `None` after the last page.
    next: Option<Cursor>,
    followed: BTreeSet<Cursor>,
    objects: Objects,
}

/// Where a page starts.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Cursor {
    Start,
    /// From `ListObjectsV2`.
    Token(String),
    /// From a server that knows only the first version of `ListObjects`.
    Marker(String),
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Page {
    #[serde(default)]
    is_truncated: bool,
    #[serde(default)]
    next_continuation_token: String,
    #[serde(default)]
    next_marker: String,
    #[serde(default)]
    contents: Vec<Entry>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Entry {
    key: String,
    size: u64,
    last_modified: DateTime<Utc>,
}

impl Listing {
    pub(super) fn new(folder: String) -> Self {
        Self {
            folder,
            next: Some(Cursor::Start),
            followed: BTreeSet::new(),
            objects: Objects::new(),
        }
    }

    /// The query that requests the next page; `None` if the listing is complete.
    pub(super) fn next_query(&self) -> Option<String> {
        let encode = |text: &str| utf8_percent_encode(text, RESERVED).to_string();
        let position = match self.next.as_ref()? {
            Cursor::Start => "list-type=2".to_owned(),
            Cursor::Token(token) => format!("list-type=2&continuation-token={}", encode(token)),
            Cursor::Marker(marker) => format!("marker={}", encode(marker)),
        };
        Some(format!("{position}&delimiter=%2F&prefix={}%2F", encode(&self.folder)))
    }

    /// Adds the page that [`Self::next_query`] has requested.
    pub(super) fn add(&mut self, page: Page) -> Result<(), Failure> {
        self.next = page.next_cursor()?;
        if let Some(cursor) = &self.next {
            // A server that ignores the cursor sends the same page forever.
            let is_new = self.followed.insert(cursor.clone());
            if !is_new || self.followed.len() > MAX_PAGES {
                return Err(Failure::IncompleteListing);
            }
        }
        for entry in page.contents {
            let name = entry.key.rsplit('/').next().unwrap_or_default();
            // Consoles mark a folder with an empty object that has its name.
            if name.is_empty() || entry.key == self.folder {
                continue;
            }
            let modified_ms = entry.last_modified.timestamp_millis().try_into().unwrap_or(0);
            let object = Object { name: name.to_owned(), size: entry.size, modified_ms };
            self.objects.insert(name.to_owned(), object);
        }
        Ok(())
    }

    pub(super) fn into_objects(self) -> Objects {
        self.objects
    }
}

impl Page {
    pub(super) fn parse(body: &[u8]) -> Result<Self, Failure> {
        let malformed = || Failure::Malformed("it is not a whole listing".to_owned());
        // Every field is optional, so a web page would pass for an empty listing.
        if !String::from_utf8_lossy(body).contains("ListBucketResult") {
            return Err(malformed());
        }
        quick_xml::de::from_reader(body).map_err(|_| malformed())
    }

    fn next_cursor(&self) -> Result<Option<Cursor>, Failure> {
        if !self.next_continuation_token.is_empty() {
            return Ok(Some(Cursor::Token(self.next_continuation_token.clone())));
        }
        if !self.is_truncated {
            return Ok(None);
        }
        if !self.next_marker.is_empty() {
            return Ok(Some(Cursor::Marker(self.next_marker.clone())));
        }
        match self.contents.last() {
            Some(last) => Ok(Some(Cursor::Marker(last.key.clone()))),
            None => Err(Failure::IncompleteListing),
        }
    }
}

/// The objects that at least two of three successive listings have. An object that did not change
/// meanwhile is right even if one listing is wrong.
pub(super) fn majority(listings: [Objects; 3]) -> Vec<Object> {
    let mut sightings: BTreeMap<String, Vec<Object>> = BTreeMap::new();
    for (name, object) in listings.into_iter().flatten() {
        sightings.entry(name).or_default().push(object);
    }
    let mut objects = Vec::new();
    for seen in sightings.values() {
        match &seen[..] {
            [first, second, ..] if first == second => objects.push(first.clone()),
            [_, .., latest] => objects.push(latest.clone()),
            _ => {}
        }
    }
    objects
}
