//! Stops a build for an unsupported system with one error, instead of one for each system call.

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    if std::env::var_os("CARGO_CFG_UNIX").is_none() {
        println!("cargo::error=kvorum-lsm runs only on Unix systems; on Windows, use WSL");
    }
}
