//! Normalises user-supplied endpoints to `HOST:PORT`.

use std::net::Ipv6Addr;

/// The default of a node's client port.
pub const CLIENT_PORT: u16 = 7400;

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

/// Splits the cluster id off endpoints such as `4f2a@10.0.0.1:7400`.
///
/// # Errors
/// If an id is malformed, or the endpoints name several.
pub fn split_cluster_id(endpoints: Vec<String>) -> Result<(Option<String>, Vec<String>), String> {
    let mut named: Option<String> = None;
    let mut addresses = Vec::new();
    for endpoint in endpoints {
        let Some((cluster, address)) = endpoint.split_once('@') else {
            addresses.push(endpoint);
            continue;
        };
        let is_id = cluster.len() >= 4 && cluster.chars().all(|digit| digit.is_ascii_hexdigit());
        let cluster = cluster.to_ascii_lowercase();
        if !is_id || named.as_ref().is_some_and(|named| *named != cluster) {
            let what =
                "expected a single cluster's id, or at least its first four digits, before the @";
            return Err(format!("endpoint `{endpoint}`: {what}"));
        }
        named = Some(cluster);
        addresses.push(address.to_owned());
    }
    Ok((named, addresses))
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
