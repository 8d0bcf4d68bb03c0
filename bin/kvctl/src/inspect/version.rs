//! `kvctl version`: the versions of kvctl and of the node that responds.

use kvorum_cli::{Failure, one_line};
use serde::Serialize;

use crate::KVCTL;
use crate::output::{print, print_json};
use crate::target::Target;

const OWN: &str = env!("CARGO_PKG_VERSION");

#[derive(Debug, Serialize)]
struct Versions {
    kvctl: &'static str,
    /// Null if no node responds.
    node: Option<NodeVersion>,
}

#[derive(Debug, Serialize)]
struct NodeVersion {
    name: String,
    version: String,
}

pub(crate) async fn run(target: &Target) -> Result<(), Failure> {
    let (node, failure) = match target.client.admin().status().await {
        Ok(report) => {
            let status = report.status;
            if report.is_unoptimised {
                let name = &status.answered_by;
                KVCTL.complain(&format!(
                    "note: {name} is an unoptimised build; for production and benchmarks, build \
                     it with --release"
                ));
            }
            (Some(NodeVersion { name: status.answered_by, version: status.version }), Ok(()))
        }
        Err(error) => (None, Err(Failure::of("get the node's version", &error))),
    };
    if target.wants_json() {
        print_json(&Versions { kvctl: OWN, node })?;
    } else {
        print(text(node.as_ref()).as_bytes())?;
    }
    failure
}

fn text(node: Option<&NodeVersion>) -> String {
    let node = node.map(|NodeVersion { name, version }| {
        format!("{}\n", one_line(&format!("{name} {version}")))
    });
    format!("kvctl {OWN}\n{}", node.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_kvctl_version_is_printed_without_a_node() {
        let node = NodeVersion { name: "n1".into(), version: "9.8.7".into() };
        assert_eq!(text(None), format!("kvctl {OWN}\n"));
        assert_eq!(text(Some(&node)), format!("kvctl {OWN}\nn1 9.8.7\n"));
    }
}
