use super::*;
use crate::{ANONYMOUS, Change, Circumstances, MAX_USERS, Policy, RateLimits, Rights, Token};

const NOW: u64 = 1000;

fn token(seed: u8) -> Token {
    Token::from_random([seed; 32])
}

fn user(name: &str, rights: Rights, seed: Option<u8>) -> Arc<User> {
    let tokens = seed.map(|seed| token(seed).record(NOW, None)).into_iter().collect();
    Arc::new(User::from_parts(name.into(), rights, RateLimits::default(), tokens).unwrap())
}

/// A state in which `anonymous` has no rights.
fn state(users: impl IntoIterator<Item = Arc<User>>, policy: Policy) -> Security {
    let anonymous = user(ANONYMOUS, Rights::default(), None);
    Security::from_parts(users.into_iter().chain([anonymous]), policy).unwrap()
}

fn current() -> Security {
    let users = [user("root", Rights::all(), Some(1)), user("shop", Rights::default(), Some(2))];
    state(users, Policy::default().with_client_tls(true).with_audited(["a*".parse().unwrap()]))
}

/// Here `root` is no admin, and `anonymous` is one.
fn exported() -> Arc<Security> {
    let users = [
        user(ANONYMOUS, Rights::all(), None),
        user("new", Rights::default(), Some(3)),
        user("root", Rights::default(), Some(4)),
        user("shop", Rights::default().with_monitor(), Some(5)),
    ];
    let audited = ["app", "bank"].map(|it| it.parse().unwrap());
    let policy = Policy::default().with_peer_tls(true).with_audited(audited);
    Arc::new(Security::from_parts(users, policy).unwrap())
}

fn apply(state: &Security, import: &Import) -> Result<Security, SecurityError> {
    state.apply(&Change::Import(import.clone()), Circumstances::new(NOW, true))
}

fn working_tokens(state: &Security) -> Vec<u8> {
    (1..=5).filter(|seed| state.authenticate(&token(*seed), NOW).is_ok()).collect()
}

#[test]
fn an_import_only_adds_by_default() {
    let import = Import::plan(exported(), &current(), false, Some("root".into()));
    assert_eq!(import.subject(), "1 added, 0 replaced, 1 audited: new");
    assert_eq!(import.kept(), ["root".into(), "shop".into()]);
    let next = apply(&current(), &import).unwrap();
    assert_eq!(working_tokens(&next), [1, 2, 3]);
    assert_eq!(next.anonymous(), current().anonymous());
    assert_eq!(*next.policy(), current().policy().clone().with_audited(["bank".parse().unwrap()]));
}

#[test]
fn replacing_spares_the_caller_and_anonymous_and_can_be_repeated() {
    let plan = |current: &Security| Import::plan(exported(), current, true, Some("root".into()));
    let next = apply(&current(), &plan(&current())).unwrap();
    assert_eq!(working_tokens(&next), [1, 3, 5]);
    assert_eq!(next.user("root"), current().user("root"));
    assert_eq!(next.anonymous(), current().anonymous());
    assert_eq!(plan(&next).kept().len(), 3);
    assert_eq!(apply(&next, &plan(&next)), Ok(next));
}

#[test]
fn not_even_a_holder_of_the_cluster_key_replaces_the_last_admin() {
    let import = Import::plan(exported(), &current(), true, None);
    assert_eq!(apply(&current(), &import), Err(SecurityError::ReplacesLastAdmin));
}

#[test]
fn a_plan_is_refused_where_it_would_have_another_effect() {
    let import = Import::plan(exported(), &Security::default(), false, None);
    assert_eq!(apply(&current(), &import), Err(SecurityError::Outdated));
}

#[test]
fn an_import_respects_the_limits_and_takes_over_no_token() {
    let import = |users: Vec<_>| {
        let exported = Arc::new(state(users, Policy::default()));
        apply(&current(), &Import::plan(exported, &current(), false, None))
    };
    let many = (1..MAX_USERS).map(|it| user(&format!("u{it}"), Rights::default(), None));
    assert!(matches!(import(many.collect()), Err(SecurityError::TooMany { .. })));
    let thief = user("thief", Rights::default(), Some(1));
    assert!(matches!(import(vec![thief]), Err(SecurityError::Unfit { .. })));
}

fn import_into(current: &Security, exported: Security, replaces: bool) -> Security {
    apply(current, &Import::plan(exported.into(), current, replaces, None)).unwrap()
}

#[test]
fn an_import_closes_an_open_cluster_and_requires_tls_where_the_nodes_do() {
    let keyless = import_into(&Security::default(), current(), false);
    assert!(keyless.anonymous().rights().is_empty() && !keyless.policy().clients_need_tls());

    let with_key =
        Security::default().apply(&Change::RequirePeerTls, Circumstances::new(NOW, true));
    let closed = import_into(&with_key.unwrap(), current(), false);
    assert!(closed.anonymous().rights().is_empty() && closed.policy().clients_need_tls());
}

#[test]
fn an_import_never_opens_a_cluster() {
    assert_eq!(import_into(&Security::closed(), Security::default(), true), Security::closed());
}

#[test]
fn anonymous_gets_its_exported_rights_unless_an_operator_has_chosen_others() {
    let monitors = user(ANONYMOUS, Rights::default().with_monitor(), None);
    let exported = Security::from_parts([monitors], Policy::default()).unwrap();
    let can_monitor = |current: &Security, replaces| {
        import_into(current, exported.clone(), replaces).anonymous().rights().can_monitor()
    };
    assert!(can_monitor(&Security::closed(), false));
    assert!(!can_monitor(&current(), false));
    assert!(can_monitor(&current(), true));
}

#[test]
fn an_import_without_an_admin_closes_only_a_cluster_with_a_key() {
    let open = Security::default();
    let import = Change::Import(Import::plan(Security::closed().into(), &open, false, None));
    assert_eq!(open.apply(&import, Circumstances::new(NOW, false)), Err(SecurityError::LastAdmin));
    assert!(open.apply(&import, Circumstances::new(NOW, true)).is_ok());
}
