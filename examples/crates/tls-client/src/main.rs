//! Finds out whether a node has TLS.

use kvorum_tls_client::{ClientTls, Protocol};

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    kvorum_tls::CertificateDir::open_ca("certs")?;
    let tls = ClientTls::with_ca_file("certs/ca.crt".as_ref(), None)?;

    let endpoints = std::env::var("KVORUM_ENDPOINT")?;
    let first = endpoints.split(',').next().unwrap_or_default();
    let socket = tokio::net::TcpStream::connect(first).await?;
    match tls.connect("127.0.0.1", Protocol::Grpc, socket).await {
        Ok(_) => println!("the node has TLS"),
        Err(error) => println!("the handshake failed: {:?}", error.kind()),
    }
    Ok(())
}
