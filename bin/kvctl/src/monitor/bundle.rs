//! `kvctl debug-bundle`.

use kvorum_cli::{Exit, Failure};
use kvorum_inspect::internal::bundle::{note, text, unwritable};
use kvorum_inspect::{Bundle, Destination};
use serde_json::json;

use crate::KVCTL;
use crate::monitor::args::BundleArgs;
use crate::output::{print, print_json};
use crate::target::Target;

pub(crate) async fn run(target: &Target, args: BundleArgs) -> Result<(), Failure> {
    let BundleArgs { file, force } = args;
    let destination = if force { Destination::replacing(&file) } else { Destination::new(&file) };
    let destination = destination.map_err(|error| unwritable(Exit::Usage, &file, &error))?;
    let bundle = Bundle::collect(&target.client, &target.credentials).await;
    let bundle = bundle.map_err(|error| Failure::of("collect a debug bundle", &error))?;
    let bytes = bundle.write(&destination).map_err(|it| unwritable(Exit::Other, &file, &it))?;
    for missing in bundle.missing() {
        KVCTL.complain(&note(missing));
    }
    let (file, nodes, missing) = (file.to_string_lossy(), bundle.nodes(), bundle.missing());
    if target.wants_json() {
        return print_json(
            &json!({"file": file, "bytes": bytes, "nodes": nodes, "missing": missing}),
        );
    }
    print(text(&bundle, &file, bytes))
}
