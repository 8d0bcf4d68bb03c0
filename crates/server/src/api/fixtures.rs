//! Users, views and principals for tests.

use std::sync::Arc;

use kvorum_auth::{Change, Circumstances, RateLimits, Rights, Security, Token};
use kvorum_cluster::{Catalog, Layout, LayoutMember, View};
use kvorum_frontend::{Bearer, Credentials, Origin};
use kvorum_record::NodeId;
use kvorum_ring::{Partitions, Replication};

use super::{Gate, Principal};

pub(super) fn token(seed: u8) -> Token {
    Token::from_random([seed; 32])
}

pub(super) fn with_user(
    security: &Security,
    name: &str,
    rights: Rights,
    token: &Token,
) -> Security {
    let (limits, token) = (RateLimits::default(), Some(token.record(0, None)));
    let create = Change::CreateUser { name: name.into(), rights, limits, token };
    security.apply(&create, Circumstances::new(0, true)).unwrap()
}

/// The view of a cluster of one node.
pub(super) fn view(security: Security) -> View {
    let id = NodeId(1);
    let member =
        LayoutMember { id, name: "n1".into(), dc: "dc".into(), rack: "r".into(), weight: 1 };
    let partitions = Partitions::new(4).unwrap();
    let layout = Layout::found(partitions, &Replication::PerCentre(1), vec![member]).unwrap();
    let catalog = Arc::new(Catalog::default().with_security(Arc::new(security)));
    View::new(id, None, Some(Arc::new(layout)), catalog, Default::default(), "dc", None)
}

pub(super) fn principal(gate: &Arc<Gate>, token: &Token) -> Principal {
    let origin = Origin { address: None, is_encrypted: true };
    let token = Bearer::Text(token.expose());
    Principal::new(
        Arc::clone(gate),
        Credentials { remote: None, origin, token, certificate_user: None },
    )
}
