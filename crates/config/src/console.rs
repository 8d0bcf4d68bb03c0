//! The settings of the web console.

use std::net::SocketAddr;

use super::address::is_host;
use super::error::{Result, invalid};
use super::layers::Settings;
use super::validate::{parse as parse_value, setting};

/// What the console shows to a client without credentials.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ConsoleMode {
    /// The state of the cluster, if `anonymous` may monitor it, but no keys or values.
    #[default]
    Status,
    /// Also the keys and values that `anonymous` may read.
    Data,
    /// The console is not served.
    Off,
}

/// The settings of the web console.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConsoleSettings {
    /// What a client without credentials sees.
    pub mode: ConsoleMode,
    /// The host names in `--http-hosts` and `--http-listen`.
    pub hosts: Vec<String>,
}

pub(super) fn parse(settings: &Settings) -> Result<ConsoleSettings> {
    let mode = parse_value(settings, "console", |text| match text {
        "status" => Some(ConsoleMode::Status),
        "data" => Some(ConsoleMode::Data),
        "off" => Some(ConsoleMode::Off),
        _ => None,
    })?;
    let mut hosts = Vec::new();
    if let Some(value) = settings.given(setting("http-hosts")) {
        for host in value.elements() {
            if !is_host(host) || host.contains('*') {
                return Err(invalid!(
                    "{}: `{host}` is not a host name, such as kvorum.example.com; list each name, \
                     without a scheme, port or wildcard",
                    value.location()
                ));
            }
            hosts.push(host.to_owned());
        }
    }
    let named = settings.get("http-listen").filter(|it| it.parse::<SocketAddr>().is_err());
    hosts.extend(named.and_then(|it| it.rsplit_once(':')).map(|(host, _)| host.to_owned()));
    Ok(ConsoleSettings { mode, hosts })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::layers::Source;

    fn with(given: &[(&str, &str)]) -> Result<ConsoleSettings> {
        let mut settings = Settings::default();
        given.iter().for_each(|(key, text)| settings.insert(key, *text, Source::Flag));
        parse(&settings)
    }

    #[test]
    fn the_console_shows_no_data_by_default() {
        assert_eq!(with(&[]).unwrap().mode, ConsoleMode::Status);
        assert_eq!(with(&[]).unwrap(), ConsoleSettings::default());
        let error = with(&[("console", "on")]).unwrap_err().to_string();
        assert_eq!(error, "flag --console: `on` is not one of status, data, off");
    }

    #[test]
    fn hosts_are_plain_names() {
        let given = [("http-hosts", "a.example, b"), ("http-listen", "db1:7402")];
        assert_eq!(with(&given).unwrap().hosts, ["a.example", "b", "db1"]);
        for host in ["a.example:7402", "http://a.example", "*.example"] {
            let error = with(&[("http-hosts", host)]).unwrap_err().to_string();
            assert!(error.starts_with(&format!("flag --http-hosts: `{host}` is not")), "{error}");
        }
    }
}
