//! Which workloads and options the targets other than Kvorum's own client support.

use crate::driver::RunOptions;
use crate::target::Backend;
use crate::workload::Operation;
use crate::{Error, Observer};

/// Refuses an option that the target would ignore, or fail in every operation.
pub(super) fn check(options: &RunOptions, observer: &dyn Observer) -> Result<(), Error> {
    let backend = options.target.backend;
    if let Some(option) = unsupported(options) {
        let name = backend.name();
        return Err(Error::Invalid(format!("--target {name} does not support {option}")));
    }
    let is_split = backend.has_independent_servers() && options.target.endpoints.len() > 1;
    if is_split && options.workload.has(Operation::Insert) {
        observer.warn(
            "note: each insert goes to one server; unless they share their data, as Kvorum's nodes \
             do, reads from the others will miss it",
        );
    }
    Ok(())
}

fn unsupported(options: &RunOptions) -> Option<&'static str> {
    let RunOptions { target, workload, .. } = options;
    let has_levels = target.read_level.or(target.write_level).is_some();
    let has_quorums = target.consistency.is_some();
    let increments = workload.has(Operation::Increment);
    Some(match target.backend {
        Backend::Kvorum => return None,
        _ if options.chaos.is_some() => "--chaos",
        _ if workload.newest.is_some() => "workload newest",
        _ if target.retry_indeterminate => "--retry",
        Backend::Cassandra if has_quorums => "--strict or --sloppy",
        Backend::Cassandra if increments => "increments",
        Backend::Redis | Backend::RedisCluster | Backend::Memcached | Backend::Etcd
            if has_levels || has_quorums =>
        {
            "consistency levels, --strict or --sloppy"
        }
        Backend::Etcd if workload.ttl.is_some() => "TTLs without leases",
        Backend::Etcd => return None,
        _ if workload.has(Operation::Scan) => "ordered scans",
        _ if workload.has(Operation::Cas) => "compare-and-set",
        _ if workload.needs_journals() => "workloads txn and watch",
        Backend::Http => return None,
        _ if increments && workload.ttl.is_some() => "increments with a TTL",
        _ => return None,
    })
}
