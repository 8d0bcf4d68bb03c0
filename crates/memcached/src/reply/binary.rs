//! Words the outcome of a command as a response of the binary protocol.

use bytes::Bytes;
use kvorum_frontend::Failure;

use super::{PAGES_LOST, explain};
use crate::binary::{Code, Echo, Response};
use crate::command::{Command, Outcome, Status, Verb};
use crate::parser::parse_number;

pub(super) struct Binary<'a, 'b> {
    pub(super) command: &'b Command,
    pub(super) outcome: &'a Outcome,
    pub(super) echo: Echo,
    pub(super) has_key: bool,
}

impl<'a> Binary<'a, '_> {
    /// A quiet read leaves out a miss, and a quiet write its success.
    pub(super) fn begin(&self, is_quiet: bool, out: &mut Vec<u8>) -> Option<&'a Bytes> {
        let Self { command, outcome, echo, has_key } = *self;
        let key: &[u8] = if has_key { &command.key } else { b"" };
        let done = Response { cas: outcome.cas, ..Response::default() };
        let response = match (command.verb(), outcome.status()) {
            (Verb::Get, Status::Done) => {
                let extras = &outcome.flags.to_be_bytes();
                Response { extras, key, value: &outcome.value, ..done }
                    .write_up_to_value(echo, out);
                return Some(&outcome.value);
            }
            (Verb::Get, Status::NotFound) | (_, Status::Done) if is_quiet => return None,
            (Verb::Increment | Verb::Decrement, Status::Done) => {
                match parse_number::<u64>(&outcome.value) {
                    Some(number) => {
                        Response { value: &number.to_be_bytes(), ..done }.write(echo, out);
                        return None;
                    }
                    None => Response::error(Code::NotANumber),
                }
            }
            (_, Status::Done) => done,
            (_, Status::NotFound) if has_key => {
                Response { code: Code::NotFound, key, ..Response::default() }
            }
            (_, Status::NotFound) | (Verb::Replace, Status::NotStored) => {
                Response::error(Code::NotFound)
            }
            (_, Status::Exists) | (Verb::Add, Status::NotStored) => Response::error(Code::Exists),
            (_, Status::NotStored) => Response::error(Code::NotStored),
            (_, Status::NotANumber) => Response::error(Code::NotANumber),
            (_, Status::TooLarge) => Response::error(Code::TooLarge),
            (_, Status::Lost) => Response {
                code: Code::TemporaryFailure,
                value: PAGES_LOST.as_bytes(),
                ..Response::default()
            },
        };
        response.write(echo, out);
        None
    }
}

pub(super) fn failure(failure: &Failure, echo: Echo, out: &mut Vec<u8>) {
    let code = match failure {
        Failure::Unauthenticated(_) | Failure::PermissionDenied(_) => Code::AuthenticationError,
        Failure::Full(_) => Code::OutOfMemory,
        Failure::RateLimited { .. } => Code::Busy,
        Failure::Unavailable(_) => Code::TemporaryFailure,
        Failure::Indeterminate(_) | Failure::Invalid(_) => Code::InternalError,
    };
    Response { code, value: explain(failure).as_bytes(), ..Response::default() }.write(echo, out);
}
