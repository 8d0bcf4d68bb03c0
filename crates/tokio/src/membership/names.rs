//! Looks up addresses, and keeps those of the seeds current.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::lookup_host;
use tokio::time::{Instant, sleep};

use super::node::Node;

/// The interval between lookups while the member is alone. A seed's name often appears only when
/// its container starts, and has another address after a restart.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// The interval between lookups in a cluster, where seeds only help separate groups to merge.
const REFRESH_AFTER: Duration = Duration::from_secs(30);
const MAX_ADDRESSES_OF_NAME: usize = 64;

/// Checks the form of a seed's address, without looking it up.
pub(super) fn check(seed: &str) -> io::Result<()> {
    let invalid = |reason| Err(io::Error::new(io::ErrorKind::InvalidInput, reason));
    let Some((host, port)) = seed.rsplit_once(':') else { return invalid("it has no port") };
    if port.parse::<u16>().is_err() {
        return invalid("its port is no number up to 65535");
    }
    if host.is_empty() || host.contains(['/', ',', ' ']) {
        return invalid("its host is neither one name nor one IP address");
    }
    Ok(())
}

/// The addresses of `name` to which a socket on `local` can send. There is at least one.
pub(super) async fn look_up(name: &str, local: SocketAddr) -> io::Result<Vec<SocketAddr>> {
    let found = lookup_host(name).await?.filter(|address| address.is_ipv4() == local.is_ipv4());
    let addresses: Vec<_> = found.take(MAX_ADDRESSES_OF_NAME).collect();
    if addresses.is_empty() {
        let version = if local.is_ipv4() { "IPv4" } else { "IPv6" };
        return Err(io::Error::other(format!("it has no {version} address, which {local} needs")));
    }
    Ok(addresses)
}

/// Tells the node the addresses of a seed, for as long as the task runs.
pub(super) async fn follow(node: Arc<Node>, seed: String, local: SocketAddr) {
    loop {
        node.on_seed_looked_up(&seed, look_up(&seed, local).await);
        let looked_up = Instant::now();
        sleep(RETRY_AFTER).await;
        while !node.is_alone() && looked_up.elapsed() < REFRESH_AFTER {
            sleep(RETRY_AFTER).await;
        }
    }
}
