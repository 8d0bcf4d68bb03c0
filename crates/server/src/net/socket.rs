//! The byte stream of an accepted connection, independent of any layers around the TCP socket.

use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

pub(crate) type Socket = Box<dyn ByteStream>;

pub(crate) trait ByteStream: AsyncRead + AsyncWrite + Send + Unpin {
    /// Whether input is waiting. A pending read proves nothing: the runtime may not have polled
    /// the socket since a stall, or the task may have used up its turn.
    fn has_unread_bytes(&self) -> bool;
}

impl ByteStream for TcpStream {
    fn has_unread_bytes(&self) -> bool {
        rustix::io::ioctl_fionread(self).is_ok_and(|bytes| bytes > 0)
    }
}
