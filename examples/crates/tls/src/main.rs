//! Encrypts the link between two peers with a shared key, and refuses a peer with another key.

use kvorum_tls::PeerTls;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

async fn greet(from: &PeerTls, to: &PeerTls) -> Result<String> {
    let (near, far) = tokio::io::duplex(16 * 1024);
    let (mut sender, mut receiver) = tokio::try_join!(from.connect(near), to.accept(far))?;
    sender.write_all(b"hello").await?;
    sender.shutdown().await?;
    let mut text = String::new();
    receiver.read_to_string(&mut text).await?;
    Ok(text)
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let (ours, theirs) = ([1; 32], [2; 32]); // Real keys need random bytes.
    let server = PeerTls::from_keys(&[ours])?;
    for (name, key) in [("member", ours), ("stranger", theirs)] {
        match greet(&PeerTls::from_keys(&[key])?, &server).await {
            Ok(text) => println!("{name}: {text}"),
            Err(_) => println!("{name}: refused"),
        }
    }
    Ok(())
}
