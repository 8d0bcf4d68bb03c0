//! `PUBLISH` and `PUBSUB`, and what a subscription needs from other nodes.

use std::collections::BTreeSet;

use bytes::Bytes;
use kvorum_node::broadcast::{Audience, Broadcast};
use kvorum_node::{ClientOperation, ClientResponse, DEFAULT_KEYSPACE};
use kvorum_redis::{Command, Error, Message, Reason, Reply};
use prost::Message as _;

use crate::api::Right;
use crate::api::data::{self, ApiRequest, RequestKind};
use crate::frontend::redis::channels::Channels;
use crate::frontend::redis::channels::format::{Answer, Kind, MAX_LIST_BYTES, Question, encode};
use crate::frontend::redis::channels::topics::Claim;
use crate::frontend::redis::memory::Cost;
use crate::frontend::redis::store::db::Db;
use crate::frontend::redis::store::fault::{Fault, Retry};
use crate::frontend::redis::store::program::malformed;
use crate::frontend::redis::store::{Args, Outcome, group};

/// A request takes no more of a pipeline's messages once it has this size.
const REQUEST_BYTES: usize = 128 << 10;
/// A message is copied into its request, the streams' item, a frame and a connection's buffer.
const COPIES: usize = 4;

/// Waits until the live nodes send a new subscription's messages to this one.
pub(crate) async fn await_in_force(channels: &Channels, claim: &Claim) -> Result<(), Error> {
    if let Some(losses) = channels.unknown_since() {
        broadcast_internally(Broadcast::Publish(Vec::new())).await?;
        channels.set_known(losses);
    }
    broadcast_internally(Broadcast::Subscribe(claim.missing.clone())).await?;
    claim.set_in_force();
    Ok(())
}

async fn broadcast_internally(broadcast: Broadcast) -> Result<(), Error> {
    let mut retry = Retry::new(false);
    let operation = || ClientOperation::Broadcast(broadcast.clone());
    while let ClientResponse::Failed(failure) =
        data::call_internal(DEFAULT_KEYSPACE, retry.timeout(), operation()).await
    {
        retry.after(failure.into()).await?;
    }
    Ok(())
}

/// Publishes the first of a pipeline's consecutive messages, and as many more as fit.
pub(in crate::frontend::redis::store) async fn run_pipelined(
    db: Db<'_>,
    mut commands: Vec<Args>,
) -> Outcome {
    let mut bytes = 0;
    let fitting = commands.iter().take_while(|args| {
        bytes += size(args);
        bytes <= REQUEST_BYTES
    });
    let rest = commands.split_off(fitting.count().max(1));
    let replies = match publish(db, &commands).await {
        Ok(replies) => replies,
        Err(Fault::NotNext) => return Outcome::Suspended(Vec::new(), [commands, rest].concat()),
        Err(fault) => vec![fault.into(); commands.len()],
    };
    if rest.is_empty() { Outcome::Replies(replies) } else { Outcome::Suspended(replies, rest) }
}

/// Returns a reply for each command.
pub(in crate::frontend::redis::store) async fn publish(
    db: Db<'_>,
    commands: &[Args],
) -> Result<Vec<Reply>, Fault> {
    group::await_messages(db).await.map_err(Fault::in_preparation)?;
    let bytes = commands.iter().map(size).sum();
    let _permit = db.acquire(Cost::UpTo(COPIES * bytes)).await?;
    let encoded = |args: &Args| {
        let is_sharded = args[0].eq_ignore_ascii_case(b"spublish");
        encode(db.database.number(), &Message::new(args[1].clone(), args[2].clone(), is_sharded))
    };
    let messages: Vec<_> = commands.iter().map(encoded).collect();
    let request = || Broadcast::Publish(messages.iter().flatten().cloned().collect());
    let ClientResponse::Broadcast { counts, .. } = send(db, request, commands.len(), bytes).await?
    else {
        return Err(malformed());
    };
    let mut counts = counts.into_iter();
    let mut count = |_| Reply::Integer(counts.next().unwrap_or(0).cast_signed());
    Ok(messages.into_iter().map(|message| message.map(&mut count).into()).collect())
}

/// Runs a subcommand of `PUBSUB`.
pub(super) async fn inspect(db: Db<'_>, command: &Command, args: &[Bytes]) -> Result<Reply, Fault> {
    let kind = match command.name() {
        "pubsub|numpat" => Kind::Pattern,
        "pubsub|shardchannels" | "pubsub|shardnumsub" => Kind::Shard,
        _ => Kind::Channel,
    };
    let mut question = Question {
        database: db.database.number().into(),
        kind: kind.into(),
        ..Question::default()
    };
    match &args[2..] {
        names if command.name().ends_with("numsub") => question.counted = names.to_vec(),
        [] => question.listed = Some("*".into()),
        [pattern] => question.listed = Some(pattern.clone()),
        _ => {
            return Err(Fault::refused(format_args!(
                "unknown subcommand or wrong number of arguments for '{}'. Try PUBSUB HELP.",
                args[1].escape_ascii()
            )));
        }
    }
    let too_many =
        || Fault::limit(Reason::RequestSize, "too many channels; ask for fewer at a time");
    let bytes = question.encoded_len();
    if bytes > MAX_LIST_BYTES {
        return Err(too_many());
    }
    let listed_bytes = if question.listed.is_some() { MAX_LIST_BYTES } else { 0 };
    let _permit = db.acquire(Cost::UpTo(COPIES * bytes + listed_bytes)).await?;
    let encoded = Bytes::from(question.encode_to_vec());
    let answers = if db.link.cluster.is_some() {
        db.admit(Right::Read)?;
        vec![db.shared().runtime.channels.answer(&encoded)]
    } else {
        match send(db, || Broadcast::Ask(encoded.clone()), 1, bytes).await? {
            ClientResponse::Broadcast { answers, .. } => answers,
            _ => return Err(malformed()),
        }
    };
    let mut names = BTreeSet::new();
    let mut counts = vec![0_i64; question.counted.len()];
    for answer in answers {
        let answer =
            Answer::decode(answer).ok().filter(|answer| answer.is_complete).ok_or_else(too_many)?;
        names.extend(answer.names);
        for (sum, count) in counts.iter_mut().zip(answer.counts) {
            *sum = sum.saturating_add_unsigned(count);
        }
    }
    if kind == Kind::Pattern {
        return Ok(Reply::count(names.len()));
    }
    let counted = question
        .counted
        .into_iter()
        .zip(counts)
        .flat_map(|(name, count)| [Reply::Bulk(name), Reply::Integer(count)]);
    Ok(Reply::Array(names.into_iter().map(Reply::Bulk).chain(counted).collect()))
}

async fn send(
    db: Db<'_>,
    broadcast: impl Fn() -> Broadcast,
    commands: usize,
    bytes: usize,
) -> Result<ClientResponse, Fault> {
    let mut retry = db.retry();
    loop {
        let operation = ClientOperation::Broadcast(broadcast());
        let mut request =
            ApiRequest::new(db.database.keyspace().to_owned(), retry.timeout(), operation);
        request.bytes = Some(bytes);
        request.commands = commands as u32;
        match db.link.send(RequestKind::Transact, bytes, usize::MAX, request).await {
            Ok(answer) => return Ok(answer.expect("the reply to a write is always kept").0),
            Err(fault) => retry.after(fault).await?,
        }
    }
}

fn size(args: &Args) -> usize {
    args[1].len() + args[2].len()
}
