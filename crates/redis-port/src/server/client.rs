//! The subcommands of `CLIENT`. They cover the connections of this node that the client controls.

use std::collections::BTreeSet;

use bytes::Bytes;
use kvorum_frontend::{Rights, lock};
use kvorum_redis::number::parse_integer;
use kvorum_redis::{Error, Reply};

use super::listing::describe;
use super::registry::{Client, Peer, label};

/// Arguments are cut to this length in errors.
const MAX_SHOWN_BYTES: usize = 128;

pub(super) fn get_name(client: &Client) -> Reply {
    let name = client.peer().remote.labels().name.clone();
    if name.is_empty() { Reply::Null } else { Reply::bulk(name) }
}

pub(super) fn who_am_i(client: &Client) -> Reply {
    Reply::bulk(client.peer().shown_user().to_string())
}

pub(super) fn set_info(client: &Client, attribute: &[u8], value: &[u8]) -> Result<Reply, Error> {
    let mut state = client.peer().state();
    let field = match &attribute.to_ascii_lowercase()[..] {
        b"lib-name" => &mut state.library,
        b"lib-ver" => &mut state.library_version,
        _ => return Err(Error::new(format!("ERR Unrecognized option '{}'", shown(attribute)))),
    };
    *field = label(&shown(attribute), value)?;
    Ok(Reply::OK)
}

/// No connection is evicted for its memory, so there is nothing to turn off.
pub(super) fn no_evict(mode: &[u8]) -> Result<Reply, Error> {
    let is_valid = mode.eq_ignore_ascii_case(b"on") || mode.eq_ignore_ascii_case(b"off");
    if is_valid { Ok(Reply::OK) } else { Err(Error::SYNTAX) }
}

pub(super) fn info(client: &Client) -> Reply {
    let mut text = String::new();
    describe(client.server(), client.peer(), &mut text);
    Reply::Text(text.into())
}

pub(super) fn list(client: &Client, access: &dyn Rights, args: &[Bytes]) -> Result<Reply, Error> {
    let mut peers = client.server().clients.all();
    match args {
        [] => {}
        [option, kind] if option.eq_ignore_ascii_case(b"type") => {
            let kind = parse_kind(kind)?;
            peers.retain(|peer| peer.kind() == kind);
        }
        [option, ids @ ..] if option.eq_ignore_ascii_case(b"id") && !ids.is_empty() => {
            let ids: Option<BTreeSet<i64>> = ids.iter().map(|id| parse_integer(id).ok()).collect();
            let ids = ids.ok_or(Error::fixed("ERR Invalid client ID"))?;
            peers.retain(|peer| ids.contains(&peer.id.cast_signed()));
        }
        _ => return Err(Error::SYNTAX),
    }
    let mut text = String::new();
    for peer in peers.iter().filter(|peer| access.controls(peer.user().as_deref())) {
        describe(client.server(), peer, &mut text);
    }
    Ok(Reply::Text(text.into()))
}

pub(super) fn kill(client: &Client, access: &dyn Rights, args: &[Bytes]) -> Result<Reply, Error> {
    let filter = match args {
        [address] => Filter { address: Some(address), includes_self: true, ..Filter::default() },
        _ => Filter::parse(args)?,
    };
    let peers = client.server().clients.all();
    let killed = (peers.iter().filter(|peer| filter.matches(client, peer)))
        .filter(|peer| access.close(peer.user().as_deref(), &|| client.kill(peer)))
        .count();
    match (args, killed) {
        ([_], 0) => Err(Error::fixed("ERR No such client")),
        ([_], _) => Ok(Reply::OK),
        _ => Ok(Reply::count(killed)),
    }
}

pub(super) fn unblock(
    client: &Client,
    access: &dyn Rights,
    args: &[Bytes],
) -> Result<Reply, Error> {
    let reply = match &args[1..] {
        [] => Reply::NullArray,
        [reason] if reason.eq_ignore_ascii_case(b"timeout") => Reply::NullArray,
        [reason] if reason.eq_ignore_ascii_case(b"error") => {
            Error::fixed("UNBLOCKED client unblocked via CLIENT UNBLOCK").into()
        }
        [_] => return Err(Error::fixed("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR")),
        _ => return Err(Error::SYNTAX),
    };
    let id = parse_integer(&args[0])?.cast_unsigned();
    let server = client.server();
    let controls =
        server.clients.get(id).is_some_and(|peer| access.controls(peer.user().as_deref()));
    Ok(Reply::Integer((controls && lock(&server.shared.waiters).interrupt(id, reply)).into()))
}

/// The connections that `CLIENT KILL` selects.
#[derive(Default)]
struct Filter<'a> {
    id: Option<u64>,
    address: Option<&'a [u8]>,
    local_address: Option<&'a [u8]>,
    user: Option<&'a [u8]>,
    kind: Option<&'static str>,
    includes_self: bool,
}

impl<'a> Filter<'a> {
    fn parse(args: &'a [Bytes]) -> Result<Self, Error> {
        let mut filter = Self::default();
        for pair in args.chunks(2) {
            let [option, value] = pair else { return Err(Error::SYNTAX) };
            match &option.to_ascii_lowercase()[..] {
                b"id" => {
                    let id = parse_integer(value).ok().filter(|id| *id > 0).map(i64::cast_unsigned);
                    let invalid = Error::fixed("ERR client-id should be greater than 0");
                    filter.id = Some(id.ok_or(invalid)?);
                }
                b"type" => filter.kind = Some(parse_kind(value)?),
                b"addr" => filter.address = Some(value),
                b"laddr" => filter.local_address = Some(value),
                b"user" => filter.user = Some(value),
                b"skipme" if value.eq_ignore_ascii_case(b"yes") => filter.includes_self = false,
                b"skipme" if value.eq_ignore_ascii_case(b"no") => filter.includes_self = true,
                _ => return Err(Error::SYNTAX),
            }
        }
        Ok(filter)
    }

    fn matches(&self, client: &Client, peer: &Peer) -> bool {
        let local_address = || client.server().shared.usage.address().to_string();
        self.kind.is_none_or(|kind| kind == peer.kind())
            && (self.includes_self || peer.id != client.id())
            && self.id.is_none_or(|id| id == peer.id)
            && self.address.is_none_or(|address| address == peer.address().as_bytes())
            && self.local_address.is_none_or(|address| address == local_address().as_bytes())
            && self.user.is_none_or(|user| user == peer.shown_user().as_bytes())
    }
}

/// Parses a type of connection.
fn parse_kind(kind: &[u8]) -> Result<&'static str, Error> {
    let mut known = ["normal", "pubsub", "master", "replica", "slave"].into_iter();
    known
        .find(|known| kind.eq_ignore_ascii_case(known.as_bytes()))
        .ok_or_else(|| Error::new(format!("ERR Unknown client type '{}'", shown(kind))))
}

fn shown(argument: &[u8]) -> String {
    String::from_utf8_lossy(&argument[..argument.len().min(MAX_SHOWN_BYTES)]).into_owned()
}
