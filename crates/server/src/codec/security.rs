//! Converts users and the security policy to and from their form in the cluster state.

use std::sync::Arc;

use kvorum_auth::{
    Access, Grant, Policy, RateLimits, Rights, Security, SecurityError, TokenRecord, User,
};
use kvorum_wire::v1;
use kvorum_wire::v1::grant_state::Access as WireAccess;

/// `None` for an open cluster, whose state is then encoded as it was before there were users.
pub(crate) fn security_to_wire(security: &Security) -> Option<v1::SecurityState> {
    (!security.is_open()).then(|| security_state(security))
}

pub(super) fn security_state(security: &Security) -> v1::SecurityState {
    let policy = security.policy();
    v1::SecurityState {
        users: security.users().map(|user| user_to_wire(user)).collect(),
        clients_need_tls: policy.clients_need_tls(),
        peers_need_tls: policy.peers_need_tls(),
        audited_keyspaces: policy.audited().iter().map(ToString::to_string).collect(),
        audited_writes: policy.audited_writes().iter().map(ToString::to_string).collect(),
    }
}

pub(crate) fn security_from_wire(
    state: Option<v1::SecurityState>,
) -> Result<Security, SecurityError> {
    let Some(state) = state else { return Ok(Security::default()) };
    let audited = state.audited_keyspaces.iter().map(|pattern| pattern.parse());
    let audited_writes = state.audited_writes.iter().map(|pattern| pattern.parse());
    let policy = Policy::default()
        .with_client_tls(state.clients_need_tls)
        .with_peer_tls(state.peers_need_tls)
        .with_audited(audited.collect::<Result<Vec<_>, _>>()?)
        .with_audited_writes(audited_writes.collect::<Result<Vec<_>, _>>()?);
    let users = state.users.into_iter().map(|user| user_from_wire(user).map(Arc::new));
    Security::from_parts(users.collect::<Result<Vec<_>, _>>()?, policy)
}

fn user_to_wire(user: &User) -> v1::UserState {
    let token = |token: &TokenRecord| v1::TokenState {
        id: token.id().into(),
        hash: token.hash().to_vec().into(),
        created_ms: token.created_ms(),
        expires_ms: token.expires_ms(),
    };
    v1::UserState {
        name: user.name().to_string(),
        grants: user.rights().grants().iter().map(grant_to_wire).collect(),
        monitor: user.rights().has_monitor(),
        admin: user.rights().is_admin(),
        requests_per_second: user.limits().requests_per_second().unwrap_or(0),
        bytes_per_second: user.limits().bytes_per_second().unwrap_or(0),
        tokens: user.tokens().iter().map(token).collect(),
    }
}

fn grant_to_wire(grant: &Grant) -> v1::GrantState {
    let pattern = grant.keyspaces.to_string();
    let access = match grant.access {
        Access::Read => WireAccess::Read(pattern),
        Access::Write => WireAccess::Write(pattern),
        Access::Manage => WireAccess::Manage(pattern),
        other => unreachable!("the access `{other}` has no encoding"),
    };
    v1::GrantState { access: Some(access) }
}

fn user_from_wire(user: v1::UserState) -> Result<User, SecurityError> {
    let mut rights = if user.admin { Rights::all() } else { Rights::default() };
    if user.monitor {
        rights = rights.with_monitor();
    }
    for grant in user.grants {
        let (access, pattern) = match grant.access {
            Some(WireAccess::Read(pattern)) => (Access::Read, pattern),
            Some(WireAccess::Write(pattern)) => (Access::Write, pattern),
            Some(WireAccess::Manage(pattern)) => (Access::Manage, pattern),
            None => return Err(SecurityError::Unfit { what: "a grant has an unknown access" }),
        };
        rights = rights.with_grant(access, pattern.parse()?);
    }
    let token = |token: &v1::TokenState| {
        let hash = token.hash[..].try_into();
        let hash =
            hash.map_err(|_| SecurityError::Unfit { what: "a hash is not 32 bytes long" })?;
        Ok(TokenRecord::from_parts(token.id.into(), hash, token.created_ms, token.expires_ms))
    };
    let tokens = user.tokens.iter().map(token).collect::<Result<_, _>>()?;
    let limits = RateLimits::new(Some(user.requests_per_second), Some(user.bytes_per_second));
    User::from_parts(user.name.into(), rights, limits, tokens)
}

#[cfg(test)]
mod tests {
    use kvorum_auth::{ANONYMOUS, MAX_AUDITED, MAX_GRANTS, MAX_TOKENS, MAX_USERS, Token};
    use prost::Message;

    use super::*;

    /// A state at all limits at once, with the longest names and numbers.
    fn largest() -> Security {
        let pattern = |number: usize| format!("{number:064}*").parse().unwrap();
        let user = |number: usize| {
            let accesses = [Access::Read, Access::Write, Access::Manage].into_iter().cycle();
            let grants = accesses.zip(0..MAX_GRANTS / MAX_USERS);
            let rights = grants.fold(Rights::all().with_monitor(), |rights, (access, index)| {
                rights.with_grant(access, pattern(index))
            });
            let token = |index: usize| {
                let random = blake3::hash(format!("{number} {index}").as_bytes());
                Token::from_random(random.into()).record(u64::MAX - 1, Some(u64::MAX))
            };
            let (name, tokens) = match number {
                0 => (ANONYMOUS.to_owned(), Vec::new()),
                _ => (format!("{number:064}"), (0..MAX_TOKENS / MAX_USERS).map(token).collect()),
            };
            let limits = RateLimits::new(Some(u64::MAX), Some(u64::MAX - 1));
            Arc::new(User::from_parts(name.into(), rights, limits, tokens).unwrap())
        };
        let policy =
            Policy::default().with_peer_tls(true).with_audited((0..MAX_AUDITED).map(pattern));
        Security::from_parts((0..MAX_USERS).map(user), policy).unwrap()
    }

    #[test]
    fn the_largest_state_round_trips_in_less_than_a_mebibyte() {
        let bytes = security_to_wire(&largest()).unwrap().encode_to_vec();
        assert!(bytes.len() < 1 << 20, "{} bytes", bytes.len());
        let decoded = security_from_wire(Some(v1::SecurityState::decode(&bytes[..]).unwrap()));
        assert!(decoded == Ok(largest()));
        let exported = crate::codec::backup::encode_users(&largest());
        assert!(crate::codec::backup::decode_users(&exported).is_ok());
    }

    #[test]
    fn an_open_cluster_adds_nothing_to_the_state() {
        assert_eq!(security_to_wire(&Security::default()), None);
        assert_eq!(security_from_wire(None), Ok(Security::default()));
    }

    #[test]
    fn a_damaged_state_is_rejected_and_never_read_as_an_open_one() {
        let intact = security_to_wire(&largest()).unwrap();
        let damages: [fn(&mut v1::SecurityState); 7] = [
            |state| state.users.clear(),
            |state| state.users[0].name = "a b".to_owned(),
            |state| state.users[0].name = state.users[1].name.clone(),
            |state| state.users[0].grants[0].access = None,
            |state| state.users[0].tokens[0].hash.truncate(31),
            |state| state.users[0].tokens[0].id = state.users[1].tokens[0].id,
            |state| state.audited_keyspaces.push("one-more".to_owned()),
        ];
        for (index, damage) in damages.into_iter().enumerate() {
            let mut state = intact.clone();
            damage(&mut state);
            assert!(security_from_wire(Some(state)).is_err(), "damage {index}");
        }
    }
}
