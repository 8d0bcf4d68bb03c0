//! Chooses default listen addresses. Without a listen or advertise address, a node listens on
//! loopback. If its seeds are on other machines, it listens on the local address that routes to
//! them, and for clients on loopback too.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs, UdpSocket};

use super::error::{Result, invalid};
use super::layers::{Settings, Source};
use super::table::Setting;
use super::validate::{CLIENT_PORT, PEER_PORT};
use super::{Config, address};

impl Settings {
    /// If a seed is on another machine, defaults the listen addresses to the local address that
    /// routes to it. Blocks while names are resolved.
    ///
    /// # Errors
    /// That address is needed, and DNS or the route is missing. A later attempt may succeed.
    pub fn detect_addresses(&mut self) -> Result<()> {
        self.seen_by(first_route)
    }

    /// Implements address detection. `seen_by` returns the local address that routes to a remote
    /// seed, if there is one.
    fn seen_by(
        &mut self,
        seen_by: impl FnOnce(Vec<String>) -> Result<Option<IpAddr>>,
    ) -> Result<()> {
        let given = |key| self.given(Setting::find(key).expect("the key is in the settings table"));
        // Either setting already determines how peers reach this node.
        if given("peer-listen").is_some() || given("peer-advertise").is_some() {
            return Ok(());
        }
        let seeds = given("seeds").map(|seeds| seeds.elements().map(ToOwned::to_owned).collect());
        let is_open = given("listen").is_none() && given("advertise").is_none();
        if let Some(ip) = seeds.map_or(Ok(None), seen_by)? {
            let mut listen = |key, port| {
                self.insert(key, SocketAddr::new(ip, port).to_string(), Source::Seeds);
            };
            listen("peer-listen", PEER_PORT);
            if is_open {
                listen("listen", CLIENT_PORT);
            }
        }
        Ok(())
    }
}

/// The local address for the first remote seed; `None` if the cluster is on this machine.
fn first_route(mut seeds: Vec<String>) -> Result<Option<IpAddr>> {
    // Try IP addresses first, since they need no DNS lookup.
    seeds.sort_by_key(|seed| seed.parse::<SocketAddr>().is_err());
    let mut failure = None;
    for seed in &seeds {
        match local_address(seed) {
            Ok(Some(ip)) => return Ok(Some(ip)),
            Ok(None) => {}
            Err(error) => failure = failure.or(Some((seed, error))),
        }
    }
    // A name that resolves to loopback proves nothing: Debian maps the machine's own to 127.0.1.1.
    let is_loopback = |seed: &String| {
        seed.starts_with("localhost:")
            || seed.parse::<SocketAddr>().is_ok_and(|seed| seed.ip().is_loopback())
    };
    match failure {
        Some((seed, error)) if !seeds.iter().any(is_loopback) => Err(invalid!(
            "cannot find the interface that reaches the seed {seed}: {error}; start the node when \
             DNS and the network are up, or set --peer-listen and --listen"
        )),
        _ => Ok(None),
    }
}

/// The local address that routes to a remote seed. Sends no packets.
fn local_address(seed: &str) -> io::Result<Option<IpAddr>> {
    let Some(seed) = resolve_remote(seed)? else { return Ok(None) };
    let any: IpAddr =
        if seed.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0))?;
    socket.connect(seed)?;
    let ip = socket.local_addr()?.ip();
    Ok((!ip.is_loopback() && !ip.is_unspecified()).then_some(ip))
}

/// Resolves a seed if it is on another machine. Link-local addresses are skipped, since they do not
/// show how to reach other nodes.
fn resolve_remote(seed: &str) -> io::Result<Option<SocketAddr>> {
    let is_link_local = |ip: IpAddr| matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local());
    let Ok(seed) = address::parse_seed(seed, PEER_PORT) else { return Ok(None) };
    let mut found = seed.to_socket_addrs()?;
    Ok(found.find(|address| !address.ip().is_loopback() && !is_link_local(address.ip())))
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
        if let Some(seed) = seeds.iter().find(|seed| matches!(resolve_remote(seed), Ok(Some(_)))) {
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
        let detected = settings.seen_by(|seeds| {
            let is_far = seeds.iter().any(|seed| seed.starts_with("10."));
            Ok(is_far.then(|| "10.0.0.7".parse().unwrap()))
        });
        detected.unwrap();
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
            assert_eq!(resolve_remote(seed).unwrap(), None, "{seed}");
        }
        assert_eq!(
            resolve_remote("10.0.0.1:7401").unwrap(),
            Some("10.0.0.1:7401".parse().unwrap())
        );
    }
}
