//! `kvbench load`: writes every record once.

use std::num::NonZeroUsize;

use kvorum_client::Credentials;
use kvorum_loadgen::driver;
use kvorum_loadgen::target::Target;
use kvorum_loadgen::workload::Dataset;

use crate::Error;
use crate::args::LoadArgs;
use crate::terminal::Progress;

pub(crate) async fn load(args: &LoadArgs, credentials: Credentials) -> Result<(), Error> {
    let target = args.target.to_target(credentials);
    let dataset = args.target.to_dataset();
    if args.target.needs_check() {
        target.check_for_foreign_data(dataset).await?;
    }
    load_dataset(&target, dataset, args.clients).await
}

/// Also the first step of `kvbench run --load`.
pub(super) async fn load_dataset(
    target: &Target,
    dataset: Dataset,
    clients: NonZeroUsize,
) -> Result<(), Error> {
    let print = |loaded: driver::Loaded| Ok(kvorum_cli::print(loaded.to_string())?);
    driver::load(target, dataset, clients, &Progress::default(), print).await
}
