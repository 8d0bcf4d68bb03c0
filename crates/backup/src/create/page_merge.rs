//! Reads the pages of paged values from several journals, in the order of their keys. Ids are
//! random, so each journal has some of every part of that order.

use std::collections::VecDeque;
use std::io;

use bytes::Bytes;

use super::cluster::Journal;
use super::source::{Page, Row};
use crate::Error;

/// A scan in progress. It holds at most one response of each journal.
#[derive(Debug)]
pub(super) struct PageMerge {
    readers: Vec<Reader>,
}

#[derive(Debug)]
struct Reader {
    /// Names the journal.
    key: Bytes,
    rows: VecDeque<Row>,
    /// Where its next request starts.
    after: Option<Bytes>,
    is_complete: bool,
}

impl PageMerge {
    pub(super) fn new(journals: &[Journal], after: Option<&Bytes>) -> PageMerge {
        let reader = |journal: &Journal| Reader {
            key: journal.key.clone(),
            rows: VecDeque::new(),
            after: after.cloned(),
            is_complete: false,
        };
        PageMerge { readers: journals.iter().map(reader).collect() }
    }

    /// The next pages. `read` takes the key of a journal, and the page to resume after.
    pub(super) async fn next<P, F: Future<Output = Result<Page<P>, Error>>>(
        &mut self,
        read: impl Fn(Bytes, Option<Bytes>) -> F,
    ) -> Result<Page<P>, Error> {
        for reader in &mut self.readers {
            while reader.needs_rows() {
                let page = read(reader.key.clone(), reader.after.take()).await?;
                reader.rows = page.rows.into();
                reader.is_complete = page.next.is_none();
                reader.after = page.next;
            }
        }
        let mut rows: Vec<Row> = Vec::new();
        // Once a journal's rows are used up, its next response may have the lowest key.
        while !self.readers.iter().any(Reader::needs_rows) {
            let Some(row) = self.pop_lowest() else {
                return Ok(Page { rows, next: None, snapshot: None });
            };
            if self.readers.iter().any(|reader| reader.first_key() == Some(&row.key)) {
                let why = "two journals of a keyspace have pages with the same id";
                return Err(Error::Encoding(io::Error::other(why)));
            }
            rows.push(row);
        }
        let next = rows.last().map(|row| row.key.clone());
        Ok(Page { rows, next, snapshot: None })
    }

    fn pop_lowest(&mut self) -> Option<Row> {
        let filled = self.readers.iter_mut().filter(|reader| !reader.rows.is_empty());
        filled.min_by(|left, right| left.first_key().cmp(&right.first_key()))?.rows.pop_front()
    }
}

impl Reader {
    fn first_key(&self) -> Option<&Bytes> {
        self.rows.front().map(|row| &row.key)
    }

    fn needs_rows(&self) -> bool {
        self.rows.is_empty() && !self.is_complete
    }
}
