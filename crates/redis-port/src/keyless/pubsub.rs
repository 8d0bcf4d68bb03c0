//! `PUBLISH` and `PUBSUB`, and what a subscription needs from other nodes.

use std::collections::BTreeSet;

use bytes::Bytes;
use kvorum_cluster::DEFAULT_KEYSPACE;
use kvorum_frontend::memory::Cost;
use kvorum_frontend::{ApiRequest, Host, RequestKind, Right, lock};
use kvorum_node::broadcast::{Audience, Broadcast};
use kvorum_node::{ClientOperation, ClientResponse};
use kvorum_redis::{Attribute, Command, Error, Message, Reason, Reply};
use kvorum_redis_leader::Resolved;
use kvorum_redis_leader::messages::{Answer, Kind, MAX_LIST_BYTES, Question, encode};
use prost::Message as _;

use crate::channels::Channels;
use crate::channels::topics::Claim;
use crate::db::{Db, JobResult};
use crate::fault::{Fault, Retry, malformed};

/// A request takes no more of a pipeline's messages once it has this size.
const REQUEST_BYTES: usize = 128 << 10;
/// A message is copied into its request, the streams' item, a frame and a connection's buffer.
const COPIES: usize = 4;

/// Waits until the live nodes send a new subscription's messages to this one.
pub(crate) async fn await_in_force(
    host: &dyn Host,
    channels: &Channels,
    claim: &Claim,
) -> Result<(), Error> {
    if let Some(losses) = channels.unknown_since() {
        broadcast_internally(host, Broadcast::Publish(Vec::new())).await?;
        channels.set_known(losses);
    }
    broadcast_internally(host, Broadcast::Subscribe(claim.missing.clone())).await?;
    claim.set_in_force();
    Ok(())
}

async fn broadcast_internally(host: &dyn Host, broadcast: Broadcast) -> Result<(), Error> {
    let mut retry = Retry::new(host, false);
    let operation = || ClientOperation::Broadcast(broadcast.clone());
    while let ClientResponse::Failed(failure) =
        host.call_internal(DEFAULT_KEYSPACE, retry.timeout(), operation()).await
    {
        retry.after(failure.into()).await?;
    }
    Ok(())
}

/// Publishes the first of a pipeline's consecutive messages, and as many more as fit.
pub(crate) async fn run_pipelined(db: Db<'_>, mut commands: Vec<Resolved>) -> JobResult {
    let mut bytes = 0;
    let fitting = commands.iter().take_while(|command| {
        bytes += size(command);
        bytes <= REQUEST_BYTES
    });
    let rest = commands.split_off(fitting.count().max(1));
    let replies = match publish(db, &commands).await {
        Ok(replies) => replies,
        Err(Fault::NotNext) => return JobResult::Suspended(Vec::new(), [commands, rest].concat()),
        Err(fault) => vec![fault.into(); commands.len()],
    };
    JobResult::partial(replies, rest)
}

/// Returns a reply for each command.
pub(crate) async fn publish(db: Db<'_>, commands: &[Resolved]) -> Result<Vec<Reply>, Fault> {
    await_messages(db).await.map_err(Fault::in_preparation)?;
    let bytes = commands.iter().map(size).sum();
    let _permit = db.acquire(Cost::UpTo(COPIES * bytes)).await?;
    let encoded = |Resolved { command, args }: &Resolved| {
        let is_sharded = command.has(Attribute::OfShardChannels);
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

/// Waits until the messages of the connection's earlier commands have reached the live nodes.
pub(crate) async fn await_messages(db: Db<'_>) -> Result<(), Fault> {
    let mut retry = db.retry();
    let first = || lock(&db.client.unannounced).first().copied();
    while let Some(feed) = first() {
        let operation = ClientOperation::await_messages(feed.storage_id, feed.partition);
        match db
            .host()
            .call_internal(feed.keyspace, retry.timeout(), operation)
            .await
            .into_updated()
        {
            Err(failure) if !db.with_view(|view| view.catalog.is_retired(feed.storage_id)) => {
                retry.after(failure.into()).await?;
            }
            _ => drop(lock(&db.client.unannounced).remove(&feed)),
        }
    }
    Ok(())
}

/// Runs a subcommand of `PUBSUB`.
pub(crate) async fn inspect(db: Db<'_>, command: &Command, args: &[Bytes]) -> Result<Reply, Fault> {
    let kind = Kind::named_by(command);
    let mut question = Question {
        database: db.database.number().into(),
        kind: kind.into(),
        ..Question::default()
    };
    match &args[2..] {
        names if command.has(Attribute::CountsSubscribers) => question.counted = names.to_vec(),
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
    let answers = if db.client.cluster.is_some() {
        db.admit(Right::Read)?;
        vec![db.shared().leading.channels.answer(&encoded)]
    } else {
        ask_all(db, encoded).await?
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

/// The answers of the live nodes.
pub(super) async fn ask_all(db: Db<'_>, question: Bytes) -> Result<Vec<Bytes>, Fault> {
    match send(db, || Broadcast::Ask(question.clone()), 1, question.len()).await? {
        ClientResponse::Broadcast { answers, .. } => Ok(answers),
        _ => Err(malformed()),
    }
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
        match db.client.link.send(RequestKind::Transact, bytes, usize::MAX, request).await {
            Ok(answer) => return Ok(answer.expect("the reply to a write is always kept").0),
            Err(failure) => retry.after(failure.into()).await?,
        }
    }
}

fn size(Resolved { args, .. }: &Resolved) -> usize {
    args[1].len() + args[2].len()
}
