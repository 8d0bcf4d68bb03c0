//! `INFO`: which sections a client gets, and their format. It has each field of Redis 7.2 that has
//! a true value here.

mod sections;
mod survey;
mod unused;

use std::collections::BTreeMap;
use std::fmt::{Display, Write};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use kvorum_frontend::{Principal, Rights};
use kvorum_journal::Counts;
use kvorum_redis::{Error, Reply};
use kvorum_redis_leader::Database;

use super::{Client, Server};
use crate::fault::refusal_error;
use crate::keyless::counts;
use crate::settings::RedisPort;
pub(super) use survey::CachedSurvey;

/// Writes the fields of a section.
type Fields = fn(&mut Report<'_>);

/// Each section's title, whether it is shown by default, and its fields.
const SECTIONS: [(&str, bool, Fields); 13] = [
    ("Server", true, sections::server),
    ("Clients", true, sections::clients),
    ("Memory", true, sections::memory),
    ("Persistence", true, sections::persistence),
    ("Stats", true, sections::stats),
    ("Replication", true, sections::replication),
    ("CPU", true, sections::cpu),
    ("Modules", true, |_| {}),
    ("Commandstats", false, sections::command_stats),
    ("Errorstats", true, sections::error_stats),
    // It is empty in a Redis with `latency-tracking no`, too.
    ("Latencystats", false, |_| {}),
    ("Cluster", true, |report| {
        report.field("cluster_enabled", u8::from(report.port == RedisPort::Cluster));
    }),
    ("Keyspace", true, sections::keyspace),
];

/// The sections with figures that the journals have to be asked for.
const COUNTED: [&str; 3] = ["Memory", "Stats", "Keyspace"];

struct Report<'a> {
    server: &'a Server,
    port: RedisPort,
    selected: Database,
    /// The databases whose counts are included.
    counted: Vec<Database>,
    /// Whether to include the figures that describe the activity of other clients.
    has_figures: bool,
    may_read_selected: bool,
    text: String,
}

/// The reply without the counts of databases, for a transaction, which cannot wait for them.
pub(super) fn info(client: &Client, access: &dyn Rights, sections: &[Bytes]) -> Reply {
    Report::new(client.server(), client.port, client.database(), access).write(sections)
}

/// The reply with the counts of the databases that the client may read.
pub(crate) fn with_counts(
    client: &Client,
    principal: &dyn Principal,
    args: Vec<Bytes>,
) -> Result<BoxFuture<'static, Reply>, Error> {
    let access = principal.rights().map_err(|refusal| refusal_error(&refusal))?;
    let server = client.server().clone();
    let port = client.port;
    let selected = client.database();
    Ok(Box::pin(async move {
        let sections = &args[1..];
        let mut report = Report::new(&server, port, selected, &*access);
        if COUNTED.iter().any(|title| is_wanted(sections, title, true)) {
            report.counted =
                Database::all().filter(|database| access.may_read(database.keyspace())).collect();
            // Health checks ask for the other two often, and must not wait for a lost quorum.
            let is_cache = server.shared.cache(selected).limit_bytes().is_some();
            let is_current = is_named(sections, "Keyspace")
                || is_cache && COUNTED.iter().any(|title| is_named(sections, title));
            counts::refresh(&server.shared, report.counted.clone(), is_current).await;
        }
        report.write(sections)
    }))
}

fn is_named(sections: &[Bytes], name: &str) -> bool {
    sections.iter().any(|section| section.eq_ignore_ascii_case(name.as_bytes()))
}

fn is_wanted(sections: &[Bytes], title: &str, is_default: bool) -> bool {
    ["all", "everything", title].iter().any(|name| is_named(sections, name))
        || is_default && (sections.is_empty() || is_named(sections, "default"))
}

impl<'a> Report<'a> {
    fn new(server: &'a Server, port: RedisPort, selected: Database, access: &dyn Rights) -> Self {
        Self {
            server,
            port,
            selected,
            counted: Vec::new(),
            has_figures: access.may_monitor(),
            may_read_selected: access.may_read(selected.keyspace()),
            text: String::new(),
        }
    }

    fn write(mut self, sections: &[Bytes]) -> Reply {
        for (title, is_default, fields) in SECTIONS {
            let (title, fields) = match title {
                "Replication" if self.port == RedisPort::Sentinel => {
                    ("Sentinel", sections::masters as Fields)
                }
                _ => (title, fields),
            };
            if is_wanted(sections, title, is_default) {
                let gap = if self.text.is_empty() { "" } else { "\r\n" };
                self.line(format_args!("{gap}# {title}"));
                fields(&mut self);
            }
        }
        Reply::Text(self.text.into())
    }

    fn counts(&self) -> BTreeMap<Database, Counts> {
        self.counted
            .iter()
            .map(|database| (*database, counts::last(&self.server.shared, *database)))
            .collect()
    }

    fn size(&mut self, name: &str, bytes: u64) {
        self.field(name, bytes);
        let units = [('G', 1 << 30), ('M', 1 << 20), ('K', 1 << 10)];
        match units.into_iter().find(|(_, unit)| bytes >= *unit) {
            Some((letter, unit)) => {
                self.line(format_args!("{name}_human:{:.2}{letter}", bytes as f64 / unit as f64));
            }
            None => self.line(format_args!("{name}_human:{bytes}B")),
        }
    }

    fn line(&mut self, line: impl Display) {
        write!(self.text, "{line}\r\n").expect("writing to a string cannot fail");
    }

    fn field(&mut self, name: &str, value: impl Display) {
        self.line(format_args!("{name}:{value}"));
    }

    fn constants(&mut self, fields: unused::Fields) {
        for (name, value) in fields {
            self.field(name, value);
        }
    }
}
