//! The layer table: the workspace crates that each crate may import. Dependencies only point down.
//! `server`, `node` and `redis_port` check the same rule inside those crates, and `folders` limits
//! the size of folders. `required` checks that the packages of the design stay in use.

mod folders;
mod imports;
mod node;
mod redis_port;
mod required;
mod server;

use std::path::Path;

use anyhow::{Result, bail};

use crate::cargo::{self, Package};

/// Each crate and the workspace crates that it may import. Dev-dependencies are unrestricted.
const TABLE: &[(&str, &[&str])] = &[
    // The concept crates depend on no other workspace crate.
    ("kvorum-ring", &[]),
    ("kvorum-vclock", &[]),
    ("kvorum-quorum", &[]),
    ("kvorum-gossip", &[]),
    ("kvorum-hints", &[]),
    ("kvorum-background", &[]),
    ("kvorum-merkle", &[]),
    ("kvorum-stats", &[]),
    ("kvorum-paxos", &[]),
    ("kvorum-checkpoint", &[]),
    ("kvorum-register", &[]),
    ("kvorum-commit", &[]),
    ("kvorum-btree", &[]),
    ("kvorum-rdb", &[]),
    ("kvorum-auth", &[]),
    ("kvorum-tls-client", &[]),
    ("kvorum-history", &[]),
    ("kvorum-lsm", &[]),
    // Servers and certificates, which a client does not need.
    ("kvorum-tls", &["kvorum-tls-client"]),
    // The timers and sockets that these two leave out.
    ("kvorum-tokio", &["kvorum-gossip", "kvorum-quorum"]),
    // Journals, whose transactions can span several.
    ("kvorum-journal", &["kvorum-commit"]),
    // Redis commands, which keep large values in trees.
    ("kvorum-redis", &["kvorum-btree", "kvorum-rdb"]),
    // Lua scripts, which call Redis commands.
    ("kvorum-script", &["kvorum-redis"]),
    // Text file encodings and compression.
    ("kvorum-textfile", &[]),
    // Plain protobuf types; conversions live in the crates that use them.
    ("kvorum-wire", &[]),
    // What a cluster reports to an operator, which the server fills and the client returns.
    ("kvorum-monitor", &["kvorum-wire"]),
    // One node without I/O, from its data to its control plane and its shards.
    (
        "kvorum-record",
        &["kvorum-gossip", "kvorum-journal", "kvorum-register", "kvorum-ring", "kvorum-vclock"],
    ),
    (
        "kvorum-cluster",
        &[
            "kvorum-auth",
            "kvorum-gossip",
            "kvorum-journal",
            "kvorum-quorum",
            "kvorum-record",
            "kvorum-ring",
            "kvorum-vclock",
        ],
    ),
    (
        "kvorum-control",
        &[
            "kvorum-auth",
            "kvorum-cluster",
            "kvorum-gossip",
            "kvorum-paxos",
            "kvorum-record",
            "kvorum-ring",
            "kvorum-vclock",
        ],
    ),
    ("kvorum-split", &["kvorum-cluster", "kvorum-journal", "kvorum-record", "kvorum-ring"]),
    (
        "kvorum-node",
        &[
            "kvorum-ring",
            "kvorum-vclock",
            "kvorum-quorum",
            "kvorum-gossip",
            "kvorum-hints",
            "kvorum-background",
            "kvorum-merkle",
            "kvorum-checkpoint",
            "kvorum-register",
            "kvorum-journal",
            "kvorum-wire",
            "kvorum-cluster",
            "kvorum-record",
        ],
    ),
    // Storage engines behind one trait.
    (
        "kvorum-engine",
        &["kvorum-node", "kvorum-lsm", "kvorum-cluster", "kvorum-record", "kvorum-journal"],
    ),
    // What any protocol needs, and Redis: on a leader, and on a client's node.
    (
        "kvorum-frontend",
        &[
            "kvorum-node",
            "kvorum-engine",
            "kvorum-journal",
            "kvorum-ring",
            "kvorum-tls",
            "kvorum-wire",
            "kvorum-cluster",
            "kvorum-record",
        ],
    ),
    (
        "kvorum-redis-leader",
        &[
            "kvorum-node",
            "kvorum-journal",
            "kvorum-redis",
            "kvorum-ring",
            "kvorum-script",
            "kvorum-cluster",
            "kvorum-record",
        ],
    ),
    (
        "kvorum-redis-port",
        &[
            "kvorum-frontend",
            "kvorum-redis-leader",
            "kvorum-node",
            "kvorum-auth",
            "kvorum-gossip",
            "kvorum-journal",
            "kvorum-redis",
            "kvorum-ring",
            "kvorum-script",
            "kvorum-cluster",
            "kvorum-record",
        ],
    ),
    // The HTTP API, and the JSON that it shares with `kvctl`.
    ("kvorum-json", &["kvorum-dump", "kvorum-redis"]),
    (
        "kvorum-memcached",
        &[
            "kvorum-vclock",
            "kvorum-frontend",
            "kvorum-journal",
            "kvorum-node",
            "kvorum-redis",
            "kvorum-ring",
            "kvorum-cluster",
            "kvorum-record",
        ],
    ),
    (
        "kvorum-http",
        &[
            "kvorum-frontend",
            "kvorum-journal",
            "kvorum-json",
            "kvorum-node",
            "kvorum-quorum",
            "kvorum-ring",
            "kvorum-wire",
            "kvorum-cluster",
            "kvorum-record",
        ],
    ),
    (
        "kvorum-sim",
        &[
            "kvorum-background",
            "kvorum-redis",
            "kvorum-redis-leader",
            "kvorum-script",
            "kvorum-node",
            "kvorum-engine",
            "kvorum-lsm",
            "kvorum-ring",
            "kvorum-vclock",
            "kvorum-quorum",
            "kvorum-gossip",
            "kvorum-checkpoint",
            "kvorum-register",
            "kvorum-journal",
            "kvorum-history",
            "kvorum-wire",
            "kvorum-cluster",
            "kvorum-control",
            "kvorum-record",
            "kvorum-split",
        ],
    ),
    // A node's settings, which include those of its engine and its protocols.
    (
        "kvorum-config",
        &[
            "kvorum-cluster",
            "kvorum-engine",
            "kvorum-gossip",
            "kvorum-memcached",
            "kvorum-node",
            "kvorum-redis-leader",
            "kvorum-redis-port",
            "kvorum-ring",
            "kvorum-textfile",
            "kvorum-wire",
        ],
    ),
    // The I/O layers. `server` also imports the concept crates whose types appear in `node`'s API.
    (
        "kvorum-server",
        &[
            "kvorum-node",
            "kvorum-engine",
            "kvorum-textfile",
            "kvorum-wire",
            "kvorum-ring",
            "kvorum-vclock",
            "kvorum-quorum",
            "kvorum-gossip",
            "kvorum-paxos",
            "kvorum-auth",
            "kvorum-tls",
            "kvorum-redis",
            "kvorum-frontend",
            "kvorum-redis-leader",
            "kvorum-redis-port",
            "kvorum-http",
            "kvorum-json",
            "kvorum-memcached",
            "kvorum-monitor",
            "kvorum-stats",
            "kvorum-journal",
            "kvorum-cluster",
            "kvorum-config",
            "kvorum-control",
            "kvorum-record",
            "kvorum-split",
        ],
    ),
    // `quorum` provides `Level`, so that consistency levels are parsed and printed in one place.
    (
        "kvorum-client",
        &["kvorum-wire", "kvorum-ring", "kvorum-quorum", "kvorum-tls-client", "kvorum-monitor"],
    ),
    // Command-line code shared by the programs.
    ("kvorum-cli", &["kvorum-auth", "kvorum-client", "kvorum-textfile", "kvorum-wire"]),
    // Local clusters, and load tests, which inject faults into them.
    (
        "kvorum-devcluster",
        &["kvorum-auth", "kvorum-cli", "kvorum-client", "kvorum-textfile", "kvorum-tls"],
    ),
    (
        "kvorum-loadgen",
        &[
            "kvorum-cli",
            "kvorum-client",
            "kvorum-devcluster",
            "kvorum-history",
            "kvorum-textfile",
            "kvorum-tls-client",
        ],
    ),
    // Dump files, bulk operations on a cluster, backups, and the autoscaling policy.
    ("kvorum-dump", &["kvorum-rdb", "kvorum-redis", "kvorum-textfile"]),
    (
        "kvorum-bulk",
        &[
            "kvorum-client",
            "kvorum-dump",
            "kvorum-journal",
            "kvorum-rdb",
            "kvorum-redis",
            "kvorum-tls",
        ],
    ),
    (
        "kvorum-backup",
        &[
            "kvorum-bulk",
            "kvorum-client",
            "kvorum-dump",
            "kvorum-ring",
            "kvorum-textfile",
            "kvorum-tls",
        ],
    ),
    ("kvorum-autoscale", &["kvorum-client"]),
    // Watching a cluster, debug bundles, and the screens of `kvctl`.
    (
        "kvorum-inspect",
        &[
            "kvorum-backup",
            "kvorum-bulk",
            "kvorum-cli",
            "kvorum-client",
            "kvorum-dump",
            "kvorum-json",
        ],
    ),
    // The programs.
    ("kvnode", &["kvorum-server", "kvorum-cli", "kvorum-devcluster", "kvorum-config"]),
    (
        "kvctl",
        &[
            "kvorum-autoscale",
            "kvorum-backup",
            "kvorum-bulk",
            "kvorum-cli",
            "kvorum-client",
            "kvorum-dump",
            "kvorum-inspect",
            "kvorum-json",
            "kvorum-textfile",
            "kvorum-tls",
        ],
    ),
    ("kvbench", &["kvorum-cli", "kvorum-client", "kvorum-history", "kvorum-loadgen"]),
    ("kvorum-tests", &["kvorum-auth", "kvorum-client", "kvorum-tls", "kvorum-wire"]),
    ("xtask", &[]),
];

pub(crate) fn check(root: &Path) -> Result<()> {
    let mut wrong = violations(&cargo::metadata(root)?.packages);
    wrong.extend(server::violations(&root.join("crates/server/src"))?);
    wrong.extend(node::violations(&root.join("crates/node/src"))?);
    wrong.extend(redis_port::violations(&root.join("crates/redis-port/src"))?);
    wrong.extend(folders::violations(root)?);
    wrong.extend(required::violations(root)?);
    if !wrong.is_empty() {
        bail!("the layer rules (xtask/src/layers.rs) do not allow:\n  {}", wrong.join("\n  "));
    }
    Ok(())
}

fn violations(packages: &[Package]) -> Vec<String> {
    let mut wrong = Vec::new();
    for package in packages {
        let Some((_, allowed)) = TABLE.iter().find(|(name, _)| *name == package.name) else {
            wrong.push(format!("{} is not in the table", package.name));
            continue;
        };
        let imported = package.dependencies.iter().filter(|dependency| {
            dependency.path.is_some() && dependency.kind.as_deref() != Some("dev")
        });
        let forbidden = imported.filter(|dependency| !allowed.contains(&dependency.name.as_str()));
        wrong.extend(
            forbidden.map(|dependency| format!("{} imports {}", package.name, dependency.name)),
        );
    }
    wrong
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cargo::Dependency;

    fn package(name: &str, dependency: &str, kind: Option<&str>) -> Package {
        let dependency = Dependency {
            name: dependency.to_owned(),
            kind: kind.map(ToOwned::to_owned),
            path: Some("x".to_owned()),
            ..Dependency::default()
        };
        Package { name: name.to_owned(), dependencies: vec![dependency], ..Package::default() }
    }

    #[test]
    fn an_import_upward_is_found() {
        assert_eq!(
            violations(&[package("kvorum-ring", "kvorum-node", None)]),
            ["kvorum-ring imports kvorum-node"]
        );
        assert_eq!(
            violations(&[package("kvorum-node", "kvorum-server", None)]),
            ["kvorum-node imports kvorum-server"]
        );
        assert_eq!(
            violations(&[package("stranger", "kvorum-ring", None)]),
            ["stranger is not in the table"]
        );
        assert!(violations(&[package("kvorum-node", "kvorum-ring", None)]).is_empty());
        assert!(violations(&[package("kvorum-ring", "kvorum-sim", Some("dev"))]).is_empty());
    }
}
