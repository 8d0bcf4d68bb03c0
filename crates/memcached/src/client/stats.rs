//! Collects the figures of `stats`.

use kvorum_cluster::View;
use kvorum_frontend::{Failure, Right};
use kvorum_journal::Eviction;

use super::{Client, Port};
use crate::stats::{MAX_CONNECTIONS, PORT_NAME, Report, Share, Statistics};

impl Client {
    pub(crate) async fn stats(&self, topic: Option<&[u8]>) -> Result<Statistics, Failure> {
        let Port { host, target, counters, counts, .. } = &*self.port;
        self.principal.admit(*target, Right::Read)?;
        let may_monitor = self.principal.rights()?.may_monitor();
        let settings = self.port.settings();
        let max_bytes = settings.limit_bytes().unwrap_or(0);
        let share = host.with_view(share_of);
        let mut report = Report { host: &**host, fields: Vec::new() };
        match topic {
            None => {
                counts.refresh(&**host, target.keyspace).await;
                report.general(counts.total(), max_bytes, share);
                if may_monitor {
                    report.activity(counters);
                }
            }
            Some(b"settings") => {
                let evicts = settings.eviction.unwrap_or_default() != Eviction::None;
                let paged_bytes =
                    self.account.limits().value.min(settings.max_value_bytes.unwrap_or(0) as usize);
                report.field("maxbytes", share.of(max_bytes));
                report.field("maxconns", MAX_CONNECTIONS);
                report.field("evictions", if evicts { "on" } else { "off" });
                report.field("cas_enabled", "yes");
                report.field("binding_protocol", "auto-negotiate");
                report.field(
                    "item_size_max",
                    paged_bytes.max(self.principal.max_pair_bytes(target.keyspace)),
                );
            }
            Some(b"reset") => {
                self.principal.authorize(*target, Right::Write)?;
                if !may_monitor {
                    let why =
                        "`stats reset` needs the right `monitor`, like the counters it resets";
                    return Err(Failure::PermissionDenied(why.into()));
                }
                for shard in counters {
                    shard.reset();
                }
                return Ok(Statistics::Reset);
            }
            // There are no slabs.
            Some(b"items" | b"slabs" | b"sizes") => {}
            Some(_) => return Ok(Statistics::UnknownTopic),
        }
        Ok(Statistics::Fields(report.fields))
    }
}

/// This node's place among the members that are up and have a memcached port.
fn share_of(view: &View) -> Share {
    let mut share = Share { index: 0, nodes: 1 };
    for id in view.members.keys() {
        if *id != view.me && view.is_up(*id) && view.label(*id, PORT_NAME).is_some() {
            share.nodes += 1;
            if *id < view.me {
                share.index += 1;
            }
        }
    }
    share
}
