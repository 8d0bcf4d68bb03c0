//! Exports the copies of journals that nodes have set aside. Their rows alone are stale, so each
//! journal is replayed first. Copies of one history fill each other's gaps.

use std::collections::BTreeMap;
use std::io;

use kvorum_client::{Bytes, Client, CopyRegister, JournalCopy};
use kvorum_dump::{Expiry, OutputFormat, Record, Value};
use kvorum_journal::history::Stamp;
use kvorum_journal::{Found, PageRow, Range, Salvage, Salvaged};
use kvorum_redis::Extent;
use prost::Message;

use crate::retries::Retries;
use crate::{DumpWriter, PageFile};

/// Lines are written once they reach this size.
const WRITE_BYTES: usize = 256 << 10;

/// The result of [`export_copies`].
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct CopySummary {
    /// The number of keys that were written, including expired ones.
    pub keys: u64,
    /// The keys that are left out, because pages of their values are missing or corrupt.
    pub incomplete: Vec<Bytes>,
    /// The partitions that lack committed entries, so that some of their values are stale.
    pub torn: Vec<u32>,
}

/// Why [`export_copies`] has failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CopyError {
    /// The copies do not belong together.
    #[error("the copies are of different keyspaces or histories; export them one by one")]
    Unrelated,
    /// A node has failed to read a copy.
    #[error(transparent)]
    Cluster(#[from] kvorum_client::Error),
    /// A copy cannot be decoded.
    #[error("{0}")]
    Corrupt(String),
    /// The output, or a temporary file, cannot be written.
    #[error(transparent)]
    Write(#[from] io::Error),
}

/// Writes the keys in copies of one keyspace as JSON Lines, partition by partition. Several copies
/// of a partition are merged.
///
/// # Errors
/// See [`CopyError`]. An unfinished file is removed.
pub async fn export_copies(
    client: &Client,
    copies: &[JournalCopy],
    writer: DumpWriter,
) -> Result<CopySummary, CopyError> {
    let mut journals: BTreeMap<u32, Journal<'_>> = BTreeMap::new();
    for copy in copies {
        let stamp = Stamp::decode(copy.stamp.clone()).ok().filter(|_| copy.slots > 0);
        let stamp = stamp.ok_or_else(|| CopyError::Corrupt("a stamp is corrupt".to_owned()))?;
        let first = || Journal { client, copies: Vec::new(), stamp: stamp.clone() };
        let journal = journals.entry(copy.partition).or_insert_with(first);
        if copy.keyspace != copies[0].keyspace || !journal.stamp.admit(&stamp) {
            return Err(CopyError::Unrelated);
        }
        journal.copies.push(copy);
    }
    let mut output = Output { writer, lines: Vec::new(), summary: CopySummary::default() };
    for journal in journals.values() {
        journal.export(&mut output).await?;
    }
    output.writer.write(output.lines).await?;
    output.writer.finish()?;
    Ok(output.summary)
}

/// At least one copy of a partition. All agree.
struct Journal<'a> {
    client: &'a Client,
    copies: Vec<&'a JournalCopy>,
    stamp: Stamp,
}

impl Journal<'_> {
    async fn export(&self, output: &mut Output) -> Result<(), CopyError> {
        let mut salvage = Salvage::new(self.copies[0].slots);
        let mut pages = PageFile::default();
        while let Some(step) = salvage.advance() {
            match step {
                Salvaged::Read(range) => {
                    let completed = salvage.complete(self.read(&range).await?);
                    completed.map_err(|corrupt| CopyError::Corrupt(corrupt.to_string()))?;
                }
                Salvaged::Pages(before, next) => {
                    for (number, page) in (before.count..).zip(next) {
                        pages.put(number, &page)?;
                    }
                }
                Salvaged::Rows(rows) => {
                    for row in rows {
                        output.add(row, core::mem::take(&mut pages)).await?;
                    }
                }
                Salvaged::Incomplete(key) => output.summary.incomplete.push(key),
                other => unreachable!("unknown step {other:?}"),
            }
        }
        if salvage.position() < self.stamp.progress().position {
            output.summary.torn.push(self.copies[0].partition);
        }
        Ok(())
    }

    /// The newest registers, as far as the pages of all copies reach.
    async fn read(&self, range: &Range) -> Result<Found, CopyError> {
        let mut all = Vec::new();
        let mut ends = Vec::new();
        for copy in &self.copies {
            let mut retries = Retries::default();
            let page = loop {
                let Range { start, end, reverse, .. } = range.clone();
                match self.client.admin().read_copy(copy, start, end, reverse).await {
                    Ok(page) => break page,
                    Err(error) => retries.wait(error).await?,
                }
            };
            ends.extend(page.registers.last().filter(|_| page.more).map(|last| last.name.clone()));
            all.extend(page.registers);
        }
        all.sort_by(|one, other| (&one.name, &other.ballot).cmp(&(&other.name, &one.ballot)));
        all.dedup_by(|older, newest| older.name == newest.name);
        if range.reverse {
            all.reverse();
        }
        let mut found = Found::default();
        for CopyRegister { name, ballot, value, .. } in all {
            let ballot = <[u64; 4]>::try_from(ballot).unwrap_or_default().into();
            if let Some(value) = value.filter(|value| !self.stamp.supersedes(&name, value, ballot))
            {
                found.records.push((name.clone(), value));
            }
            if ends.contains(&name) {
                found.resume_after = Some(name);
                break;
            }
        }
        Ok(found)
    }
}

struct Output {
    writer: DumpWriter,
    lines: Vec<u8>,
    summary: CopySummary,
}

impl Output {
    async fn add(&mut self, PageRow { key, row, .. }: PageRow, pages: PageFile) -> io::Result<()> {
        let expiry = row.expires_at_ms.map_or(Expiry::Never, Expiry::At);
        let tag = row.tag as u8;
        let mut is_whole = true;
        if let Some(extent) = row.extent {
            let extent = Extent::new(extent.id(), extent.count);
            for record in pages.assemble(key.clone(), tag, row.value, extent, expiry)? {
                is_whole &= match record {
                    Ok(record) => self.write(&record).await?,
                    Err(_) => false,
                };
            }
        } else {
            let value = Value::typed(tag, row.value, expiry);
            is_whole = self.write(&Record::new(key.clone(), vec![value])).await?;
        }
        if is_whole {
            self.summary.keys += 1;
        } else {
            self.summary.incomplete.push(key);
        }
        Ok(())
    }

    /// Returns false if the value cannot be decoded.
    async fn write(&mut self, record: &Record) -> io::Result<bool> {
        let loss = OutputFormat::Jsonl.write(record, &mut self.lines);
        if self.lines.len() >= WRITE_BYTES {
            self.writer.write(core::mem::take(&mut self.lines)).await?;
        }
        Ok(!loss.record)
    }
}
