//! `kvctl keyspace convert`: starts, watches or aborts a conversion, which the nodes carry out.

mod consequences;

use std::io::{self, IsTerminal};
use std::time::{Duration, Instant};

use kvorum_cli::{Failure, ProgressLine, one_line};
use kvorum_client::{Conversion, ConversionStatus, Error, Keyspace};

use super::args::ConvertArgs;
use super::print_one;
use crate::KVCTL;
use crate::output::{age, ask, number_of_keys, quoted, size};
use crate::target::Target;

/// Time between the progress lines of one phase in a log.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

pub(super) async fn run(target: &Target, args: ConvertArgs) -> Result<(), Failure> {
    let name = quoted(args.name.as_bytes());
    if args.abort {
        let running = target.client.admin().status().await.map(|status| status.conversion);
        if running.is_ok_and(|running| running.is_none_or(|status| status.keyspace != args.name)) {
            KVCTL.complain(&format!("note: {name} is not being converted"));
        }
        let aborted = target.client.admin().abort_conversion(&args.name).await;
        let action = format!("abort the conversion of {name}");
        return print_one(target, aborted.map_err(|error| Failure::of(&action, &error))?.keyspace);
    }
    let placement = args.placement.expect("clap requires --placement without --abort");
    let failure = |error: Error| Failure::of(&format!("convert keyspace {name}"), &error);
    let plan = target.client.admin().plan_conversion(&args.name, &placement).await;
    let mut conversion = plan.map_err(failure)?;
    if conversion.status.is_some() {
        KVCTL
            .complain(&format!("{name} is already being converted; writes are rejected meanwhile"));
    } else if conversion.keyspace.placement.name() == placement {
        KVCTL.complain(&format!("{name} already has placement {placement}"));
    } else {
        if placement == "range" {
            KVCTL.complain(&format!("nothing is copied, and {name} goes on serving all requests"));
        } else {
            KVCTL.complain(&format!(
                "writes to {name} will be rejected for about {}, while {} are copied; reads go on",
                age(conversion.duration.as_millis() as u64),
                size(conversion.bytes)
            ));
        }
        for consequence in consequences::of(&conversion.keyspace, &placement) {
            KVCTL.complain(&format!("note: {consequence}"));
        }
        let question = format!("convert keyspace {name} to placement {placement}?");
        ask::require(args.yes, question, "nothing was converted").await?;
        let started = target.client.admin().convert_keyspace(&args.name, &placement).await;
        conversion = started.map_err(failure)?;
    }
    let converted = watch(target, &conversion).await;
    let action = format!("wait for keyspace {name}");
    print_one(target, converted.map_err(|error| Failure::of(&action, &error))?)
}

async fn watch(target: &Target, conversion: &Conversion) -> Result<Keyspace, Error> {
    if conversion.status.is_some() {
        KVCTL.complain("note: the conversion continues if kvctl stops; --abort ends it");
    }
    let line = ProgressLine::new(KVCTL, None);
    let mut logged_phase = String::new();
    let mut logged_at = Instant::now();
    let show = |status: &ConversionStatus| {
        if io::stderr().is_terminal() {
            line.say(|| progress(status));
        } else if status.phase != logged_phase || logged_at.elapsed() >= LOG_INTERVAL {
            KVCTL.complain(&progress(status));
            logged_phase.clone_from(&status.phase);
            logged_at = Instant::now();
        }
    };
    let converted = target.client.admin().wait_for_conversion(conversion, show).await;
    line.clear();
    converted
}

fn progress(status: &ConversionStatus) -> String {
    let mut text = status.phase.clone();
    if status.keys > 0 {
        text += &format!(": {} ({}) copied", number_of_keys(status.keys), size(status.bytes));
    }
    if let Some(obstacle) = &status.obstacle {
        text += &format!(", but {obstacle}");
    } else if !status.waiting_for.is_empty() {
        text += &format!("; waiting for {}", status.waiting_for.join(", "));
    }
    one_line(&text)
}
