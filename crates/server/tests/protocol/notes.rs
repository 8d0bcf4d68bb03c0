//! A whole protocol, which knows nothing of `kvorum-server`. Each request and reply is a line.
//!
//! ```text
//! notes [TOKEN]      the first request
//! get KEY
//! set KEY VALUE
//! append KEY VALUE   atomic; replies with the new length
//! ```

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use kvorum_frontend::{
    Accepted, ApiRequest, Bearer, DEFAULT_TIMEOUT, Failure, Host, Listen, PortSettings, Principal,
    Protocol, RequestKind, Retry, Right, Service, ShardAccess, Sharing, random,
};
use kvorum_journal::{Miss, Row, Transaction};
use kvorum_node::strong::{
    Condition, Expiry, Interpreter, InterpreterId, Invocation, Procedure, ProcedureInput, Update,
};
use kvorum_node::{Attempt, ClientOperation, ClientResponse, ShardConfig};
use kvorum_record::{Record, StoredKey};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};

/// Redis clients see the same keys.
const KEYSPACE: &str = "db0";
const INTERPRETER: InterpreterId = InterpreterId::new(1000);
const MAX_LINE_BYTES: u64 = 1024;

pub(crate) struct Notes {
    pub(crate) address: SocketAddr,
}

impl Protocol for Notes {
    fn ports(&self) -> PortSettings {
        let listen =
            Listen { name: "notes", flag: "notes-listen", address: self.address, advertised: None };
        let sharing = Sharing { alpn: &[b"notes"], first_bytes: &[b"notes"] };
        PortSettings { listens: vec![listen], sharing: Some(sharing), ..PortSettings::new("notes") }
    }

    fn start(&self, host: Arc<dyn Host>, _: &[SocketAddr]) -> Arc<dyn Service> {
        Arc::new(NotesService(host))
    }
}

struct NotesService(Arc<dyn Host>);

impl Service for NotesService {
    fn serve(&self, connection: Accepted) -> BoxFuture<'static, ()> {
        let host = Arc::clone(&self.0);
        Box::pin(async move { drop(converse(&*host, connection).await) })
    }

    fn equip(&self, options: &mut ShardConfig, _: Arc<dyn ShardAccess>) {
        options.interpreters.insert(INTERPRETER, Arc::new(Appender));
    }
}

async fn converse(host: &dyn Host, connection: Accepted) -> io::Result<()> {
    let mut socket = BufReader::new(connection.socket);
    let mut client: Option<Arc<dyn Principal>> = None;
    loop {
        let mut line = String::new();
        (&mut socket).take(MAX_LINE_BYTES).read_line(&mut line).await?;
        let Some(line) = line.strip_suffix('\n') else {
            socket.write_all(b"bye\n").await?;
            return socket.shutdown().await;
        };
        let words: Vec<_> = line.splitn(3, ' ').collect();
        let result = match (&words[..], &client) {
            (["notes", token @ ..], _) => {
                let token = token.first().map_or(Bearer::Absent, |token| Bearer::Text(token));
                let admitted = host.authenticate(&connection.remote, token, None);
                client = admitted.clone().ok();
                admitted.map(|_| "ok".to_owned()).map_err(Failure::from)
            }
            (_, Some(client)) => run(host, &**client, &words).await,
            (_, None) => Err(Failure::Invalid("begin with `notes`".into())),
        };
        let reply = result.unwrap_or_else(|failure| format!("{failure:?}"));
        socket.write_all(format!("{reply}\n").as_bytes()).await?;
        socket.flush().await?;
    }
}

async fn run(host: &dyn Host, client: &dyn Principal, words: &[&str]) -> Result<String, Failure> {
    let mut retry = Retry::new(host, false);
    let value = loop {
        let (kind, request) = parse(words)?;
        match client.call(kind, request).await {
            Ok(ClientResponse::Value { record, .. }) => {
                break record.as_ref().and_then(Record::entry).map(|entry| entry.value);
            }
            Ok(response) => break Some(response.into_updated()?.output),
            Err(failure) => retry.after(failure).await?,
        }
    };
    Ok(format!("ok {}", value.unwrap_or_default().escape_ascii()))
}

fn parse(words: &[&str]) -> Result<(RequestKind, ApiRequest), Failure> {
    let bytes = |word: &str| Bytes::from(word.to_owned());
    let keyspace = KEYSPACE.to_owned();
    let attempt = Some(Attempt { id: random(), retried_after_ms: None, first_asked: None });
    match words {
        ["get", key] => {
            let get = ClientOperation::Get { key: bytes(key), level: None, consistency: None };
            Ok((RequestKind::Get, ApiRequest::new(keyspace, DEFAULT_TIMEOUT, get)))
        }
        ["set", key, value] => {
            let set = Update::Set {
                condition: Condition::Always,
                value: bytes(value),
                expiry: Expiry::Ttl(None),
            };
            let request = ApiRequest::update(keyspace, DEFAULT_TIMEOUT, bytes(key), set, attempt);
            Ok((RequestKind::CompareAndSet, request))
        }
        ["append", key, value] => {
            let invocation = Invocation::new(INTERPRETER, format!("{key} {value}").into());
            let append = ClientOperation::procedure(bytes(key), invocation, attempt);
            let mut request =
                ApiRequest::procedure(keyspace, DEFAULT_TIMEOUT, append, Right::Write);
            request.bytes = Some(key.len() + value.len());
            Ok((RequestKind::Transact, request))
        }
        _ => Err(Failure::Invalid("unknown request".into())),
    }
}

#[derive(Debug)]
struct Appender;

impl Interpreter for Appender {
    fn start(&self, input: &Bytes) -> Option<(Box<dyn Procedure>, Vec<Bytes>)> {
        let space = input.iter().position(|byte| *byte == b' ')?;
        let key = input.slice(..space);
        Some((Box::new(Append { key: key.clone(), suffix: input.slice(space + 1..) }), vec![key]))
    }

    fn limit_bytes(&self) -> usize {
        1 << 20
    }

    fn expired(&self, _: &str, _: u32, _: &[u8]) -> Vec<Bytes> {
        Vec::new()
    }

    fn flatten(&self, _: &Row, _: &mut Transaction<'_>, _: usize) -> Result<Option<Bytes>, Miss> {
        Ok(None)
    }

    fn needs_journal(&self, _: &Row) -> bool {
        false
    }

    fn try_load(&self, _: &StoredKey) -> Option<Option<Record>> {
        None
    }
}

#[derive(Debug)]
struct Append {
    key: Bytes,
    suffix: Bytes,
}

impl Procedure for Append {
    fn run(&mut self, rows: &mut Transaction<'_>, _: ProcedureInput) -> Result<Bytes, Miss> {
        let mut value = rows.get(&self.key)?.map_or_default(|row| row.value.to_vec());
        value.extend_from_slice(&self.suffix);
        let length = value.len().to_string();
        rows.put(self.key.clone(), Row::new(value));
        Ok(length.into())
    }
}
