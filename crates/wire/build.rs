//! Generates the module `v1` from the .proto files. These are compiled in pure Rust, so no `protoc`
//! is needed.

#[path = "build/limits.rs"]
mod limits;

use std::path::PathBuf;
use std::{fs, io};

use prost::Message;
use prost_types::FileDescriptorSet;

/// The cases that would make `Frame` larger than 128 bytes.
const BOXED_FRAMES: &[&str] = &[
    "write",
    "fetch",
    "fetch_reply",
    "scan_reply",
    "compare_reply",
    "forward",
    "command",
    "outcome",
    "strong_relay",
];

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let files = ["kv", "admin", "security", "monitor", "backup", "peer"];
    let files = files.map(|name| format!("proto/kvorum/v1/{name}.proto"));
    println!("cargo::rerun-if-changed=proto");
    println!("cargo::rustc-env=OPT_LEVEL={}", std::env::var("OPT_LEVEL")?);
    let current = protox::compile(files, ["proto"])?;

    let out = PathBuf::from(std::env::var("OUT_DIR")?);
    fs::write(out.join("descriptors.bin"), current.encode_to_vec())?;
    let mut client = current.clone();
    client.file.retain(|file| file.name() != "kvorum/v1/peer.proto");
    fs::write(out.join("client_descriptors.bin"), client.encode_to_vec())?;
    fs::write(out.join("limits.rs"), limits::generate(&current))?;
    generate_types(current)?;
    Ok(())
}

fn generate_types(descriptors: FileDescriptorSet) -> io::Result<()> {
    let mut builder = tonic_prost_build::configure();
    builder = builder.boxed(".kvorum.v1.StrongKey.request.journal");
    for case in BOXED_FRAMES {
        builder = builder.boxed(format!(".kvorum.v1.Frame.message.{case}"));
    }
    builder
        .codec_path("crate::limits::codec::LimitedCodec")
        .bytes(".") // Decoded bytes are slices of the receive buffer, not copies.
        .skip_debug([".kvorum.v1.CreateTokenResponse", ".kvorum.v1.RevokeTokenRequest"])
        .compile_fds(descriptors)
}
