//! The limits on request fields, and the generator of the tables for `src/limits.rs`. The build
//! fails if a request has a repeated field without a limit. `docs/reference/limits.md` lists them.

use std::collections::BTreeMap;
use std::fmt::Write;

use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{DescriptorProto, FileDescriptorSet};

/// The maximum number of elements in each repeated field, summed over a whole message.
const ELEMENTS: &[(&str, usize)] = &[
    ("BatchGetRequest.gets", 1000),
    ("BatchPutRequest.puts", 1000),
    ("SessionRequest.requests", 1 << 14),
    ("AlterKeyspaceRequest.fields", 64),
    ("TruncateKeyspacesRequest.names", 1000),
    ("Keyspace.claimed_partitions", 1 << 20),
    ("Pins.is_pinned", 1 << 16),
    ("Pins.awaited", 1 << 16),
    ("UnpinBoundariesRequest.keys", 1 << 11),
    ("Ranges.split_at", 1 << 16),
    ("Ranges.partitions", 1 << 16),
    ("Ranges.versions", 1 << 16),
    ("LeaveNodes.names", 1 << 12),
    ("RemoveNodes.names", 1 << 12),
    ("CheckStopRequest.nodes", 1 << 12),
    ("Rights.read", 1000),
    ("Rights.write", 1000),
    ("Rights.manage", 1000),
    ("SlowCommandsRequest.forget", 64),
    ("Frames.frames", 1 << 14),
    ("Write.relay", 1 << 20),
    ("StrongRelay.to", 1 << 20),
    ("HintsReply.hints", 1 << 16),
    ("KeptHint.versions", 1 << 18),
    ("ScanReply.rows", 1 << 18),
    ("TransactRequest.conditions", 1 << 16),
    ("TransactRequest.then", 1 << 16),
    ("TransactRequest.otherwise", 1 << 16),
    ("VersionList.versions", 1 << 21),
    ("StagedPages.pages", 1 << 16),
    ("WatchCursor.positions", 1 << 16),
    ("JournalAccess.get", 1 << 10),
    ("JournalAccess.accept", 1 << 14),
    ("FetchReply.rows", 1 << 18),
    ("Compare.questions", 1 << 17),
    ("CompareReply.answers", 1 << 20),
    ("CompareReply.sums", 1 << 20),
    ("Targets.partitions", 1 << 17),
    ("TargetsReply.partitions", 1 << 17),
    ("PartitionSummary.changed", 1 << 20),
    ("Fetch.parts", 1 << 20),
    ("ControlFrames.frames", 1 << 16),
    ("Greeted.seeds", 1 << 12),
    ("ClusterState.voters", 1 << 12),
    ("ClusterState.changes", 1 << 12),
    ("Catalog.keyspaces", 1 << 12),
    ("Catalog.default_notifications", 1 << 12),
    ("Catalog.default_caches", 1 << 12),
    ("SecurityState.users", 1 << 12),
    ("SecurityState.audited_keyspaces", 1 << 12),
    ("SecurityState.audited_writes", 1 << 12),
    ("UserState.grants", 1 << 14),
    ("UserState.tokens", 1 << 14),
    ("Layout.exclusions", 1 << 12),
    ("Layout.members", 1 << 16),
    ("Layout.pools", 255),
    ("Layout.rows", 1 << 16),
    ("LayoutRow.replicas", 1 << 22),
    ("LayoutRow.fallbacks", 1 << 22),
    ("LayoutRow.wanted", 1 << 22),
    ("Exclusion.partitions", 1 << 22),
];

/// The maximum length of a string or bytes field in an operator request.
const ADMIN_BYTES: usize = 4 << 10;
/// The maximum length of a string in a peer message. Bytes fields need no limit here: decoding does
/// not copy them, and they have their own parsers.
const PEER_TEXT_BYTES: usize = 128 << 10;
/// Fields whose handlers enforce a tighter limit, with a more helpful error. The same applies to
/// all of kv.proto, where one bad operation must not fail the others in its message.
const CHECKED_BY_HANDLER: &[&str] = &[
    "Keyspace.name",
    "Ranges.split_at",
    "DropKeyspaceRequest.name",
    "WhyRequest.keyspace",
    "WhyRequest.key",
    "TraceRequest.keyspace",
    "TraceRequest.key",
    "TraceRequest.value",
    "ImportUsersRequest.users",
];

/// Sent inside bytes fields, so they are not the input type of any method.
const SEALED: [&str; 2] = ["ControlFrame", "SecurityState"];

/// Messages by name, with the name of their file.
type Messages<'a> = BTreeMap<&'a str, (&'a str, &'a DescriptorProto)>;

/// An `impl Limited` for every message. Responses have no limits.
pub(crate) fn generate(descriptors: &FileDescriptorSet) -> String {
    let files = &descriptors.file;
    let messages: Messages<'_> = files
        .iter()
        .flat_map(|file| file.message_type.iter().map(|it| (it.name(), (file.name(), it))))
        .collect();
    let methods = files.iter().flat_map(|file| &file.service).flat_map(|service| &service.method);
    let requests: Vec<_> = methods.map(|it| short(it.input_type())).chain(SEALED).collect();
    let mut code = format!("const COUNTERS: usize = {};\n", ELEMENTS.len());
    for name in messages.keys() {
        let fields = if requests.contains(name) { fields(&messages, name) } else { String::new() };
        writeln!(
            code,
            "impl Limited for crate::v1::{name} {{ \
             const LIMITS: Limits = Limits::new(&[{fields}]); }}"
        )
        .expect("writing to a string succeeds");
    }
    code
}

/// The fields of a message that have a limit or contain a field that does.
fn fields(messages: &Messages<'_>, message: &str) -> String {
    let (file, descriptor) = messages[message];
    let mut code = String::new();
    for field in &descriptor.field {
        let name = format!("{message}.{}", field.name());
        let elements = (field.label() == Label::Repeated).then(|| {
            let counter = ELEMENTS.iter().position(|(limited, _)| *limited == name);
            let counter = counter.unwrap_or_else(|| panic!("give {name} a limit in {}", file!()));
            (counter, ELEMENTS[counter].1)
        });
        let content = match field.r#type() {
            Type::Message => format!("Message(&[{}])", fields(messages, short(field.type_name()))),
            Type::String | Type::Bytes => {
                let longest = longest(file, &name, field.r#type());
                longest.map_or(OPAQUE.to_owned(), |bytes| format!("Bytes({bytes})"))
            }
            _ if elements.is_none() => continue,
            Type::Fixed64 | Type::Sfixed64 | Type::Double => "Fixed(8)".to_owned(),
            Type::Fixed32 | Type::Sfixed32 | Type::Float => "Fixed(4)".to_owned(),
            _ => "Varint".to_owned(),
        };
        if elements.is_some() || content != OPAQUE {
            let number = field.number();
            write!(
                code,
                "Field {{ number: {number}, name: {name:?}, elements: {elements:?}, \
                 content: Content::{content} }},"
            )
            .expect("writing to a string succeeds");
        }
    }
    code
}

/// Content that needs no checks.
const OPAQUE: &str = "Message(&[])";

fn longest(file: &str, field: &str, kind: Type) -> Option<usize> {
    match file {
        _ if CHECKED_BY_HANDLER.contains(&field) => None,
        "kvorum/v1/admin.proto"
        | "kvorum/v1/security.proto"
        | "kvorum/v1/monitor.proto"
        | "kvorum/v1/backup.proto" => Some(ADMIN_BYTES),
        "kvorum/v1/peer.proto" if kind == Type::String => Some(PEER_TEXT_BYTES),
        _ => None,
    }
}

fn short(name: &str) -> &str {
    name.trim_start_matches(".kvorum.v1.")
}
