//! `kvctl export`: all pairs, page by page. How a line is written is in `format/dump.rs`, how a
//! file comes to be whole in `partial.rs`.

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use kvorum_cli::{Exit, Failure, verdict};
use kvorum_client::{Page, Scan, ScanOptions};
use kvorum_textfile::{MARK, needs_mark};
use serde::Serialize;

use crate::args::ExportArgs;
use crate::format::{Dump, UnwritableEnding};
use crate::output::number_of_keys;
use crate::output::terminal::Screen;
use crate::partial::{Mark, Partial};
use crate::target::Target;
use crate::transfer::interrupt::Interrupts;
use crate::transfer::progress::{Progress, print_summary};

/// A page that fails is asked for so many times, each with the timeout of a request; the first one
/// once, for an export that cannot begin should say so at once.
const PAGE_ATTEMPTS: u32 = 5;
const PAUSE: Duration = Duration::from_secs(1);
/// How much is written between two marks, and so at most is read again.
const MARK_BYTES: u64 = 8 * 1024 * 1024;

/// Where the lines go.
enum Sink {
    /// Standard output, or something that is no regular file.
    Stream(Box<dyn Write + Send>),
    File {
        partial: Partial,
        marked: u64,
        /// Where it stood after the last page.
        last: Option<Mark>,
    },
}

struct Export<'a> {
    target: &'a Target,
    format: Dump,
    /// The cluster, and the keyspace's number there.
    origin: (String, u32),
    /// Whether the keyspace gives values a lifetime.
    has_lifetime: bool,
    name: String,
    sink: Sink,
    progress: Progress,
    interrupts: Interrupts,
    /// Keys of which the format could not carry everything.
    expiry_lost: u64,
    siblings_lost: u64,
}

#[derive(Debug, Serialize)]
struct JsonExported {
    exported: u64,
    bytes: u64,
    seconds: f64,
    file: String,
}

pub(crate) async fn run(target: &Target, args: ExportArgs) -> Result<(), Failure> {
    let file = args.file.filter(|file| file != Path::new("-"));
    if args.resume && file.is_none() {
        return Err(Failure::new(Exit::Usage, "standard output cannot be resumed; name a file"));
    }
    let name =
        file.as_ref().map_or_else(|| "standard output".into(), |file| file.display().to_string());
    let format = Dump::of(args.format, file.as_deref()).map_err(|UnwritableEnding(ending)| {
        let message = format!(
            "cannot write {name}: an export is tsv or jsonl, and no {ending}; name it .tsv or \
             .jsonl, or convert standard output"
        );
        Failure::new(Exit::Usage, message)
    })?;
    if file.as_ref().is_some_and(|file| file.is_dir()) {
        let message = format!("cannot write {name}: it is a directory; name a file in it");
        return Err(Failure::new(Exit::Usage, message));
    }
    let what = format!("export to {name}");
    let keyspace = target.keyspace(&what).await?;
    let status = target.client.status().await.map_err(|error| Failure::of(&what, &error))?;
    let origin = (status.cluster, keyspace.id);
    let opened = Sink::open(file.as_ref(), args.resume);
    let (sink, mark) = opened.map_err(|error| Failure::writing(&name, &error))?;
    if mark.as_ref().is_some_and(|mark| !mark.fits(&target.keyspace, &origin, format)) {
        let message = format!(
            "cannot go on with {name}: that was an export of another keyspace or cluster, or in \
             another format; leave --resume away"
        );
        return Err(Failure::new(Exit::Usage, message));
    }
    let mut export = Export {
        target,
        format,
        origin,
        has_lifetime: keyspace.ttl.is_some(),
        name,
        sink,
        progress: Progress::new(None),
        interrupts: Interrupts::new(),
        expiry_lost: 0,
        siblings_lost: 0,
    };
    (export.progress.pairs, export.progress.bytes) =
        mark.as_ref().map_or((0, 0), |mark| (mark.pairs, mark.carried));
    let from = mark.as_ref().and_then(Mark::cursor);
    let mut scan = target.client.scan(ScanOptions::new().level(args.read).from(from));
    let result = export.copy(&mut scan).await;
    export.progress.clear();
    result?;
    export.finish()
}

impl Sink {
    fn open(file: Option<&PathBuf>, resume: bool) -> io::Result<(Sink, Option<Mark>)> {
        let Some(file) = file else {
            return Ok((Sink::Stream(Box::new(Screen)), None));
        };
        // A pipe or a device cannot be replaced by a file.
        if file.metadata().is_ok_and(|metadata| !metadata.is_file() && !metadata.is_dir()) {
            let stream = std::fs::OpenOptions::new().write(true).open(file)?;
            return Ok((Sink::Stream(Box::new(stream)), None));
        }
        let (partial, mark) = Partial::open(file, resume)?;
        let marked = partial.written();
        Ok((Sink::File { partial, marked, last: mark.clone() }, mark))
    }
}

/// Writes on another thread, so that a signal is handled while a full pipe blocks.
async fn write_stream(stream: &mut Box<dyn Write + Send>, lines: Vec<u8>) -> io::Result<()> {
    let mut taken = std::mem::replace(stream, Box::new(io::sink()));
    let writing = tokio::task::spawn_blocking(move || taken.write_all(&lines).map(|()| taken));
    *stream = writing.await??;
    Ok(())
}

impl Export<'_> {
    async fn copy(&mut self, scan: &mut Scan) -> Result<(), Failure> {
        let mut attempts = 1;
        while let Some(page) = self.next_page(scan, attempts).await? {
            attempts = PAGE_ATTEMPTS;
            let mut lines = Vec::new();
            let is_first = self.progress.pairs == 0;
            self.lines(&page, &mut lines);
            if is_first && needs_mark(&lines) {
                // Its first bytes would be taken for those of another kind of file.
                lines.splice(0..0, MARK.iter().copied());
            }
            let written = match &mut self.sink {
                Sink::Stream(_) if lines.is_empty() => Ok(()),
                Sink::Stream(stream) => tokio::select! {
                    written = write_stream(stream, lines) => written,
                    () = self.interrupts.next() => return Err(self.interrupted(scan)),
                },
                Sink::File { partial, .. } => partial.write(&lines),
            };
            written.map_err(|error| self.unwritten(&error))?;
            self.mark(scan, MARK_BYTES)?;
        }
        Ok(())
    }

    async fn next_page(&mut self, scan: &mut Scan, attempts: u32) -> Result<Option<Page>, Failure> {
        let mut attempt = 1;
        loop {
            let result = tokio::select! {
                result = scan.next_page() => result,
                () = self.interrupts.next() => return Err(self.interrupted(scan)),
            };
            let error = match result {
                Ok(page) => return Ok(page),
                Err(error) => error,
            };
            if verdict(&error).0 == Exit::Unavailable && attempt < attempts {
                attempt += 1;
                tokio::time::sleep(PAUSE).await;
                continue;
            }
            let what = format!("export from {} to {}", self.target.endpoints, self.name);
            self.mark(scan, 1)?;
            return Err(match (&self.sink, Failure::of(&what, &error)) {
                (Sink::File { partial, .. }, Failure::Said(exit, message)) => {
                    let path = partial.path().display();
                    Failure::new(
                        exit,
                        format!("{message}; what came is in {path}, --resume goes on with it"),
                    )
                }
                (_, failure) => failure,
            });
        }
    }

    fn lines(&mut self, page: &Page, lines: &mut Vec<u8>) {
        for row in &page.rows {
            let loss = self.format.write(row, self.has_lifetime, lines);
            self.expiry_lost += u64::from(loss.expiry);
            self.siblings_lost += u64::from(loss.siblings);
            if !row.versions.is_empty() {
                let values: usize = row.versions.iter().map(|version| version.value.len()).sum();
                self.progress.arrived((row.key.len() + values) as u64);
            }
        }
    }

    /// After Ctrl-C, SIGTERM or SIGHUP.
    fn interrupted(&mut self, scan: &Scan) -> Failure {
        if let Err(failure) = self.mark(scan, 1) {
            return failure;
        }
        let message = match &self.sink {
            Sink::File { partial, .. } => {
                format!(
                    "stopped; what came is in {}, --resume goes on with it",
                    partial.path().display()
                )
            }
            Sink::Stream(_) => format!("stopped; {} is not whole, begin anew", self.name),
        };
        Failure::new(Exit::Other, message)
    }

    /// A full disk, say. Gives back the room of what was not written whole, which is enough to
    /// remember where to go on.
    fn unwritten(&mut self, error: &io::Error) -> Failure {
        let failure = Failure::writing(&self.name, error);
        let (Sink::File { partial, last: Some(last), .. }, Failure::Said(exit, message)) =
            (&mut self.sink, &failure)
        else {
            return failure;
        };
        // An earlier mark stays where this one cannot be written.
        let _ = partial.cut().and_then(|()| partial.mark(last));
        let path = partial.path().display();
        Failure::new(*exit, format!("{message} What came is in {path}; --resume goes on with it"))
    }

    /// Remembers where the export stands if so much was written since it was last remembered.
    fn mark(&mut self, scan: &Scan, least: u64) -> Result<(), Failure> {
        let Sink::File { partial, marked, last } = &mut self.sink else { return Ok(()) };
        let Some(cursor) = scan.cursor() else { return Ok(()) };
        let mark = last.insert(Mark {
            cursor: cursor.to_string(),
            bytes: partial.written(),
            pairs: self.progress.pairs,
            carried: self.progress.bytes,
            keyspace: self.target.keyspace.clone(),
            format: self.format.to_string(),
            origin: Some(self.origin.clone()),
        });
        if mark.bytes - *marked < least {
            return Ok(());
        }
        *marked = mark.bytes;
        let result = partial.mark(mark);
        result.map_err(|error| self.unwritten(&error))
    }

    fn finish(mut self) -> Result<(), Failure> {
        let is_file = matches!(self.sink, Sink::File { .. });
        let finished = match &mut self.sink {
            Sink::Stream(stream) => stream.flush(),
            Sink::File { .. } => Ok(()),
        };
        let finished = match self.sink {
            Sink::File { partial, .. } => finished.and_then(|()| partial.finish()),
            Sink::Stream(_) => finished,
        };
        finished.map_err(|error| Failure::writing(&self.name, &error))?;
        for (count, what) in
            [(self.expiry_lost, "expiry"), (self.siblings_lost, "concurrent values")]
        {
            if count > 0 {
                let message = format!(
                    "tsv cannot carry the {what} of {}; use --format jsonl",
                    number_of_keys(count)
                );
                self.progress.complain(&message);
            }
        }
        let summary = self.progress.summary();
        let text = format!("exported {}", summary.text());
        let json = self.target.wants_json().then_some(JsonExported {
            exported: summary.pairs,
            bytes: summary.bytes,
            seconds: summary.seconds,
            file: self.name.clone(),
        });
        print_summary(&text, json.as_ref(), is_file)
    }
}
