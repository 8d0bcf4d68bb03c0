//! `kvctl import --compare`: runs the comparison of any kind of source, and prints its findings.

use kvorum_bulk::{CompareError, CompareEvent, CompareSummary, RedisUrl};
use kvorum_cli::Failure;
use kvorum_inspect::internal::transfer::compare::Report;

use crate::output::{print, print_json};
use crate::target::Target;
use crate::transfer::progress::Progress;

type Compared = Result<CompareSummary, CompareError>;

pub(super) async fn run(
    target: &Target,
    name: &str,
    url: Option<&RedisUrl>,
    compare: impl AsyncFnOnce(&mut dyn FnMut(CompareEvent<'_>)) -> Compared,
) -> Result<(), Failure> {
    let progress = Progress::new(None);
    let mut report = Report::new(name, url);
    let mut on_event = |event: CompareEvent<'_>| match event {
        CompareEvent::Read(keys) if keys.is_multiple_of(256) => {
            progress.say(|| format!("{keys} keys read"));
        }
        CompareEvent::BadLine { .. } => progress.complain(report.record(event)),
        event => {
            if let Some(line) = report.record(event).filter(|_| !target.wants_json()) {
                progress.clear();
                // The exit code must tell the result even if nobody reads the list.
                let _ = print(format!("{line}\n").as_bytes());
            }
        }
    };
    let result = compare(&mut on_event).await;
    progress.clear();
    let done = result.map_err(|error| report.failure(error))?;
    let printed = if target.wants_json() { print_json(&report.as_json(&done)) } else { Ok(()) };
    let text = report.require_equal(&done)?;
    if target.wants_json() { printed } else { print(format!("{text}\n").as_bytes()) }
}
