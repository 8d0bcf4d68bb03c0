//! The requests with which a run checks that a cache keeps its hot keys under a new leader.

use bytes::Bytes;
use kvorum_journal::{Miss, Row, Transaction};
use kvorum_node::ClientOperation;
use kvorum_node::strong::{Invocation, Procedure, ProcedureInput};

/// The first byte of the input, which is shorter than that of any other procedure.
const MARK: u8 = b'r';
const VALUE_BYTES: usize = 20;

/// A procedure on one of 256 keys of equal size. Its output is empty, or describes a violation.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Access {
    Write(u8),
    /// Uses a key that must not have been evicted.
    Read(u8),
}

impl Access {
    pub(super) fn decode(input: &[u8]) -> Option<Self> {
        match *input {
            [MARK, b'w', index] => Some(Self::Write(index)),
            [MARK, b'r', index] => Some(Self::Read(index)),
            _ => None,
        }
    }

    pub(super) fn operation(self) -> ClientOperation {
        let mut invocation = Invocation::default();
        invocation.input = match self {
            Self::Write(index) => vec![MARK, b'w', index].into(),
            Self::Read(index) => vec![MARK, b'r', index].into(),
        };
        ClientOperation::procedure(self.key(), invocation, None)
    }

    pub(crate) fn key(self) -> Bytes {
        let (Self::Write(index) | Self::Read(index)) = self;
        format!("{{recent}}{index:03}").into()
    }

    /// The size of the key and its value.
    pub(crate) fn pair_bytes(self) -> u64 {
        (self.key().len() + VALUE_BYTES) as u64
    }
}

impl Procedure for Access {
    fn run(&mut self, rows: &mut Transaction<'_>, _: ProcedureInput) -> Result<Bytes, Miss> {
        let key = self.key();
        match self {
            Self::Write(_) => rows.put(key, Row::new(vec![0; VALUE_BYTES])),
            Self::Read(_) if rows.get(&key)?.is_some() => rows.touch(&key),
            Self::Read(_) => {
                return Ok(format!("{key:?} was evicted, although it was in use").into());
            }
        }
        Ok(Bytes::new())
    }
}
