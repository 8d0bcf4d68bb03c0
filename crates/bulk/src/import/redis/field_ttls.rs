//! Finds the hashes in which a field has a TTL of its own, as in Redis 7.4 and Valkey 9. Kvorum has
//! no such TTLs, so a copy of the field would never expire.

use kvorum_client::Bytes;

use super::connection::{Commands, Connection, Header, Replies, Reply};
use super::walk::is_forbidden;
use super::{RedisError, RedisInfo};

const FIELDS_PER_COMMAND: usize = 1024;
/// What `HPTTL` returns for a field without a TTL, and for one that does not exist.
const NO_TTL: i64 = -1;
const NO_FIELD: i64 = -2;

/// What is known about the source's use of such TTLs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FieldTtls {
    /// The source cannot have any, or the user accepts their loss.
    Ignored,
    /// It had none at the start.
    Unused,
    /// It refuses to tell.
    Unknown,
    Used,
}

/// What the fields that were read from a hash have turned out to be.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fields {
    Permanent,
    /// One is gone, and may have expired. The hash has to be read again.
    Changed,
    Expiring,
}

/// A hash, and the names of the fields that were read from it.
pub(super) struct Hash {
    pub(super) key: Bytes,
    pub(super) names: Vec<Bytes>,
}

impl Hash {
    /// `elements` are names, each followed by its value.
    pub(super) fn new(key: &Bytes, elements: &[Bytes]) -> Hash {
        Hash { key: key.clone(), names: elements.iter().step_by(2).cloned().collect() }
    }
}

impl FieldTtls {
    pub(super) fn of(info: &RedisInfo) -> FieldTtls {
        if info.hashes_with_field_ttls > 0 {
            FieldTtls::Used
        } else if info.is_incomplete {
            FieldTtls::Unknown
        } else {
            FieldTtls::Unused
        }
    }

    /// Asks for the TTLs of all fields in one round trip, and returns a result for each hash.
    pub(super) async fn check(
        &mut self,
        connection: &mut Connection,
        hashes: &[Hash],
    ) -> Result<Vec<Fields>, RedisError> {
        let mut results = vec![Fields::Permanent; hashes.len()];
        if *self == FieldTtls::Ignored {
            return Ok(results);
        }
        let mut commands = Commands::default();
        for Hash { key, names } in hashes {
            for names in names.chunks(FIELDS_PER_COMMAND) {
                let count = names.len().to_string();
                let mut words: Vec<&[u8]> = vec![b"HPTTL", key, b"FIELDS", count.as_bytes()];
                words.extend(names.iter().map(|name| &name[..]));
                commands.push(&words);
            }
        }
        let (sending, replies) = connection.send(commands);
        let reading = async {
            for (hash, result) in hashes.iter().zip(&mut results) {
                for _ in hash.names.chunks(FIELDS_PER_COMMAND) {
                    *result = self.read(replies).await?.max(*result);
                }
            }
            Ok(())
        };
        tokio::try_join!(sending, reading)?;
        Ok(results)
    }

    /// Reads the reply to one `HPTTL`.
    async fn read(&mut self, replies: &mut Replies) -> Result<Fields, RedisError> {
        let count = match replies.header().await? {
            Header::Array(count) if count <= FIELDS_PER_COMMAND => count,
            Header::Complete(reply) => return self.on_refusal(reply),
            _ => return Err(RedisError::Protocol),
        };
        let mut result = Fields::Permanent;
        for _ in 0..count {
            match replies.next(0).await? {
                Reply::Integer(NO_TTL) => {}
                // Without TTLs, a field was only deleted, and a busy hash need not be read again.
                Reply::Integer(NO_FIELD) if *self == FieldTtls::Unused => {}
                Reply::Integer(NO_FIELD) => result = result.max(Fields::Changed),
                Reply::Integer(_) => {
                    *self = FieldTtls::Used;
                    result = Fields::Expiring;
                }
                _ => return Err(RedisError::Protocol),
            }
        }
        Ok(result)
    }

    fn on_refusal(&mut self, reply: Reply) -> Result<Fields, RedisError> {
        let Reply::Error(error) = &reply else { return Err(RedisError::Protocol) };
        if error.starts_with("WRONGTYPE") || is_forbidden(&reply) {
            return Ok(Fields::Changed);
        }
        // A server that lacks the command has no such TTLs. If it only denies the command to this
        // user, nothing but its own count shows that no TTL is lost.
        let has_none = match self {
            FieldTtls::Ignored => true,
            FieldTtls::Unused => error.starts_with("ERR") || error.starts_with("NOPERM"),
            FieldTtls::Unknown => error.starts_with("ERR"),
            FieldTtls::Used => false,
        };
        if !has_none {
            return Err(reply.unexpected("HPTTL"));
        }
        *self = FieldTtls::Ignored;
        Ok(Fields::Permanent)
    }
}
