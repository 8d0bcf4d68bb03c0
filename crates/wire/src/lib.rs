#![doc = include_str!("../README.md")]
#![expect(
    missing_docs,
    reason = "generated from the .proto files, whose comments are the documentation"
)]

mod cursor;
#[cfg(test)]
mod evolution;
pub mod limits;
#[doc(hidden)]
pub mod names;
pub mod plain;
mod priority;
mod redacted;

pub use priority::{PRIORITY_HEADER, Priority, UnknownPriority};

/// The package `kvorum.v1`. Later versions add fields, cases and calls.
#[allow(clippy::all, clippy::pedantic, unreachable_pub, reason = "generated code")]
pub mod v1 {
    include!(concat!(env!("OUT_DIR"), "/kvorum.v1.rs"));
}

// Larger values are moved by calls to `memcpy`. `build.rs` lists the cases to box.
const _: () = assert!(size_of::<v1::Frame>() <= 128);

/// Definitions that Kvorum's own nodes and clients share. Not a stable interface.
#[doc(hidden)]
pub mod internal {
    pub mod variables;

    /// Whether this program was compiled without optimisation, as by the profiles `dev` and
    /// `quick`.
    pub const IS_UNOPTIMISED: bool = matches!(env!("OPT_LEVEL").as_bytes(), b"0");
}

/// The compiled descriptors of all files, for gRPC server reflection.
pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));

/// The compiled descriptors of the services on the client port: all but those of `peer.proto`.
pub const CLIENT_DESCRIPTORS: &[u8] =
    include_bytes!(concat!(env!("OUT_DIR"), "/client_descriptors.bin"));

/// The error metadata that indicates whether a request may have been applied: `rejected`
/// (definitely not) or `indeterminate`.
pub const OUTCOME_HEADER: &str = "kvorum-outcome";

/// The error metadata with the milliseconds to wait after a rate limit has refused a request.
pub const RETRY_AFTER_HEADER: &str = "kvorum-retry-after-ms";

/// The maximum size of a client message, in bytes.
pub const MAX_REQUEST_BYTES: usize = 4 << 20;

/// The header that makes `Admin.Topology` wait for a layout epoch above the given one.
pub const AFTER_EPOCH_HEADER: &str = "kvorum-after-epoch";

/// The response header of `Admin.Topology` with the name of the responding node. It tells a client
/// which member is behind an endpoint that the topology does not list, such as a load balancer.
pub const NODE_NAME_HEADER: &str = "kvorum-node-name";

/// The binary header that names the member which is to serve a call, on the client port.
///
/// Another node relays the call to that member, which checks the caller's rights itself. This works
/// for the calls about a single node: those of `Maintenance` except `Trace`, `Admin.Hints`,
/// `Security.Status` and `Security.WhoAmI`. A response from the member has the same header. Release
/// 0.3.0 ignores the header, and serves the call itself.
pub const MEMBER_HEADER: &str = "kvorum-member-bin";

/// The header that carries a cluster id in hexadecimal, on the client port.
///
/// In a request it is the id that the caller expects, or a prefix of it: a node of another cluster
/// rejects the call. In a response it is the node's id, or empty while the node has no layout.
pub const CLUSTER_HEADER: &str = "kvorum-cluster";

/// The header that marks a rejection because of [`CLUSTER_HEADER`].
pub const WRONG_CLUSTER_HEADER: &str = "kvorum-wrong-cluster";

/// The error message for a node of cluster `actual`, when the caller expected another one.
#[must_use]
pub fn wrong_cluster(actual: &str, expected: &str) -> String {
    format!(
        "the node belongs to cluster {actual}, not to {expected}; check the endpoints and the \
         nodes' --advertise addresses"
    )
}

/// The version of Kvorum that this crate belongs to, which nodes and programs report.
pub const RELEASE: &str = "0.4.0";

/// The supported peer protocol versions. A cluster uses the newest one that all members support.
pub const PEER_PROTOCOLS: core::ops::RangeInclusive<u32> = 15..=16;

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use prost_types::{FileDescriptorProto, FileDescriptorSet};

    #[test]
    fn every_file_sets_go_and_java_packages() {
        let files: Vec<FileDescriptorProto> =
            FileDescriptorSet::decode(super::DESCRIPTORS).unwrap().file;
        assert_eq!(files.len(), 6);
        for file in files {
            let options = file.options.unwrap();
            assert_eq!(options.go_package(), "kvorum/v1;kvorumv1", "{:?}", file.name);
            assert_eq!(options.java_package(), "kvorum.v1", "{:?}", file.name);
        }
    }

    /// A field named after a keyword cannot be accessed as a normal attribute.
    #[test]
    fn no_new_field_is_a_python_keyword() {
        const KEYWORDS: [&str; 35] = [
            "False", "None", "True", "and", "as", "assert", "async", "await", "break", "class",
            "continue", "def", "del", "elif", "else", "except", "finally", "for", "from", "global",
            "if", "import", "in", "is", "lambda", "nonlocal", "not", "or", "pass", "raise",
            "return", "try", "while", "with", "yield",
        ];
        let files = FileDescriptorSet::decode(super::DESCRIPTORS).unwrap().file;
        let messages = files
            .iter()
            .filter(|file| file.name() != "kvorum/v1/peer.proto")
            .flat_map(|file| &file.message_type);
        let fields = messages
            .flat_map(|message| message.field.iter().map(|field| (message.name(), field.name())));
        let unreachable: Vec<_> = fields.filter(|(_, field)| KEYWORDS.contains(field)).collect();
        assert_eq!(unreachable, [("MemberEvent", "from")], "`from_state` is its alias");
    }
}
