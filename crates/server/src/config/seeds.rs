//! Chooses default listen addresses. Without a listen or advertise address, a node listens on
//! loopback. If its seeds are on other machines, it listens on the local address that routes to
//! them instead.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs, UdpSocket};
use std::sync::mpsc;
use std::time::Duration;

use super::layers::{Settings, Source};
use super::table::Setting;
use super::validate::{CLIENT_PORT, PEER_PORT};
use super::{Config, address};

const DNS_TIMEOUT: Duration = Duration::from_secs(2);

impl Settings {
    /// If a seed is on another machine, defaults the listen addresses to the local address that
    /// routes to it. May block for up to two seconds to resolve names.
    #[must_use]
    pub fn with_detected_addresses(self) -> Settings {
        self.seen_by(|mut seeds| {
            // Try IP addresses first, since they need no DNS lookup.
            seeds.sort_by_key(|seed| seed.parse::<SocketAddr>().is_err());
            let (found, address) = mpsc::channel();
            let find = move || seeds.iter().find_map(|seed| local_address(seed));
            std::thread::spawn(move || found.send(find()));
            address.recv_timeout(DNS_TIMEOUT).ok().flatten()
        })
    }

    /// Implements address detection. `seen_by` returns the local address that routes to a remote
    /// seed, if there is one.
    fn seen_by(mut self, seen_by: impl FnOnce(Vec<String>) -> Option<IpAddr>) -> Settings {
        let given = |key| self.given(Setting::find(key).expect("the key is in the settings table"));
        // Either setting already determines how peers reach this node.
        if given("peer-listen").is_some() || given("peer-advertise").is_some() {
            return self;
        }
        let seeds = given("seeds").map(|seeds| seeds.elements().map(ToOwned::to_owned).collect());
        let is_open = given("listen").is_none() && given("advertise").is_none();
        if let Some(ip) = seeds.and_then(seen_by) {
            let mut listen = |key, port| {
                self.insert(key, SocketAddr::new(ip, port).to_string(), Source::Seeds);
            };
            listen("peer-listen", PEER_PORT);
            if is_open {
                listen("listen", CLIENT_PORT);
            }
        }
        self
    }
}

/// The local address that routes to a remote seed. Sends no packets.
fn local_address(seed: &str) -> Option<IpAddr> {
    let seed = resolve_remote(seed)?;
    let any: IpAddr =
        if seed.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0)).ok()?;
    socket.connect(seed).ok()?;
    let ip = socket.local_addr().ok()?.ip();
    (!ip.is_loopback() && !ip.is_unspecified()).then_some(ip)
}

/// Resolves a seed if it is on another machine. Link-local addresses are skipped, since they do not
/// show how to reach other nodes.
fn resolve_remote(seed: &str) -> Option<SocketAddr> {
    let is_link_local = |ip: IpAddr| matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local());
    let seed = address::parse_seed(seed, PEER_PORT).ok()?;
    let mut found = seed.to_socket_addrs().ok()?;
    found.find(|it| !it.ip().is_loopback() && !is_link_local(it.ip()))
}

impl Config {
    /// Logs a warning for each seed with a wildcard address, and one if remote seeds cannot reach
    /// this node. Names are resolved in the background.
    pub fn warn_about_seeds(&self) {
        for seed in &self.seeds {
            if let Some(why) = address::wildcard_warning(seed) {
                tracing::warn!("the seed {seed} can only reach this machine: {why}");
            }
        }
        warn_if_unreachable(self.seeds.clone(), self.peer_listen, self.peer_advertise.is_some());
    }
}

/// Warns if the seeds are on other machines but this node listens only on loopback.
fn warn_if_unreachable(seeds: Vec<String>, peer: SocketAddr, is_advertised: bool) {
    if !peer.ip().is_loopback() || is_advertised {
        return;
    }
    // DNS lookups can be slow.
    std::thread::spawn(move || {
        if let Some(seed) = seeds.iter().find(|seed| resolve_remote(seed).is_some()) {
            tracing::warn!(
                "the seed {seed} is on another machine, which cannot reach this node at {peer}: \
                 set --peer-listen and --listen to an address of this machine"
            );
        }
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listens(given: &[(&str, &str)]) -> [(String, bool); 2] {
        let mut settings = Settings::default();
        given.iter().for_each(|(key, text)| settings.insert(key, *text, Source::Flag));
        let settings = settings.seen_by(|seeds| {
            let is_far = seeds.iter().any(|seed| seed.starts_with("10."));
            is_far.then(|| "10.0.0.7".parse().unwrap())
        });
        ["listen", "peer-listen"].map(|key| {
            let value = settings.value(Setting::find(key).unwrap()).unwrap();
            (value.text.into_owned(), value.source == Source::Seeds)
        })
    }

    #[test]
    fn remote_seeds_change_the_default_listen_addresses() {
        let here = [("127.0.0.1:7400".into(), false), ("127.0.0.1:7401".into(), false)];
        assert_eq!(listens(&[]), here);
        assert_eq!(listens(&[("seeds", "127.0.0.1:7411")]), here);
        let seeds = ("seeds", "127.0.0.1:7411, 10.0.0.1:7401");
        let [clients, peers] = listens(&[seeds]);
        assert_eq!(clients, ("10.0.0.7:7400".into(), true));
        assert_eq!(peers, ("10.0.0.7:7401".into(), true));
        for message in [("listen", "127.0.0.1:1"), ("advertise", "a:1")] {
            let [clients, peers] = listens(&[seeds, message]);
            assert_eq!((clients.1, peers.1), (false, true), "{message:?}");
        }
        assert_eq!(listens(&[seeds, ("peer-advertise", "a:2")]), here);
        let [clients, peers] = listens(&[seeds, ("peer-listen", "10.0.0.9:1")]);
        assert_eq!((clients.1, peers.1), (false, false));
    }

    #[test]
    fn local_and_invalid_seeds_are_ignored() {
        for seed in ["127.0.0.1:7401", "[::1]:7401", "[fe80::1]:7401", "nonsense"] {
            assert_eq!(resolve_remote(seed), None, "{seed}");
        }
        assert_eq!(resolve_remote("10.0.0.1:7401"), Some("10.0.0.1:7401".parse().unwrap()));
    }
}
