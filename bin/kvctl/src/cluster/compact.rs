//! `kvctl compact`.

use kvorum_cli::{Failure, ProgressLine};
use kvorum_inspect::internal::cluster::compact::{failure, note, text};

use crate::KVCTL;
use crate::output::{print, print_json};
use crate::target::Target;

pub(crate) async fn run(target: &Target, nodes: &[String]) -> Result<(), Failure> {
    let line = ProgressLine::new(KVCTL, None);
    line.say(|| "compacting".to_owned());
    let report = target.client.compact(nodes).await;
    line.clear();
    let report = report.map_err(|error| Failure::of("compact", &error))?;
    for member in &report.unanswered {
        KVCTL.complain(&note(member));
    }
    let printed =
        if target.wants_json() { print_json(&report) } else { print(text(&report).as_bytes()) };
    printed.and(failure(&report.unanswered).map_or(Ok(()), Err))
}
