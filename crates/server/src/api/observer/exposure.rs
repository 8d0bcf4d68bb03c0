//! The warning that a node can be reached from other machines while `anonymous` has rights.

use std::net::SocketAddr;

use kvorum_auth::{Security, User};
use kvorum_config::{Protection, is_loopback};

/// The addresses that a node's ports are bound to, and whom they serve without a credential.
#[derive(Clone, Debug)]
pub(crate) struct Listeners {
    pub(crate) client: SocketAddr,
    pub(crate) peer: SocketAddr,
    pub(crate) http: SocketAddr,
    pub(crate) protocols: Vec<SocketAddr>,
    pub(crate) protection: Protection,
}

impl Listeners {
    pub(super) fn warning(&self, node: &str, security: &Security) -> Option<String> {
        let is_open = self.protection == Protection::Open;
        let stranger = match self.protection {
            Protection::Open => User::clone(security.anonymous()),
            Protection::Protected => security.anonymous().without_admin(),
        };
        let rights = stranger.rights();
        let policy = security.policy();
        // Whether a stranger gains anything by reaching the port.
        let ports = [
            (self.client, true),
            (self.peer, is_open && !policy.peers_need_tls()),
            (self.http, rights.can_monitor()),
        ];
        let exposed: Vec<String> = ports
            .into_iter()
            .chain(self.protocols.iter().map(|address| (*address, true)))
            .filter(|(address, is_useful)| *is_useful && !is_loopback(*address))
            .map(|(address, _)| address.to_string())
            .collect();
        if rights.is_empty() || exposed.is_empty() {
            return None;
        }
        let rights = if rights.is_admin() { "all rights" } else { "rights" };
        let preparation = match policy.clients_need_tls() {
            true => "",
            false => {
                "`kvctl cert create HOST...`, restart each node with --tls-dir and \
                 --cluster-key-file, then run `kvctl user create NAME --admin` and "
            }
        };
        Some(format!(
            "{node} listens beyond loopback, on {}, and clients without a token have {rights}; to \
             shut them out, run {preparation}`kvctl security require`",
            exposed.join(", ")
        ))
    }
}

#[cfg(test)]
mod tests {
    use kvorum_auth::{ANONYMOUS, Access, Change, Circumstances, Rights};

    use super::*;

    fn warning([client, peer, http]: [&str; 3], security: &Security) -> Option<String> {
        let at = |host, port| SocketAddr::new(str::parse(host).unwrap(), port);
        Listeners {
            client: at(client, 1),
            peer: at(peer, 2),
            http: at(http, 3),
            protocols: Vec::new(),
            protection: Protection::Open,
        }
        .warning("n1", security)
    }

    fn changed(security: &Security, change: &Change) -> Security {
        security.apply(change, Circumstances::new(0, true)).unwrap()
    }

    #[test]
    fn an_exposed_redis_port_is_named_unless_it_is_protected() {
        let [local, redis] = ["127.0.0.1:1", "0.0.0.0:6379"].map(|it| it.parse().unwrap());
        let listeners = Listeners {
            client: local,
            peer: local,
            http: local,
            protocols: vec![redis],
            protection: Protection::Open,
        };
        let warning = listeners.warning("n1", &Security::default()).unwrap();
        assert!(warning.contains("beyond loopback, on 0.0.0.0:6379, and"), "{warning}");
        let protected = Listeners { protection: Protection::Protected, ..listeners };
        assert_eq!(protected.warning("n1", &Security::default()), None);
    }

    #[test]
    fn only_ports_beyond_loopback_that_serve_strangers_are_named() {
        let open = Security::default();
        assert_eq!(warning(["127.0.0.2", "::1", "::ffff:127.0.0.1"], &open), None);
        let all = warning(["0.0.0.0", "192.0.2.7", "::"], &open).unwrap();
        for part in ["0.0.0.0:1, 192.0.2.7:2, [::]:3", "all rights", "`kvctl security require`"] {
            assert!(all.contains(part), "{all}");
        }

        let closed =
            changed(&open, &Change::Revoke { name: ANONYMOUS.into(), rights: Rights::all() });
        assert_eq!(warning(["0.0.0.0"; 3], &closed), None);

        let rights = Rights::default().with_grant(Access::Read, "public".parse().unwrap());
        let readable = changed(&closed, &Change::Grant { name: ANONYMOUS.into(), rights });
        let readable = changed(&readable, &Change::RequirePeerTls);
        assert_eq!(warning(["127.0.0.1", "0.0.0.0", "0.0.0.0"], &readable), None);
        let some = warning(["0.0.0.0"; 3], &readable).unwrap();
        assert!(some.contains("on 0.0.0.0:1, and clients without a token have rights;"), "{some}");
    }
}
