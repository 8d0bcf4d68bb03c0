//! The host names that the console answers to. In DNS rebinding, a web site points its own name at
//! a node, so that its visitors' browsers treat the console as part of that site. Their requests
//! still carry the site's name in `Host`.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, Ipv6Addr};

use axum::http::HeaderValue;
use kvorum_config::{Config, ConsoleSettings};

use super::error::{ApiError, ErrorKind};

/// A refusal quotes at most this much of a name, which is the limit of DNS.
const MAX_NAME_BYTES: usize = 253;

pub(crate) struct Hosts(BTreeSet<String>);

impl Hosts {
    pub(crate) fn of(config: &Config, settings: &ConsoleSettings) -> Self {
        let system = rustix::system::uname();
        let advertised = config.advertise.iter().chain(&config.peer_advertise);
        let names = ["localhost", &config.name].into_iter().chain(system.nodename().to_str().ok());
        let names = names.chain(advertised.map(|address| without_port(address)));
        Self(names.chain(settings.hosts.iter().map(String::as_str)).map(normalise).collect())
    }

    /// Whether a host without a port is an IP address, or one of the names.
    pub(crate) fn contains(&self, host: &str) -> bool {
        is_ip_address(host) || self.0.contains(&normalise(host))
    }

    /// Accepts the value of a `Host` header, whatever its port: proxies and tunnels change that.
    pub(crate) fn accepts(&self, header: &HeaderValue) -> bool {
        self.check(header).is_ok()
    }

    /// Like [`Self::accepts`], with the console's error.
    pub(super) fn check(&self, header: &HeaderValue) -> Result<(), ApiError> {
        let header = String::from_utf8_lossy(header.as_bytes());
        let host = without_port(&header);
        if self.contains(host) {
            return Ok(());
        }
        let host = &host[..host.floor_char_boundary(MAX_NAME_BYTES)];
        let message = format!(
            "the console does not answer to the host name `{host}`; use the node's IP address, or \
             add the name to --http-hosts"
        );
        Err(ApiError::new(ErrorKind::WrongHost, message))
    }
}

pub(super) fn without_port(address: &str) -> &str {
    match address.rsplit_once(':') {
        Some((host, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => host,
        _ => address,
    }
}

fn is_ip_address(host: &str) -> bool {
    match host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
        Some(inner) => inner.parse::<Ipv6Addr>().is_ok(),
        None => host.parse::<Ipv4Addr>().is_ok(),
    }
}

fn normalise(name: &str) -> String {
    name.strip_suffix('.').unwrap_or(name).to_ascii_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;
    use kvorum_config::Settings;

    #[test]
    fn only_addresses_and_whole_known_names_are_accepted() {
        let mut settings = Settings::default();
        settings.set("name", "n1");
        settings.set("advertise", "db1.example:7400");
        settings.set("peer-advertise", "db1.internal:7401");
        settings.set("http-hosts", "Console.Example");
        let settings = settings.validate().unwrap();
        let hosts = Hosts::of(&settings, &settings.console);
        let accepts = |host| hosts.check(&HeaderValue::from_static(host)).is_ok();
        for host in ["10.0.0.1", "10.0.0.1:80", "[::1]", "[::1]:7402", "LOCALHOST:1", "n1"] {
            assert!(accepts(host), "{host}");
        }
        for host in ["db1.example:7402", "db1.internal.", "console.example"] {
            assert!(accepts(host), "{host}");
        }
        for host in ["", "example", "localhost.example", "10.0.0.1.example", "a.db1.example", "[a]"]
        {
            assert!(!accepts(host), "{host}");
        }
    }
}
