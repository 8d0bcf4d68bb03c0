//! Parses `HOST:PORT` addresses. For an invalid one, suggests the correct form where possible.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::str::FromStr;

/// A suffix for the error message, such as `; write [::1]:7401`. Empty if there is no suggestion.
#[derive(Debug, PartialEq)]
pub(super) struct Advice(pub(super) String);

impl Advice {
    fn write(address: &str) -> Self {
        Self(format!("; write {address}"))
    }
}

/// Parses a local or remote address. `port` is the default port, used in suggestions.
pub(super) fn parse(text: &str, port: u16) -> Result<String, Advice> {
    if let Some((_, rest)) = text.split_once("://") {
        let place = rest.split(['/', '?', '#']).next().unwrap_or(rest);
        return Err(
            parse(place, port).map_or_else(|wrong| wrong, |address| Advice::write(&address))
        );
    }
    if let Some(place) = text.strip_suffix('/') {
        return Err(
            parse(place, port).map_or_else(|wrong| wrong, |address| Advice::write(&address))
        );
    }
    let bare = |host: &str, port: u16| format!("[{host}]:{port}");
    let (host, own_port) = match text.rsplit_once(':') {
        Some((host, digits)) if !host.starts_with('[') && host.contains(':') => {
            // IPv6 without brackets is ambiguous, but the last group is most likely the port.
            return Err(
                match (host.parse::<Ipv6Addr>(), number::<u16>(digits), text.parse::<Ipv6Addr>()) {
                    (Ok(_), Some(port), _) => Advice::write(&bare(host, port)),
                    (_, _, Ok(_)) => Advice::write(&bare(text, port)),
                    _ => Advice(String::new()),
                },
            );
        }
        Some((host, digits)) if !host.is_empty() => (host, number::<u16>(digits)),
        _ if is_host(text) => return Err(Advice::write(&format!("{text}:{port}"))),
        _ => return Err(Advice(String::new())),
    };
    if own_port.is_some() && is_host(host) {
        Ok(text.to_owned())
    } else {
        Err(Advice(String::new()))
    }
}

/// Parses an address to advertise, which must not be a wildcard.
pub(super) fn parse_reachable(text: &str, port: u16) -> Result<String, Advice> {
    let address = parse_seed(text, port)?;
    wildcard_warning(&address).map_or(Ok(address), |why| Err(Advice(format!("; {why}"))))
}

/// Explains the problem if this is a wildcard address, which the OS treats as the local machine.
pub(super) fn wildcard_warning(address: &str) -> Option<String> {
    let (host, _) = address.rsplit_once(':')?;
    let ip = host.trim_start_matches('[').trim_end_matches(']').parse::<IpAddr>();
    ip.is_ok_and(|ip| ip.is_unspecified()).then(|| {
        format!("{host} is a wildcard address: specify one at which the node is reachable")
    })
}

/// Parses an address to connect to.
pub(super) fn parse_seed(text: &str, port: u16) -> Result<String, Advice> {
    let address = parse(text, port)?;
    if address.rsplit_once(':').and_then(|(_, own_port)| number::<u16>(own_port)) == Some(0) {
        return Err(Advice(
            "; port 0 is a wildcard for any free port: specify the actual port".to_owned(),
        ));
    }
    Ok(address)
}

/// Whether `host` can be a host name or an IP address.
pub(super) fn is_host(host: &str) -> bool {
    if let Some(inner) = host.strip_prefix('[') {
        return inner.strip_suffix(']').is_some_and(|ip| ip.parse::<Ipv6Addr>().is_ok());
    }
    let is_number = host.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
    let is_apart = |c: char| c.is_whitespace() || c.is_control() || "/@?#[]:,=\"'\\".contains(c);
    !host.is_empty() && !host.contains(is_apart) && (!is_number || host.parse::<Ipv4Addr>().is_ok())
}

/// Accepts digits only; `parse` alone would also accept a sign.
pub(super) fn number<T: FromStr>(text: &str) -> Option<T> {
    text.bytes().all(|byte| byte.is_ascii_digit()).then(|| text.parse().ok())?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_numbers_with_a_port_are_addresses() {
        for text in [
            "db1.example:7401",
            "10.0.0.1:7401",
            "[::1]:7401",
            "a_b-c:1",
            "localhost:0",
            "0.0.0.0:7400",
        ] {
            assert_eq!(parse(text, 7401), Ok(text.to_owned()));
        }
    }

    #[test]
    fn near_misses_are_rejected_with_a_suggestion() {
        for (text, right) in [
            ("::1:7401", "[::1]:7401"),
            ("2001:db8::7:8000", "[2001:db8::7]:8000"),
            ("fe80::", "[fe80::]:7401"),
            ("http://db1:7401", "db1:7401"),
            ("https://db1:7401/path?x", "db1:7401"),
            ("http://db1", "db1:7401"),
            ("db1:7401/", "db1:7401"),
            ("db1", "db1:7401"),
            ("10.0.0.1", "10.0.0.1:7401"),
        ] {
            assert_eq!(parse(text, 7401), Err(Advice(format!("; write {right}"))), "{text}");
            assert_eq!(parse(right, 7401), Ok(right.to_owned()));
        }
    }

    #[test]
    fn invalid_addresses_are_rejected() {
        for text in [
            "",
            ":7401",
            "a b:1",
            "db1:port",
            "db1:70000",
            "db1:+1",
            "10.0.0.256:7401",
            "10.0.1:1",
            "[db1]:1",
        ] {
            assert_eq!(parse(text, 7401), Err(Advice(String::new())), "{text}");
        }
    }

    #[test]
    fn wildcards_cannot_be_advertised() {
        for text in ["0.0.0.0:7401", "[::]:7401", "db1:0"] {
            assert!(parse(text, 7401).is_ok());
            assert!(parse_reachable(text, 7401).unwrap_err().0.contains("is a wildcard"), "{text}");
        }
        assert_eq!(parse_reachable("[::1]:7401", 7401), Ok("[::1]:7401".to_owned()));
    }
}
