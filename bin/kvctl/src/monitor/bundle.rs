//! `kvctl debug-bundle`.

use std::path::Path;

use kvorum_cli::{Exit, Failure, one_line};
use kvorum_inspect::{Bundle, Destination, Missing, WriteError};
use serde_json::json;

use crate::KVCTL;
use crate::monitor::args::BundleArgs;
use crate::output::{print, print_json, size};
use crate::target::Target;

pub(crate) async fn run(target: &Target, args: BundleArgs) -> Result<(), Failure> {
    let BundleArgs { file, force } = args;
    let destination = if force { Destination::replacing(&file) } else { Destination::new(&file) };
    let destination = destination.map_err(|error| unwritable(Exit::Usage, &file, &error))?;
    let bundle = Bundle::collect(&target.client, &target.credentials).await;
    let bundle = bundle.map_err(|error| Failure::of("collect a debug bundle", &error))?;
    let bytes = bundle.write(&destination).map_err(|it| unwritable(Exit::Other, &file, &it))?;
    for Missing { what, node, reason, .. } in bundle.missing() {
        let of = node.as_ref().map(|node| format!(" of {node}")).unwrap_or_default();
        KVCTL.complain(&format!("note: cannot collect the {what}{of}: {reason}"));
    }
    let (file, nodes, missing) = (file.to_string_lossy(), bundle.nodes(), bundle.missing());
    if target.wants_json() {
        return print_json(
            &json!({"file": file, "bytes": bytes, "nodes": nodes, "missing": missing}),
        );
    }
    let noun = if nodes.len() == 1 { "node" } else { "nodes" };
    let gaps = if missing.is_empty() { "" } else { "; manifest.json lists what is missing" };
    print(format!("wrote {} ({}, {} {noun}){gaps}\n", one_line(&file), size(bytes), nodes.len()))
}

fn unwritable(exit: Exit, file: &Path, error: &WriteError) -> Failure {
    let advice = match error {
        WriteError::Exists => "choose another name, or pass --force to replace it",
        WriteError::NotAFile => "name a file, such as debug.tar.gz",
        WriteError::NoDirectory => "create it first",
        _ => "check the path, its permissions and the free space",
    };
    Failure::new(exit, format!("cannot write {}: {error}; {advice}", file.display()))
}
