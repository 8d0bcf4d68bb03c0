//! Normalises user-supplied endpoints to `HOST:PORT`.

use std::net::Ipv6Addr;

/// Drops `http://` or `grpc://` and a trailing slash, and adds `default_port` where there is no
/// port. A `CLUSTER@` prefix is kept. Anything else that is malformed is left for the client to
/// reject.
///
/// # Errors
/// For another URL scheme, such as `https`.
pub fn normalise(text: &str, default_port: u16) -> Result<String, String> {
    let text = text.trim();
    let (cluster, address) = text.split_at(text.find('@').map_or(0, |at| at + 1));
    let (scheme, cluster, address) = match (cluster.split_once("://"), address.split_once("://")) {
        (Some((scheme, cluster)), _) => (scheme, cluster, address),
        (None, Some((scheme, address))) => (scheme, cluster, address),
        (None, None) => ("http", cluster, address),
    };
    if !["http", "grpc"].contains(&scheme.to_ascii_lowercase().as_str()) {
        return Err(format!(
            "{scheme}:// is not supported; use HOST:PORT or http://HOST:PORT, and for TLS add \
             --tls-ca FILE or --tls"
        ));
    }
    let address = address.strip_suffix('/').unwrap_or(address);
    // A bare number is a port without a host, although resolvers read it as an address.
    let is_host = !address.contains(':') && address.contains(|c: char| !c.is_ascii_digit());
    Ok(if address.parse::<Ipv6Addr>().is_ok() {
        format!("{cluster}[{address}]:{default_port}")
    } else if address.ends_with(']') || is_host {
        format!("{cluster}{address}:{default_port}")
    } else {
        format!("{cluster}{address}")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_and_hosts_without_a_port_become_host_and_port() {
        for (typed, endpoint) in [
            ("db1:7410", "db1:7410"),
            (" db1", "db1:7400"),
            ("http://db1:7410/", "db1:7410"),
            ("HTTP://db1", "db1:7400"),
            ("::1", "[::1]:7400"),
            ("grpc://[::1]", "[::1]:7400"),
            ("4f2a@http://db1", "4f2a@db1:7400"),
            ("http://4f2a@db1:1", "4f2a@db1:1"),
            ("", ""),
            ("7400", "7400"),
        ] {
            assert_eq!(normalise(typed, 7400).as_deref(), Ok(endpoint));
        }
        assert!(normalise("https://db1", 7400).unwrap_err().contains("https:// is not"));
    }
}
