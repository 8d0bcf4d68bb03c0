//! Converts the messages between the replicas of strong keyspaces to and from protobuf.

use bytes::Bytes;
use kvorum_record::Record;
use kvorum_register::{self as register, Ballot, Term};
use kvorum_wire::v1;
use prost::Message;

use super::{BadFrame, required};
use crate::message::history::WriteStamp;
use crate::message::strong::{Access, JournalRequest, KeyRequest, Leadership, Reply, Vote};

pub(super) fn leadership_to_wire(request: Leadership) -> v1::leadership::Request {
    use v1::leadership::Request as Wire;
    match request {
        Leadership::Register(message) => Wire::Register(encoded(|out| message.encode(out))),
        Leadership::Campaign(term) => Wire::Campaign(encoded(|out| term.encode(out))),
        Leadership::LeaderIsAlive(term) => Wire::LeaderIsAlive(encoded(|out| term.encode(out))),
        Leadership::Collect => Wire::Collect(v1::Nothing {}),
        Leadership::Probe => Wire::Probe(v1::Nothing {}),
        Leadership::Standings { is_alarm } => Wire::Standings(is_alarm),
        Leadership::TakeOver => Wire::TakeOver(v1::Nothing {}),
    }
}

pub(super) fn leadership_from_wire(
    request: v1::leadership::Request,
) -> Result<Leadership, BadFrame> {
    use v1::leadership::Request as Wire;
    Ok(match request {
        Wire::Register(bytes) => {
            let message = register::Message::decode(&mut &bytes[..]);
            Leadership::Register(required(message, "valid register message")?)
        }
        Wire::Campaign(term) => Leadership::Campaign(term_from_wire(&term)?),
        Wire::LeaderIsAlive(term) => Leadership::LeaderIsAlive(term_from_wire(&term)?),
        Wire::Collect(_) => Leadership::Collect,
        Wire::Probe(_) => Leadership::Probe,
        Wire::Standings(is_alarm) => Leadership::Standings { is_alarm },
        Wire::TakeOver(_) => Leadership::TakeOver,
    })
}

pub(super) fn key_request_to_wire(request: KeyRequest) -> v1::strong_key::Request {
    use v1::strong_key::Request as Wire;
    match request {
        KeyRequest::Prepare(term) => Wire::Prepare(encoded(|out| term.encode(out))),
        KeyRequest::Confirm(term) => Wire::Confirm(encoded(|out| term.encode(out))),
        KeyRequest::Vote => Wire::Vote(v1::Nothing {}),
        KeyRequest::Journal(request) => Wire::Journal(journal_access_to_wire(*request).into()),
        KeyRequest::Accept(record) => Wire::Accept(record.as_bytes().clone()),
    }
}

fn journal_access_to_wire(JournalRequest { term, access }: JournalRequest) -> v1::JournalAccess {
    let mut wire =
        v1::JournalAccess { term: encoded(|out| term.encode(out)), ..Default::default() };
    match access {
        Access::Get(keys) => wire.get = keys,
        Access::Scan(range) => wire.scan = Some(range.encode_to_vec().into()),
        Access::Accept { rows, stamp, uses_reserve } => {
            wire.accept = super::rows_to_wire(rows);
            wire.uses_reserve = uses_reserve;
            match stamp {
                Some(WriteStamp::Whole(whole)) => wire.stamp = Some(whole.encode_to_vec().into()),
                Some(WriteStamp::Short(short)) => {
                    wire.short_stamp = Some(short.encode_to_vec().into());
                }
                None => {}
            }
        }
    }
    wire
}

pub(super) fn key_request_from_wire(
    request: v1::strong_key::Request,
) -> Result<KeyRequest, BadFrame> {
    use v1::strong_key::Request as Wire;
    Ok(match request {
        Wire::Prepare(term) => KeyRequest::Prepare(term_from_wire(&term)?),
        Wire::Confirm(term) => KeyRequest::Confirm(term_from_wire(&term)?),
        Wire::Vote(_) => KeyRequest::Vote,
        Wire::Journal(wire) => {
            let wire = *wire;
            let stamp = match (wire.stamp, wire.short_stamp) {
                (Some(whole), _) => Some(WriteStamp::Whole(nested(whole)?)),
                (None, Some(short)) => Some(WriteStamp::Short(nested(short)?)),
                (None, None) => None,
            };
            let access = match wire.scan {
                Some(range) => Access::Scan(nested(range)?),
                None if wire.accept.is_empty() && stamp.is_none() => Access::Get(wire.get),
                None => Access::Accept {
                    rows: super::rows_from_wire(wire.accept)?,
                    stamp,
                    uses_reserve: wire.uses_reserve,
                },
            };
            KeyRequest::Journal(Box::new(JournalRequest {
                term: term_from_wire(&wire.term)?,
                access,
            }))
        }
        Wire::Accept(record) => KeyRequest::Accept(strong_record(record)?),
    })
}

pub(super) fn reply_to_wire(reply: Reply) -> v1::StrongReply {
    use v1::strong_reply::Reply as Wire;
    let reply = match reply {
        Reply::Standing { is_working_leader } => Wire::IsWorkingLeader(is_working_leader),
        Reply::Record(Some(record)) => Wire::Record(record.as_bytes().clone()),
        Reply::Standings(standings) => Wire::Standings(standings.encode_to_vec().into()),
        Reply::Busy { for_ms } => Wire::BusyMs(for_ms),
        Reply::Record(None) => Wire::NoRecord(v1::Nothing {}),
        Reply::Vote(Vote::For(ballot)) => Wire::Vote(encoded(|out| ballot.encode(out))),
        Reply::Vote(Vote::Abstain) => Wire::Abstain(v1::Nothing {}),
        Reply::Refused(term) => Wire::Refused(encoded(|out| term.encode(out))),
    };
    v1::StrongReply { reply: Some(reply) }
}

pub(super) fn reply_from_wire(reply: v1::StrongReply) -> Result<Reply, BadFrame> {
    use v1::strong_reply::Reply as Wire;
    Ok(match required(reply.reply, "reply")? {
        Wire::IsWorkingLeader(is_working_leader) => Reply::Standing { is_working_leader },
        Wire::Record(record) => Reply::Record(Some(strong_record(record)?)),
        Wire::Standings(standings) => Reply::Standings(nested(standings)?),
        Wire::BusyMs(for_ms) => Reply::Busy { for_ms },
        Wire::NoRecord(_) => Reply::Record(None),
        Wire::Vote(ballot) => Reply::Vote(Vote::For(ballot_from_wire(&ballot)?)),
        Wire::Abstain(_) => Reply::Vote(Vote::Abstain),
        Wire::Refused(term) => Reply::Refused(term_from_wire(&term)?),
    })
}

pub(super) fn encoded(encode: impl FnOnce(&mut Vec<u8>)) -> Bytes {
    let mut bytes = Vec::with_capacity(32);
    encode(&mut bytes);
    bytes.into()
}

pub(super) fn ballot_from_wire(mut bytes: &[u8]) -> Result<Ballot, BadFrame> {
    required(Ballot::decode(&mut bytes), "valid ballot")
}

fn term_from_wire(mut bytes: &[u8]) -> Result<Term, BadFrame> {
    required(Term::decode(&mut bytes), "valid term")
}

fn strong_record(bytes: Bytes) -> Result<Record, BadFrame> {
    let record = Record::parse(bytes)?;
    required(record.is_strong().then_some(record), "strong record")
}

pub(super) fn nested<T: Message + Default>(bytes: Bytes) -> Result<T, BadFrame> {
    T::decode(bytes).map_err(|error| BadFrame(error.to_string()))
}
