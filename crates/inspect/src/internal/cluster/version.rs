//! The output of `kvctl version`.

use kvorum_cli::one_line;
use serde::Serialize;

/// The versions of kvctl and of the node that responds. It serialises as `-o json` prints it.
#[derive(Debug, Serialize)]
pub struct Versions {
    /// The version of the program.
    pub kvctl: &'static str,
    /// Null if no node responds.
    pub node: Option<NodeVersion>,
}

/// The node that has responded.
#[derive(Debug, Serialize)]
pub struct NodeVersion {
    /// The node's name.
    pub name: String,
    /// The version of its program.
    pub version: String,
}

/// A line for kvctl, and one for the node.
pub fn text(versions: &Versions) -> String {
    let node = versions.node.as_ref().map(|NodeVersion { name, version }| {
        format!("{}\n", one_line(&format!("{name} {version}")))
    });
    format!("kvctl {}\n{}", versions.kvctl, node.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_kvctl_version_is_printed_without_a_node() {
        let node = NodeVersion { name: "n1".into(), version: "9.8.7".into() };
        assert_eq!(text(&Versions { kvctl: "1.2.3", node: None }), "kvctl 1.2.3\n");
        assert_eq!(text(&Versions { kvctl: "1.2.3", node: Some(node) }), "kvctl 1.2.3\nn1 9.8.7\n");
    }
}
