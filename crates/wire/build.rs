//! Compiles the .proto files in pure Rust, so no `protoc` is needed.

#[path = "build/limits.rs"]
mod limits;

use std::path::PathBuf;

use prost::Message;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let files = ["kv", "admin", "security", "monitor", "backup", "peer"];
    let files = files.map(|it| format!("proto/kvorum/v1/{it}.proto"));
    println!("cargo::rerun-if-changed=proto");
    let descriptors = protox::compile(files, ["proto"])?;
    let out = PathBuf::from(std::env::var("OUT_DIR")?);
    std::fs::write(out.join("descriptors.bin"), descriptors.encode_to_vec())?;
    let mut client = descriptors.clone();
    client.file.retain(|file| file.name() != "kvorum/v1/peer.proto");
    std::fs::write(out.join("client_descriptors.bin"), client.encode_to_vec())?;
    std::fs::write(out.join("limits.rs"), limits::generate(&descriptors))?;
    tonic_prost_build::configure()
        .codec_path("crate::limits::codec::LimitedCodec")
        .bytes(".") // Decoded bytes are slices of the receive buffer, not copies.
        .skip_debug([".kvorum.v1.CreateTokenResponse", ".kvorum.v1.RevokeTokenRequest"])
        .compile_fds(descriptors)?;
    Ok(())
}
