//! The data centres that a client stays in: the configured one, or else those of its endpoints.

use std::collections::{BTreeMap, BTreeSet};

use kvorum_wire::v1::TopologyNode;

/// What the client knows about its own location.
#[derive(Debug)]
pub(crate) struct Home {
    configured: Option<String>,
    /// Each endpoint, with the name of a member that has responded there. An endpoint need not be
    /// an advertised address: it may be another name for a node, or a load balancer.
    endpoints: BTreeMap<String, Option<String>>,
}

impl Home {
    pub(crate) fn new(configured: Option<String>, endpoints: &[String]) -> Home {
        let endpoints = endpoints.iter().map(|address| (address.clone(), None)).collect();
        Home { configured, endpoints }
    }

    /// Notes that the member `name` has responded at `address`, with the list `members`.
    pub(crate) fn learn(&mut self, address: &str, name: &str, members: &[TopologyNode]) {
        let Some(known) = self.endpoints.get_mut(address) else { return };
        // The first member counts for as long as it is one. Otherwise a load balancer in front of
        // several data centres would move the client at each refresh, and its reads at
        // `local_quorum` could miss its own writes.
        if !members.iter().any(|member| Some(&member.name) == known.as_ref()) {
            *known = Some(name.to_owned());
        }
    }

    /// The data centres to prefer. Empty if none is known.
    pub(crate) fn centres(&self, members: &[TopologyNode]) -> BTreeSet<String> {
        if let Some(configured) = &self.configured {
            return BTreeSet::from([configured.clone()]);
        }
        let mut centres = BTreeSet::new();
        for (address, name) in &self.endpoints {
            let advertised = members.iter().find(|member| member.client == *address);
            let responded = members.iter().find(|member| Some(&member.name) == name.as_ref());
            if let Some(member) = advertised.or(responded) {
                centres.insert(member.dc.clone());
            }
        }
        centres
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn members() -> Vec<TopologyNode> {
        let member = |(name, dc): (&str, &str)| TopologyNode {
            name: name.into(),
            client: format!("{name}:1"),
            dc: dc.into(),
            ..Default::default()
        };
        [("a", "paris"), ("b", "rome"), ("c", "oslo")].map(member).into()
    }

    fn home(configured: Option<&str>, endpoints: &[&str]) -> Home {
        let endpoints: Vec<String> = endpoints.iter().copied().map(String::from).collect();
        Home::new(configured.map(String::from), &endpoints)
    }

    fn centres(home: &Home, members: &[TopologyNode]) -> Vec<String> {
        home.centres(members).into_iter().collect()
    }

    #[test]
    fn the_endpoints_decide_unless_a_centre_is_configured() {
        assert_eq!(centres(&home(None, &["b:1"]), &members()), ["rome"]);
        assert_eq!(centres(&home(None, &["b:1", "a:1"]), &members()), ["paris", "rome"]);
        assert_eq!(centres(&home(Some("oslo"), &["b:1"]), &members()), ["oslo"]);
    }

    #[test]
    fn a_load_balancer_has_the_centre_of_the_first_member_that_responded() {
        let mut members = members();
        let mut home = home(None, &["balancer:1"]);
        home.learn("c:1", "c", &members);
        assert!(centres(&home, &members).is_empty(), "a failover to a member is no move");
        home.learn("balancer:1", "b", &members);
        home.learn("balancer:1", "a", &members);
        assert_eq!(centres(&home, &members), ["rome"]);

        members[1].dc = "milan".into();
        assert_eq!(centres(&home, &members), ["milan"]);
        members.remove(1);
        home.learn("balancer:1", "a", &members);
        assert_eq!(centres(&home, &members), ["paris"]);
    }
}
