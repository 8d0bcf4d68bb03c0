//! Opening what is imported, and reading it on a thread of its own, since files and pipes block.

use std::io;
use std::path::Path;

use kvorum_cli::{Exit, Failure};
use kvorum_textfile::{Encoding, Position, TextFile};
use tokio::sync::mpsc;

use crate::args::ImportArgs;
use crate::format::{
    BadLine, Columns, Entry, Format, HEAD, Pair, Reader, TsvOptions, looks_like, names_expiry,
    shortened,
};

/// Entries are handed over in groups of so many, or of so many bytes.
const GROUP: usize = 128;
const GROUP_BYTES: usize = 256 * 1024;

/// A file that can be read.
pub(super) struct Input {
    /// What messages call the file.
    pub(super) name: String,
    pub(super) reader: Box<dyn Reader>,
    pub(super) format: Format,
    /// The format that it seems to have instead, although this one was asked for.
    pub(super) looks_like: Option<Format>,
    /// Whether it says of some values when they end.
    pub(super) names_expiry: bool,
    pub(super) length: Option<u64>,
    pub(super) position: Position,
}

impl Input {
    pub(super) async fn open(args: &ImportArgs) -> Result<Input, Failure> {
        let (file, format, encoding) = (args.file.clone(), args.format, args.encoding);
        let columns = Columns { key: args.key.clone(), value: args.value.clone() };
        let options = TsvOptions { has_escapes: !args.no_escapes, from_line: args.from_line };
        let opened =
            tokio::task::spawn_blocking(move || open(&file, format, encoding, columns, options))
                .await;
        opened.unwrap_or_else(|panicked| std::panic::resume_unwind(panicked.into_panic()))
    }
}

pub(super) fn unreadable(name: &str, error: &io::Error) -> Failure {
    match error.kind() {
        io::ErrorKind::InvalidData | io::ErrorKind::UnexpectedEof => {
            let error = shortened(error.to_string());
            Failure::new(Exit::Refused, format!("cannot read {name}: {error}"))
        }
        _ if is_damaged(error) => {
            Failure::new(Exit::Refused, format!("cannot read {name}: {error}; it is damaged"))
        }
        _ => Failure::other(format!(
            "cannot read {name}: {error}; is the name right, and the permission there?"
        )),
    }
}

/// Whether a packed file cannot be unpacked.
pub(super) fn is_damaged(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::InvalidInput
}

fn open(
    file: &Path,
    asked: Option<Format>,
    encoding: Encoding,
    columns: Columns,
    options: TsvOptions,
) -> Result<Input, Failure> {
    let is_stdin = file == Path::new("-");
    let name = if is_stdin { "standard input".to_owned() } else { file.display().to_string() };
    let opened = if is_stdin {
        TextFile::new(io::stdin(), encoding)
    } else {
        TextFile::open(file, encoding)
    };
    let mut text = opened.map_err(|error| match error {
        kvorum_textfile::Error::Io(error) => unreadable(&name, &error),
        other => Failure::new(Exit::Refused, format!("cannot import {name}: {other}")),
    })?;
    let format = Format::of(asked, file);
    // Somebody may write line by line into a pipe, and wants each stored. The other formats need to
    // see more: where a header stands, or whether any value ends.
    let suffices = |head: &[u8]| format == Format::Tsv && head.contains(&b'\n');
    let head = text.head_until(HEAD, suffices).map_err(|error| unreadable(&name, &error))?;
    if (columns.key.is_some() || columns.value.is_some()) && format != Format::Csv {
        let message = format!(
            "--key and --value name columns of csv, and {name} is read as {format}; add --format \
             csv"
        );
        return Err(Failure::new(Exit::Usage, message));
    }
    if !options.has_escapes && format != Format::Tsv {
        let message = format!("--no-escapes is for tsv, and {name} is read as {format}; remove it");
        return Err(Failure::new(Exit::Usage, message));
    }
    let looks_like = looks_like(&head, format);
    // Who names a format means it, and is only told.
    if let Some(found) = looks_like.filter(|_| asked.is_none()) {
        let by = if file.extension().is_some() { ", by its name," } else { "" };
        let message = format!(
            "cannot import {name}: it is read as {format}{by} and looks like {found}; use --format \
             {found}"
        );
        return Err(Failure::new(Exit::Refused, message));
    }
    let (length, position) = (text.length(), text.position());
    let names_expiry = format == Format::Jsonl && names_expiry(&head);
    let reader =
        format.read(text, &head, columns, options).map_err(|error| unreadable(&name, &error))?;
    Ok(Input { name, reader, format, looks_like, names_expiry, length, position })
}

/// Reads to the end, from this line on.
pub(super) fn read(
    mut reader: Box<dyn Reader>,
    from_line: u64,
) -> mpsc::Receiver<io::Result<Vec<Entry>>> {
    let (sender, receiver) = mpsc::channel(4);
    tokio::task::spawn_blocking(move || {
        let (mut group, mut bytes) = (Vec::new(), 0);
        loop {
            let mut entry = match reader.next() {
                Ok(Some(entry)) => entry,
                end => {
                    let _ = sender.blocking_send(Ok(group));
                    if let Err(error) = end {
                        let _ = sender.blocking_send(Err(error));
                    }
                    return;
                }
            };
            if entry.line < from_line {
                continue;
            }
            entry.pair = entry.pair.map_err(|BadLine(reason)| BadLine(shortened(reason)));
            entry.note = entry.note.map(shortened);
            bytes += entry.pair.as_ref().map_or(0, Pair::size);
            group.push(entry);
            // Nobody waits for a group to fill while there is nothing else to do.
            let is_awaited = sender.capacity() == sender.max_capacity();
            if is_awaited || group.len() >= GROUP || bytes >= GROUP_BYTES {
                bytes = 0;
                if sender.blocking_send(Ok(std::mem::take(&mut group))).is_err() {
                    return; // The import has stopped.
                }
            }
        }
    });
    receiver
}
