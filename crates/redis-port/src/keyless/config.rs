//! `CONFIG SET`. As in Redis, a setting applies to all databases, and the last one holds.

use bytes::Bytes;
use kvorum_cluster::CacheSettings;
use kvorum_frontend::Right;
use kvorum_journal::Eviction;
use kvorum_redis::{Command, Error, Notifications, Reply};
use kvorum_redis_leader::Database;
use tokio::time::Instant;

use crate::db::{Db, target_of};
use crate::fault::{Fault, Retry};

pub(crate) const OTHER_SETTING: &str = "only maxmemory, maxmemory-policy and \
    notify-keyspace-events apply; configure the node or the keyspace instead";

/// Each policy of Redis with the nearest one here, which evicts among the same keys. The first name
/// of each is the one that clients are told.
const POLICIES: [(&str, Eviction); 8] = [
    ("noeviction", Eviction::None),
    ("allkeys-lru", Eviction::Lru),
    ("allkeys-lfu", Eviction::Lru),
    ("allkeys-random", Eviction::Lru),
    ("volatile-lru", Eviction::VolatileLru),
    ("volatile-lfu", Eviction::VolatileLru),
    ("volatile-random", Eviction::VolatileLru),
    ("volatile-ttl", Eviction::VolatileLru),
];

/// What a `CONFIG SET` asks for.
#[derive(Default)]
pub(crate) struct Change {
    pub(crate) notifications: Option<Notifications>,
    pub(crate) cache: CacheSettings,
}

impl Change {
    pub(crate) fn parse(command: &Command, args: &[Bytes]) -> Result<Self, Error> {
        let mut change = Self::default();
        for pair in args[2..].chunks(2) {
            let [name, value] = pair else { return Err(Error::SYNTAX) };
            match &name.to_ascii_lowercase()[..] {
                b"notify-keyspace-events" => {
                    change.notifications = Some(Notifications::parse(value)?);
                }
                b"maxmemory" => {
                    let invalid = || failed("maxmemory", "a memory value");
                    change.cache.max_size_bytes = Some(parse_size(value).ok_or_else(invalid)?);
                }
                b"maxmemory-policy" => change.cache.eviction = Some(parse_policy(value)?),
                _ => return Err(command.refusal(OTHER_SETTING)),
            }
        }
        Ok(change)
    }

    pub(crate) fn has_notifications(&self) -> bool {
        self.notifications.is_some_and(|notifications| notifications.bits() != 0)
    }

    async fn apply(&self, db: Db<'_>, retry: &Retry<'_>) -> Result<(), Fault> {
        db.open_for_writing(retry).await?;
        let principal = &db.client.principal;
        let target = target_of(db.database);
        let all = || Database::all().map(target_of).collect();
        let deadline = Instant::now() + retry.timeout();
        // These need more rights, so they go first. A refusal then changes nothing.
        if self.cache != CacheSettings::default() {
            principal.set_cache(target, all(), self.cache, deadline).await?;
        }
        if let Some(notifications) = self.notifications {
            principal.set_notifications(target, all(), notifications.bits(), deadline).await?;
        }
        Ok(())
    }
}

pub(crate) async fn set(db: Db<'_>, command: &Command, args: &[Bytes]) -> Result<Reply, Fault> {
    db.authorize(Right::Write)?;
    let change = Change::parse(command, args)?;
    // Even if the selected database has no journals, and so neither evicts nor notifies, a setting
    // that turns those off must reach the other databases.
    let mut retry = db.retry();
    while let Err(fault) = change.apply(db, &retry).await {
        retry.after(fault.in_preparation()).await?;
    }
    Ok(Reply::OK)
}

pub(crate) fn policy_name(settings: CacheSettings) -> &'static str {
    let found = POLICIES.iter().find(|(_, policy)| Some(*policy) == settings.eviction);
    found.unwrap_or(&POLICIES[0]).0
}

fn parse_policy(text: &[u8]) -> Result<Eviction, Error> {
    match POLICIES.iter().find(|(name, _)| text.eq_ignore_ascii_case(name.as_bytes())) {
        Some((_, policy)) => Ok(*policy),
        None => {
            let names = POLICIES.map(|(name, _)| name).join(", ");
            Err(failed("maxmemory-policy", &format!("one of the following: {names}")))
        }
    }
}

/// As in Redis, `k` is 1000 and `kb` is 1024.
fn parse_size(text: &[u8]) -> Option<u64> {
    let text = str::from_utf8(text).ok()?.to_ascii_lowercase();
    let unit = text.trim_start_matches(|letter: char| letter.is_ascii_digit());
    let factor: u64 = match unit {
        "" | "b" => 1,
        "k" => 1000,
        "kb" => 1 << 10,
        "m" => 1_000_000,
        "mb" => 1 << 20,
        "g" => 1_000_000_000,
        "gb" => 1 << 30,
        _ => return None,
    };
    factor.checked_mul(text.strip_suffix(unit)?.parse().ok()?)
}

fn failed(name: &str, expected: &str) -> Error {
    Error::new(format!(
        "ERR CONFIG SET failed (possibly related to argument '{name}') - argument must be \
         {expected}"
    ))
}
