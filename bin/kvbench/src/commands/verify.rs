//! `kvbench verify`: checks a running cluster for lost writes and stale reads.

use std::sync::Arc;

use kvorum_client::{Consistency, Credentials};
use kvorum_loadgen::verify::{self, VerifyOptions};

use crate::Error;
use crate::args::{Output, VerifyArgs};
use crate::terminal::{Progress, print};

pub(crate) async fn verify(args: &VerifyArgs, credentials: Credentials) -> Result<(), Error> {
    let mut options = VerifyOptions::new(args.cluster.to_target(credentials));
    options.target.read_level = args.read;
    options.target.consistency = args.sloppy.then_some(Consistency::Sloppy);
    options.mode = args.mode.into();
    options.duration = args.duration;
    options.clients = args.clients;
    options.seed = args.seed;
    options.chaos = args.chaos.clone();
    options.handle_signals = true;
    options.history = args.record.clone();

    let verdict = verify::verify(options, Arc::new(Progress::default())).await?;
    let printed = match args.output {
        Output::Text => print(&verdict),
        Output::Json => print(verdict.to_json()),
    };
    printed.and(verdict.finish().map_err(Error::from))
}
