use super::*;
use crate::{Access, AuthError, MAX_AUDITED, MAX_GRANTS_PER_USER, MAX_USERS, Token};

const NOW: u64 = 1000;

fn token(number: usize) -> Token {
    let mut random = [0; 32];
    random[..8].copy_from_slice(&(number as u64).to_le_bytes());
    Token::from_random(random)
}

fn create(name: &str, rights: Rights, token: Option<TokenRecord>) -> Change {
    Change::CreateUser { name: name.into(), rights, limits: RateLimits::default(), token }
}

fn grant(access: Access, pattern: &str) -> Rights {
    Rights::default().with_grant(access, pattern.parse().unwrap())
}

fn try_apply(state: &Security, change: &Change) -> Result<Security, SecurityError> {
    state.apply(change, Circumstances::new(NOW, false))
}

fn after(changes: impl IntoIterator<Item = Change>) -> Security {
    changes.into_iter().fold(Security::default(), |state, it| try_apply(&state, &it).unwrap())
}

fn root(expires_ms: Option<u64>) -> Change {
    create("root", Rights::all(), Some(token(0).record(NOW, expires_ms)))
}

#[test]
fn a_token_identifies_its_user_until_it_expires_or_is_revoked() {
    let (state, token) = (after([root(Some(2000))]), token(0));
    let id = token.id();
    assert_eq!(&**state.authenticate(&token, 1999).unwrap().0.name(), "root");
    let expired = Err(AuthError::Expired { id, user: "root".into() });
    assert_eq!(state.authenticate(&token, 2000), expired);
    let revoked = try_apply(&state, &Change::RevokeToken { id }).unwrap();
    assert_eq!(revoked.authenticate(&token, NOW), Err(AuthError::Unknown { id }));
    assert_eq!(revoked.token(id, NOW), Err(AuthError::Unknown { id }));
}

#[test]
fn the_public_id_with_another_secret_is_unknown_even_after_the_expiry() {
    let (state, id) = (after([root(Some(2000))]), token(0).id());
    let forged = format!("kvt_{id}_{}", "1".repeat(64)).parse().unwrap();
    for now_ms in [NOW, 3000] {
        assert_eq!(state.authenticate(&forged, now_ms), Err(AuthError::Unknown { id }));
    }
}

#[test]
fn a_repeated_creation_is_a_no_op_and_another_one_does_not_take_over_the_user() {
    let second = Change::CreateToken { name: "root".into(), token: token(1).record(NOW, None) };
    let state = after([root(None), second.clone()]);
    assert_eq!(try_apply(&state, &root(None)), Ok(state.clone()));
    assert_eq!(try_apply(&state, &second), Ok(state.clone()));
    let other = create("root", Rights::all(), Some(token(2).record(NOW, None)));
    assert_eq!(try_apply(&state, &other), Err(SecurityError::Exists { name: "root".into() }));
}

#[test]
fn a_revocation_that_would_have_no_effect_on_access_is_refused() {
    let held = grant(Access::Write, "app-*").with_grant(Access::Read, "logs".parse().unwrap());
    let state = after([create("shop", held, None)]);
    let revoke = |name: &str, rights| {
        let next = try_apply(&state, &Change::Revoke { name: name.into(), rights });
        next.map(|it| it.user(name).unwrap().rights().to_string()).map_err(|it| it.to_string())
    };
    assert_eq!(revoke("shop", grant(Access::Write, "*")).unwrap(), "read logs");
    assert_eq!(revoke("shop", grant(Access::Read, "logs")).unwrap(), "write app-*");
    for rights in [grant(Access::Write, "app-1"), grant(Access::Read, "*")] {
        assert!(revoke("shop", rights).unwrap_err().contains("through `write app-*`"));
    }
    let error = revoke(ANONYMOUS, grant(Access::Write, "carts")).unwrap_err();
    assert!(error.contains("through `admin`"), "{error}");
}

#[test]
fn require_needs_peer_tls_and_an_admin_with_a_valid_token_and_relax_undoes_it() {
    let require =
        |state: &Security, now_ms| state.apply(&Change::Require, Circumstances::new(now_ms, true));
    assert_eq!(require(&after([root(None)]), NOW), Err(SecurityError::OpenPeers));
    assert_eq!(require(&after([Change::RequirePeerTls]), NOW), Err(SecurityError::NoAdmin));
    let ready = after([Change::RequirePeerTls, root(Some(2000))]);
    assert_eq!(require(&ready, 2000), Err(SecurityError::NoAdmin));
    let required = require(&ready, NOW).unwrap();
    assert!(required.policy().clients_need_tls() && required.anonymous().rights().is_empty());
    let relax = |restores_anonymous| try_apply(&required, &Change::Relax { restores_anonymous });
    assert_eq!(relax(true), Ok(ready));
    let partly = relax(false).unwrap();
    assert!(!partly.policy().clients_need_tls() && partly.anonymous().rights().is_empty());
}

#[test]
fn the_last_admin_can_go_only_if_there_is_a_cluster_key() {
    let demote = |name: &str| Change::Revoke { name: name.into(), rights: Rights::all() };
    let open = Security::default();
    assert_eq!(try_apply(&open, &demote(ANONYMOUS)), Err(SecurityError::LastAdmin));
    let state = after([root(None), demote(ANONYMOUS)]);
    let drop = Change::DropUser { name: "root".into() };
    for change in [drop, demote("root"), Change::RevokeToken { id: token(0).id() }] {
        assert_eq!(try_apply(&state, &change), Err(SecurityError::LastAdmin));
        assert!(!state.apply(&change, Circumstances::new(NOW, true)).unwrap().has_admin_token(NOW));
    }
}

#[test]
fn built_in_names_are_protected() {
    let refused = |change| try_apply(&Security::default(), &change).unwrap_err();
    assert_eq!(refused(Change::DropUser { name: ANONYMOUS.into() }), SecurityError::Permanent);
    for name in [ANONYMOUS, crate::CLUSTER_KEY_USER] {
        assert_eq!(refused(create(name, Rights::all(), None)), SecurityError::Reserved { name });
    }
    let change = Change::CreateToken { name: ANONYMOUS.into(), token: token(0).record(NOW, None) };
    assert_eq!(refused(change), SecurityError::AnonymousToken);
}

#[test]
fn a_token_given_as_a_name_is_not_repeated_in_the_error() {
    let secret = Token::from_random([7; 32]);
    let name = secret.expose();
    for change in [create(name, Rights::all(), None), Change::DropUser { name: name.into() }] {
        let error = try_apply(&Security::default(), &change).unwrap_err();
        assert!(!format!("{error} {error:?}").contains("0707"), "{error}");
        assert!(!change.subject().contains("0707"));
    }
}

#[test]
fn one_limit_changes_without_the_other_and_zero_removes_it() {
    let set = |requests_per_second, bytes_per_second| Change::SetLimits {
        name: ANONYMOUS.into(),
        requests_per_second,
        bytes_per_second,
    };
    let state = after([set(Some(5), Some(100)), set(None, Some(0))]);
    assert_eq!(state.anonymous().limits(), RateLimits::new(Some(5), None));
}

#[test]
fn auditing_cannot_be_stopped_for_a_part_of_a_pattern() {
    let audit = |text: &str, is_on| Change::Audit { keyspaces: text.parse().unwrap(), is_on };
    let state = after([audit("app-*", true), audit("carts", true)]);
    assert!(state.policy().audits("app-1") && !state.policy().audits("logs"));
    let error = try_apply(&state, &audit("app-1", false));
    assert!(matches!(error, Err(SecurityError::StillAudited { .. })), "{error:?}");
    assert!(try_apply(&state, &audit("*", false)).unwrap().is_open());
}

#[test]
fn writes_are_audited_apart_from_reads_and_stop_with_them() {
    let writes = Change::AuditWrites { keyspaces: "app-*".parse().unwrap() };
    let off = |text: &str| Change::Audit { keyspaces: text.parse().unwrap(), is_on: false };
    let state = after([writes]);
    assert!(state.policy().audits_writes("app-1") && !state.policy().audits("app-1"));
    assert!(!state.policy().audits_writes("logs") && !state.is_open());
    let error = try_apply(&state, &off("app-1"));
    assert!(matches!(error, Err(SecurityError::StillAudited { .. })), "{error:?}");
    assert!(try_apply(&state, &off("app-*")).unwrap().is_open());
}

#[test]
fn every_list_is_bounded_and_expired_tokens_make_room() {
    let refused_at = |change: &dyn Fn(usize) -> Change| {
        let mut state = after([create("shop", Rights::default(), None)]);
        for count in 0..2 * MAX_USERS {
            match try_apply(&state, &change(count)) {
                Ok(next) => state = next,
                Err(SecurityError::TooMany { .. }) => return (count, state),
                Err(error) => panic!("{error}"),
            }
        }
        panic!("there is no limit");
    };
    let user = |n| create(&format!("u{n}"), Rights::default(), None);
    assert_eq!(refused_at(&user).0, MAX_USERS - 2);
    let read =
        |n| Change::Grant { name: "shop".into(), rights: grant(Access::Read, &format!("k{n}")) };
    assert_eq!(refused_at(&read).0, MAX_GRANTS_PER_USER);
    let audit = |n| Change::Audit { keyspaces: format!("k{n}").parse().unwrap(), is_on: true };
    assert_eq!(refused_at(&audit).0, MAX_AUDITED);
    let expiring = |n| {
        let token = token(n).record(NOW, Some(2000 + n as u64));
        Change::CreateToken { name: "shop".into(), token }
    };
    let (count, full) = refused_at(&expiring);
    assert_eq!(count, MAX_TOKENS_PER_USER);
    let later = full.apply(&expiring(count), Circumstances::new(2001, false)).unwrap();
    assert_eq!(later.user("shop").unwrap().tokens().len(), MAX_TOKENS_PER_USER - 1);
    assert!(later.authenticate(&token(2), 2001).is_ok());
}
