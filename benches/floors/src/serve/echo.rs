//! The echo baseline: every frame is sent back. Bytes that arrive together are written together.

use std::io;

use bytes::{Buf, BytesMut};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use crate::serve::RECEIVE_BYTES;

pub(crate) async fn serve(clients: TcpListener) -> io::Result<()> {
    loop {
        let (client, _) = clients.accept().await?;
        client.set_nodelay(true)?;
        // An error affects only this client.
        tokio::task::spawn_local(async move { converse(client).await });
    }
}

/// Echoes the byte stream, so frames need no parsing.
async fn converse(mut client: TcpStream) -> io::Result<()> {
    let mut received = BytesMut::with_capacity(RECEIVE_BYTES);
    while client.read_buf(&mut received).await? > 0 {
        while received.has_remaining() {
            client.write_buf(&mut received).await?;
        }
        received.clear();
        received.reserve(RECEIVE_BYTES);
    }
    Ok(())
}
