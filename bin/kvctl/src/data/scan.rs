//! `kvctl scan` and `kvctl range`: stream keys and values page by page.

use std::collections::VecDeque;

use kvorum_bulk::flatten_next;
use kvorum_cli::Failure;
use kvorum_client::{Error, RangeOptions, Replicas, ScanOptions, TypedRow, WatchCursor};
use kvorum_inspect::internal::data::scan::{ScanOutput, failure};

use crate::KVCTL;
use crate::args::{self, RangeArgs, ScanArgs};
use crate::output::terminal::{print_data, print_json_text};
use crate::output::{print, unix_ms};
use crate::target::Target;

type PageParts = (Vec<TypedRow>, Replicas, Option<WatchCursor>);

pub(crate) async fn run(target: &Target, args: ScanArgs) -> Result<(), Failure> {
    let prefix = args.prefix.map_or_default(args::bytes);
    let mut options = ScanOptions::new().prefix(prefix).limit(args.limit).level(args.read);
    if args.keys_only {
        options = options.keys_only();
    }
    let mut scan = target.client.scan(options.roots());
    let printer = ScanOutput::new(target.wants_json(), args.keys_only);
    print_pages(target, printer, "scan the keys", async || {
        let page = scan.next_typed_page().await?;
        Ok(page.map(|page| (page.rows, page.replicas, page.snapshot)))
    })
    .await
}

pub(crate) async fn range(target: &Target, args: RangeArgs) -> Result<(), Failure> {
    if args.to.is_some() && args.to <= args.from.clone().max(args.scan.prefix.clone()) {
        KVCTL.complain(
            "note: the range is empty; --to is a whole key and the upper bound, also in reverse",
        );
    }
    let mut options = RangeOptions::new()
        .prefix(args.scan.prefix.map_or_default(args::bytes))
        .start(args.from.map_or_default(args::bytes))
        .after(args.after.map(args::bytes))
        .limit(args.scan.limit)
        .level(args.scan.read);
    if let Some(to) = args.to {
        options = options.end(args::bytes(to));
    }
    if args.reverse {
        options = options.reverse();
    }
    if args.scan.keys_only {
        options = options.keys_only();
    }
    let mut range = target.client.range(options.roots());
    let printer = ScanOutput::new(target.wants_json(), args.scan.keys_only);
    print_pages(target, printer, "read the range", async || {
        let page = range.next_page().await?;
        Ok(page.map(|page| (page.rows, page.replicas, page.snapshot)))
    })
    .await
}

async fn print_pages(
    target: &Target,
    mut printer: ScanOutput,
    action: &str,
    mut next_page: impl AsyncFnMut() -> Result<Option<PageParts>, Error>,
) -> Result<(), Failure> {
    // Print nothing if the first page fails.
    let mut page = next_page().await.map_err(|error| failure(action, 0, &error))?;
    print(printer.header())?;
    while let Some((rows, replicas, snapshot)) = page {
        if let Some(snapshot) = snapshot {
            printer.add_snapshot(&snapshot);
        }
        let mut rows = VecDeque::from(rows);
        loop {
            let next = flatten_next(&target.client, &mut rows).await;
            let next = next.map_err(|error| failure(action, printer.rows(), &error))?;
            print_rows(target, &mut printer, &next, replicas)?;
            if rows.is_empty() {
                break;
            }
        }
        page = next_page().await.map_err(|error| failure(action, printer.rows(), &error))?;
    }
    print(printer.end())?;
    if printer.rows() == 0 {
        target.note_nothing_found();
    }
    for note in printer.closing_notes() {
        KVCTL.complain(&note);
    }
    Ok(())
}

fn print_rows(
    target: &Target,
    printer: &mut ScanOutput,
    rows: &[TypedRow],
    replicas: Replicas,
) -> Result<(), Failure> {
    let text = printer.page(rows, replicas, unix_ms());
    for note in printer.take_notes() {
        KVCTL.complain(&note);
    }
    let text = text?;
    if target.wants_json() {
        print_json_text(&String::from_utf8_lossy(&text))
    } else {
        print_data(&text)
    }
}
