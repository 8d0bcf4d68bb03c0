use kvorum_auth::{Change, Circumstances, RateLimits, Rights, Security};
use kvorum_cluster::{Address, Catalog, ViewMember};
use kvorum_frontend::RefusalKind::{self, NotReady, Protected, Unauthenticated};
use kvorum_record::{ActorId, NodeId};

use super::*;
use crate::api::fixtures::{token, view, with_user};

const NOW_MS: u64 = 1_000;

fn shop() -> Security {
    let rights = Rights::default().with_grant(Access::Write, "carts".parse().unwrap());
    with_user(&Security::default(), "shop", rights, &token(1))
}

fn facts(view: &View) -> Facts<'_> {
    Facts {
        view,
        unix_ms: NOW_MS,
        has_peer_credentials: true,
        has_certificate: true,
        protection: Protection::Open,
        is_cluster_key: false,
    }
}

fn presenting(token: Bearer<'_>) -> Credentials<'_> {
    let origin = Origin { address: None, is_encrypted: true };
    Credentials { remote: None, origin, token, certificate_user: None }
}

fn from<'a>(address: &str, token: Bearer<'a>) -> Credentials<'a> {
    let origin = Origin { address: Some(address.parse().unwrap()), is_encrypted: true };
    Credentials { origin, ..presenting(token) }
}

fn certified(user: &str) -> Credentials<'_> {
    Credentials { certificate_user: Some(user), ..presenting(Bearer::Absent) }
}

fn user(credentials: Credentials<'_>, facts: Facts<'_>) -> Result<String, RefusalKind> {
    let Identity { caller, holder, .. } =
        identify(credentials.origin, &Proof::of(credentials), facts);
    holder.map(|_| caller.user.unwrap().to_string()).map_err(|refusal| refusal.kind)
}

#[test]
fn invalid_credentials_are_refused_while_anonymous_has_all_rights() {
    let view = view(shop());
    assert_eq!(user(presenting(Bearer::Absent), facts(&view)), Ok("anonymous".into()));
    let (right, wrong, key) = (token(1), token(2), Token::from_cluster_key(&[7; 32]));
    assert_eq!(user(presenting(Bearer::Text(right.expose())), facts(&view)), Ok("shop".into()));
    // The id of a token is public.
    let forged = format!("kvt_{}_{}", right.id(), "0".repeat(64));
    for text in [wrong.expose(), key.expose(), &forged, "", "secret"] {
        let credentials = Credentials { token: Bearer::Text(text), ..certified("shop") };
        assert_eq!(user(credentials, facts(&view)), Err(Unauthenticated), "{text}");
    }
    assert_eq!(user(presenting(Bearer::Malformed), facts(&view)), Err(Unauthenticated));
    assert_eq!(user(certified("shop"), facts(&view)), Ok("shop".into()));
    for name in ["stranger", ANONYMOUS, CLUSTER_KEY_USER] {
        assert_eq!(user(certified(name), facts(&view)), Err(Unauthenticated), "{name}");
    }
}

#[test]
fn a_token_is_refused_from_its_expiry() {
    let token = token(3);
    let create = Change::CreateUser {
        name: "guest".into(),
        rights: Rights::default(),
        limits: RateLimits::default(),
        token: Some(token.record(0, Some(NOW_MS + 1))),
    };
    let view = view(Security::default().apply(&create, Circumstances::new(0, true)).unwrap());
    let credentials = presenting(Bearer::Text(token.expose()));
    assert_eq!(user(credentials, facts(&view)), Ok("guest".into()));
    let later = Facts { unix_ms: NOW_MS + 1, ..facts(&view) };
    assert_eq!(user(credentials, later), Err(Unauthenticated));
}

#[test]
fn a_node_without_the_cluster_state_accepts_only_its_cluster_key() {
    let catalog = Arc::new(Catalog::default());
    let empty = View::new(NodeId(1), None, None, catalog, Default::default(), "dc", None);
    let (token, key) = (token(1), Token::from_cluster_key(&[7; 32]));
    let anonymous = presenting(Bearer::Absent);
    for credentials in [anonymous, presenting(Bearer::Text(token.expose())), certified("shop")] {
        assert_eq!(user(credentials, facts(&empty)), Err(NotReady));
    }
    let with_key = Facts { is_cluster_key: true, ..facts(&empty) };
    assert_eq!(user(presenting(Bearer::Text(key.expose())), with_key), Ok("cluster-key".into()));
    let open = Facts { has_peer_credentials: false, ..facts(&empty) };
    assert_eq!(user(anonymous, open), Ok("anonymous".into()));
}

#[test]
fn a_node_that_is_behind_sends_an_unknown_token_elsewhere() {
    let mut view = view(shop());
    let ahead = ViewMember {
        name: "n2".into(),
        peer: Address::default(),
        client: Address::default(),
        actor: ActorId(0),
        dc: "dc".into(),
        state: State::Up,
        catalog: view.catalog.version() + 1,
    };
    view.members.insert(NodeId(2), ahead);
    let (known, new) = (token(1), token(2));
    assert_eq!(user(presenting(Bearer::Text(known.expose())), facts(&view)), Ok("shop".into()));
    assert_eq!(user(presenting(Bearer::Text(new.expose())), facts(&view)), Err(NotReady));
}

#[test]
fn a_node_with_a_key_but_no_certificate_can_be_monitored_while_it_waits_for_its_cluster() {
    let catalog = Arc::new(Catalog::default());
    let empty = View::new(NodeId(1), None, None, catalog, Default::default(), "dc", None);
    let facts = Facts { has_certificate: false, ..facts(&empty) };
    let protected = Facts { protection: Protection::Protected, ..facts };
    assert_eq!(user(from("192.0.2.9:1", Bearer::Absent), protected), Err(NotReady));
    let holder = anonymous(from("127.0.0.1:1", Bearer::Absent).origin, protected).unwrap();
    assert!(holder.may(Action::new("status", Right::Monitor)));
    assert!(!holder.may(Action::new("cluster.recover", Right::Admin)));
    assert!(!holder.may(Action::new("get", Right::Read).on_keyspace("default")));
}

#[test]
fn a_cluster_without_users_ignores_a_header_that_is_not_a_token() {
    let (view, token) = (view(Security::default()), token(1));
    for header in [Bearer::Malformed, Bearer::Text("eyJhbGciOiJSUzI1NiJ9.e30.c2ln")] {
        assert_eq!(user(presenting(header), facts(&view)), Ok("anonymous".into()));
    }
    assert_eq!(user(presenting(Bearer::Text(token.expose())), facts(&view)), Err(Unauthenticated));
}

#[test]
fn in_protected_mode_a_client_without_a_token_is_served_only_from_loopback() {
    let view = view(shop());
    let protected = Facts { protection: Protection::Protected, ..facts(&view) };
    for address in ["127.0.0.1:1", "127.9.9.9:1", "[::1]:1", "[::ffff:127.0.0.1]:1"] {
        assert_eq!(user(from(address, Bearer::Absent), protected), Ok("anonymous".into()));
    }
    let token = token(1);
    for address in ["192.0.2.9:1", "[2001:db8::1]:1", "[::ffff:192.0.2.9]:1"] {
        assert_eq!(user(from(address, Bearer::Absent), protected), Err(Protected));
        assert_eq!(user(from(address, Bearer::Absent), facts(&view)), Ok("anonymous".into()));
        assert_eq!(user(from(address, Bearer::Text(token.expose())), protected), Ok("shop".into()));
    }
    assert_eq!(user(presenting(Bearer::Absent), protected), Err(Protected), "no known address");
}

#[test]
fn in_protected_mode_other_machines_have_the_rights_that_were_granted_by_name() {
    let rights = Rights::default().with_grant(Access::Read, "public".parse().unwrap());
    let grant = Change::Grant { name: ANONYMOUS.into(), rights };
    let view = view(Security::default().apply(&grant, Circumstances::new(0, true)).unwrap());
    let protected = Facts { protection: Protection::Protected, ..facts(&view) };
    let holder = anonymous(from("192.0.2.9:1", Bearer::Absent).origin, protected).unwrap();
    assert!(holder.may(Action::new("get", Right::Read).on_keyspace("public")));
    assert!(!holder.may(Action::new("get", Right::Read).on_keyspace("default")));
    assert!(!holder.may(Action::new("user.create", Right::Admin)));
}

#[test]
fn a_relayed_client_is_looked_up_in_this_nodes_view() {
    let view = view(shop());
    let relayed = |credential: Verified, facts| {
        let origin = Origin { address: None, is_encrypted: true };
        let Identity { caller, holder, .. } = identify(origin, &Proof::relayed(&credential), facts);
        holder.map(|_| caller.user.unwrap().to_string()).map_err(|refusal| refusal.kind)
    };
    let (known, unknown) = (token(1).id(), token(2).id());
    assert_eq!(relayed(Verified::Token(known), facts(&view)), Ok("shop".into()));
    assert_eq!(relayed(Verified::Certificate("shop".into()), facts(&view)), Ok("shop".into()));
    for credential in
        [Verified::Token(unknown), Verified::ClusterKey(known), Verified::Certificate("eve".into())]
    {
        assert_eq!(relayed(credential, facts(&view)), Err(Unauthenticated));
    }
    let protected = Facts { protection: Protection::Protected, ..facts(&view) };
    assert_eq!(relayed(Verified::None, protected), Err(Protected));
}
