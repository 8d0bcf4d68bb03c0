//! The address of a Redis database. Neither its errors nor its text forms contain the credentials.

use std::fmt;
use std::str::FromStr;

const DEFAULT_PORT: u16 = 6379;

/// `redis://[[USER]:PASSWORD@]HOST[:PORT][/DB]`, or `rediss://` for TLS. Credentials may be
/// percent-encoded. It is displayed without them.
///
/// ```
/// let url: kvorum_bulk::RedisUrl = "redis://ada:secret@cache/2".parse()?;
/// assert_eq!(url.to_string(), "redis://cache:6379/2");
/// # Ok::<(), kvorum_bulk::BadRedisUrl>(())
/// ```
#[derive(Clone, PartialEq, Eq)]
pub struct RedisUrl {
    is_tls: bool,
    /// The part before the colon, or all credentials if they have none.
    user: Vec<u8>,
    password: Option<Vec<u8>>,
    pub(super) host: String,
    pub(super) port: u16,
    database: Option<u32>,
}

/// The text is not a Redis URL.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{0}; expected redis://[USER:PASSWORD@]HOST[:PORT][/DB], or rediss:// for TLS")]
pub struct BadRedisUrl(&'static str);

impl RedisUrl {
    /// Whether the text is meant as such a URL, even if it is malformed. It may then hold a
    /// password, and should not be shown.
    #[must_use]
    pub fn is_meant(text: &str) -> bool {
        let Some((scheme, _)) = text.split_once(":/") else { return false };
        let scheme = scheme.to_ascii_lowercase();
        (scheme.starts_with("redis") || scheme.starts_with("valkey")) && !scheme.contains('/')
    }

    /// Sets the password, unless the URL has one.
    #[must_use]
    pub fn or_password(mut self, password: impl Into<Vec<u8>>) -> RedisUrl {
        self.password = self.password.or(Some(password.into()));
        self
    }

    /// The number of the database.
    #[must_use]
    pub fn database(&self) -> u32 {
        self.database.unwrap_or(0)
    }

    /// Whether the URL names a database. Otherwise [`database`](Self::database) is 0.
    #[must_use]
    pub fn names_database(&self) -> bool {
        self.database.is_some()
    }

    /// The URL without its database, for messages about the whole server.
    #[must_use]
    pub fn server(&self) -> String {
        let Self { host, port, .. } = self;
        let scheme = if self.is_tls { "rediss" } else { "redis" };
        let (open, close) = if host.contains(':') { ("[", "]") } else { ("", "") };
        format!("{scheme}://{open}{host}{close}:{port}")
    }

    pub(super) fn with_database(&self, number: u32) -> RedisUrl {
        RedisUrl { database: Some(number), ..self.clone() }
    }

    /// Whether the server is reached over TLS.
    #[must_use]
    pub fn is_tls(&self) -> bool {
        self.is_tls
    }

    /// The arguments of `AUTH`, if any. As in `redis-cli`, a single word is the password.
    pub(super) fn credentials(&self) -> Vec<&[u8]> {
        let user = Some(&self.user[..]).filter(|user| !user.is_empty());
        user.into_iter().chain(self.password.as_deref()).collect()
    }
}

impl FromStr for RedisUrl {
    type Err = BadRedisUrl;

    fn from_str(text: &str) -> Result<RedisUrl, BadRedisUrl> {
        let (scheme, rest) = text.split_once("://").unwrap_or_default();
        let is_tls = match &*scheme.to_ascii_lowercase() {
            "redis" | "valkey" => false,
            "rediss" | "valkeys" => true,
            _ => return Err(BadRedisUrl("the URL's scheme is not supported")),
        };
        // Generated passwords often have characters that ought to be escaped, and are not.
        let (credentials, rest) = rest.rsplit_once('@').unwrap_or(("", rest));
        let (user, password) = credentials.split_once(':').unwrap_or((credentials, ""));
        if rest.contains(['?', '#']) {
            return Err(BadRedisUrl("the URL has options, which are not supported"));
        }
        let (address, database) = rest.split_once('/').unwrap_or((rest, ""));
        let (host, port) = match address.strip_prefix('[') {
            Some(bracketed) => bracketed.split_once(']').unwrap_or_default(),
            None => address.split_at(address.find(':').unwrap_or(address.len())),
        };
        if host.is_empty() {
            return Err(BadRedisUrl("the URL has no host"));
        }
        let port = match port {
            "" => Some(DEFAULT_PORT),
            _ => port.strip_prefix(':').and_then(|port| port.parse().ok()),
        };
        let database = Some(database).filter(|number| !number.is_empty()).map(str::parse);
        let database = database.transpose();
        Ok(RedisUrl {
            is_tls,
            user: unescape(user),
            password: Some(unescape(password)).filter(|password| !password.is_empty()),
            host: host.to_owned(),
            port: port.ok_or(BadRedisUrl("the URL's port is not a number up to 65535"))?,
            database: database.map_err(|_| BadRedisUrl("the URL's database is not a number"))?,
        })
    }
}

impl fmt::Display for RedisUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.server(), self.database())
    }
}

impl fmt::Debug for RedisUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Decodes `%41`. Any other percent sign stands for itself.
fn unescape(text: &str) -> Vec<u8> {
    percent_encoding::percent_decode_str(text).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn credentials(url: &RedisUrl) -> String {
        String::from_utf8(url.credentials().join(&b' ')).unwrap()
    }

    #[test]
    fn a_url_is_parsed_and_shown_without_its_credentials() {
        for (text, shown, auth) in [
            ("redis://cache", "redis://cache:6379/0", ""),
            ("REDISS://cache:1/", "rediss://cache:1/0", ""),
            ("redis://:secret@[::1]:7/15", "redis://[::1]:7/15", "secret"),
            ("redis://secret@cache", "redis://cache:6379/0", "secret"),
            ("valkey://a%3Ab:p/w@:%40%+1%@cache/3", "redis://cache:6379/3", "a:b p/w@:@%+1%"),
        ] {
            assert!(RedisUrl::is_meant(text));
            let url: RedisUrl = text.parse().unwrap();
            assert_eq!([url.to_string(), format!("{url:?}")], [shown, shown]);
            assert_eq!(credentials(&url), auth);
        }
    }

    #[test]
    fn a_separate_password_applies_only_if_the_url_has_none() {
        let with = |text: &str| credentials(&text.parse::<RedisUrl>().unwrap().or_password("env"));
        assert_eq!(with("redis://cache"), "env");
        assert_eq!(with("redis://ada@cache"), "ada env");
        assert_eq!(with("redis://ada:own@cache"), "ada own");
    }

    #[test]
    fn a_malformed_url_is_rejected_and_not_taken_for_a_file() {
        for (text, why) in [
            ("redis+sentinel://:secret@cache", "scheme"),
            ("redis:/:secret@cache", "scheme"),
            ("redis://:secret@", "no host"),
            ("redis://[::1", "no host"),
            ("redis://ada:secret", "port"),
            ("redis://cache/db1", "database"),
            ("redis://cache/0?password=secret", "options"),
        ] {
            assert!(RedisUrl::is_meant(text), "{text}");
            let message = text.parse::<RedisUrl>().unwrap_err().to_string();
            assert!(message.contains(why) && !message.contains("secret"), "{message}");
        }
        assert!(!RedisUrl::is_meant("redis.jsonl") && !RedisUrl::is_meant("redis/a:/b.tsv"));
    }
}
