//! Converts the last backup to and from protobuf, and users to and from their form in a backup.
//!
//! ```text
//! users: "KVUSERS" | format (1) | BLAKE3 of the rest (32) | a `SecurityState` without TLS flags
//! ```

use bytes::Bytes;
use kvorum_auth::{Security, SecurityError};
use kvorum_cluster::{BackupRecord, BadBackupRecord};
use kvorum_wire::limits::Limited;
use kvorum_wire::v1;
use prost::Message;

use crate::codec::security::{security_from_wire, security_state};

const MAGIC: &[u8] = b"KVUSERS";
/// Rises with every field that an older node must not ignore.
const FORMAT: u8 = 1;
/// The users of a cluster at all limits take less.
const MAX_USERS_BYTES: usize = 1 << 20;

/// Why bytes are not exported users.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum BadUsers {
    #[error("the exported users are damaged or incomplete; use those of another backup")]
    Damaged,
    #[error(
        "the users were exported in format {0}, and this node reads format {FORMAT}; upgrade it \
         first"
    )]
    Format(u8),
    #[error("the exported users cannot be imported: {0}")]
    Invalid(#[from] SecurityError),
}

/// Encodes a record as it is stored, without an age.
pub(crate) fn backup_to_wire(backup: &BackupRecord) -> v1::LastBackup {
    let (started_ms, ended_ms) = (backup.started_ms(), backup.ended_ms());
    v1::LastBackup { id: backup.id().to_owned(), started_ms, ended_ms, age_ms: 0 }
}

pub(crate) fn backup_from_wire(backup: &v1::LastBackup) -> Result<BackupRecord, BadBackupRecord> {
    BackupRecord::new(&backup.id, backup.started_ms, backup.ended_ms)
}

pub(crate) fn encode_users(security: &Security) -> Bytes {
    seal(&security_state(security).encode_to_vec())
}

fn seal(body: &[u8]) -> Bytes {
    [MAGIC, &[FORMAT], blake3::hash(body).as_bytes(), body].concat().into()
}

pub(crate) fn decode_users(bytes: &Bytes) -> Result<Security, BadUsers> {
    let (format, rest) =
        bytes.strip_prefix(MAGIC).and_then(<[u8]>::split_first).ok_or(BadUsers::Damaged)?;
    if *format != FORMAT {
        return Err(BadUsers::Format(*format));
    }
    let (_, body) = (rest.split_first_chunk::<32>())
        .filter(|(hash, body)| bytes.len() <= MAX_USERS_BYTES && blake3::hash(body) == **hash)
        .ok_or(BadUsers::Damaged)?;
    let state = v1::SecurityState::decode_limited(bytes.slice_ref(body));
    Ok(security_from_wire(Some(state.map_err(|_| BadUsers::Damaged)?))?)
}

#[cfg(test)]
mod tests {
    use kvorum_auth::{Access, Change, Circumstances, RateLimits, Rights, Token};

    use super::*;

    fn security() -> Security {
        let create = Change::CreateUser {
            name: "shop".into(),
            rights: Rights::default().with_grant(Access::Write, "app-*".parse().unwrap()),
            limits: RateLimits::new(Some(5), None),
            token: Some(Token::from_random([7; 32]).record(1, Some(9))),
        };
        let audit = Change::Audit { keyspaces: "bank".parse().unwrap(), is_on: true };
        let apply = |state: Security, it| state.apply(&it, Circumstances::new(1, false)).unwrap();
        [create, audit].into_iter().fold(Security::default(), apply)
    }

    #[test]
    fn users_round_trip_with_the_policy() {
        for state in [security(), Security::closed(), Security::default()] {
            assert_eq!(decode_users(&encode_users(&state)), Ok(state));
        }
    }

    #[test]
    fn users_in_format_1_stay_readable() {
        let mut body = b"\x0a\x0b\x0a\x09anonymous\x0a\x3e\x0a\x04shop\x12\x03\x0a\x01*".to_vec();
        body.extend(b"\x28\x05\x3a\x2d\x09\x07\0\0\0\0\0\0\0\x12\x20");
        body.extend([9; 32]);
        body.extend(b"\x18\x01\x18\x01\x22\x04bank");
        let bytes = [b"KVUSERS\x01", &blake3::hash(&body).as_bytes()[..], &body].concat();
        let security = decode_users(&bytes.into()).unwrap();
        let shop = security.user("shop").unwrap();
        assert!(shop.rights().allows(Access::Read, "any") && shop.rights().has_monitor());
        assert_eq!(shop.limits().requests_per_second(), Some(5));
        assert_eq!(shop.tokens()[0].hash()[..], [9; 32]);
        assert!(security.policy().audits("bank"));
    }

    #[test]
    fn every_damage_is_noticed() {
        let intact = encode_users(&security());
        for at in 0..intact.len() {
            let mut flipped = intact.to_vec();
            flipped[at] ^= 2;
            let expected = if at == MAGIC.len() { BadUsers::Format(3) } else { BadUsers::Damaged };
            assert_eq!(decode_users(&flipped.into()), Err(expected), "byte {at}");
            assert_eq!(decode_users(&intact.slice(..at)), Err(BadUsers::Damaged), "{at} bytes");
        }
        let empty_users = b"\x0a\x00".repeat(100_000);
        assert_eq!(decode_users(&seal(&empty_users)), Err(BadUsers::Damaged));
        assert!(matches!(decode_users(&seal(b"\x0a\x00")), Err(BadUsers::Invalid(_))));
    }
}
