//! `kvctl keyspace convert`: starts, watches or aborts a conversion, which the nodes carry out.

use kvorum_cli::Failure;
use kvorum_client::{Conversion, ConversionStatus, Error, Keyspace};
use kvorum_inspect::internal::keyspace::convert::{forecast, progress};

use super::args::ConvertArgs;
use super::phases::PhaseReporter;
use super::print_one;
use crate::KVCTL;
use crate::output::{ask, quoted};
use crate::target::Target;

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
        for line in forecast(&name, &conversion, &placement) {
            KVCTL.complain(&line);
        }
        let question = format!("convert keyspace {name} to placement {placement}?");
        ask::require(target, args.yes, question, "nothing was converted").await?;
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
    let mut reporter = PhaseReporter::new();
    let show = |status: &ConversionStatus| reporter.show(&status.phase, || progress(status));
    let converted = target.client.admin().wait_for_conversion(conversion, show).await;
    reporter.finish();
    converted
}
