//! The byte stream of an accepted connection, independent of any layers around the TCP socket.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use kvorum_tls::ServerStream;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

pub type Socket = Box<dyn ByteStream>;

pub trait ByteStream: AsyncRead + AsyncWrite + Send + Unpin {
    /// Whether input is waiting. A pending read proves nothing: the runtime may not have polled
    /// the socket since a stall, or the task may have used up its turn.
    fn has_unread_bytes(&self) -> bool;

    /// Whether the other end has closed or reset the connection, even if input is still waiting.
    /// A closed sending side counts, because TCP does not tell it from a full close.
    fn is_closed_by_peer(&self) -> bool;

    /// Leaves the current runtime. The next read or write joins the runtime that performs it.
    fn detach(&mut self);
}

/// Reads at most `bytes`, even if `buf` has room for more.
pub fn poll_read_at_most(
    socket: &mut Socket,
    cx: &mut Context<'_>,
    buf: &mut ReadBuf<'_>,
    bytes: usize,
) -> Poll<io::Result<()>> {
    Pin::new(&mut tokio::io::AsyncReadExt::take(socket, bytes as u64)).poll_read(cx, buf)
}

/// A TCP socket that can move to another runtime while TLS is layered on it.
#[derive(Debug)]
pub enum Movable {
    Attached(TcpStream),
    Detached(std::net::TcpStream),
    /// A move failed, which closed the socket.
    Lost,
}

impl Movable {
    fn attach(&mut self) -> io::Result<Pin<&mut TcpStream>> {
        if matches!(self, Self::Detached(_))
            && let Self::Detached(stream) = std::mem::replace(self, Self::Lost)
        {
            *self = Self::Attached(TcpStream::from_std(stream)?);
        }
        match self {
            Self::Attached(stream) => Ok(Pin::new(stream)),
            Self::Detached(_) | Self::Lost => Err(io::ErrorKind::NotConnected.into()),
        }
    }
}

impl ByteStream for Movable {
    fn has_unread_bytes(&self) -> bool {
        let unread = match self {
            Self::Attached(stream) => rustix::io::ioctl_fionread(stream),
            Self::Detached(stream) => rustix::io::ioctl_fionread(stream),
            Self::Lost => return false,
        };
        unread.is_ok_and(|bytes| bytes > 0)
    }

    fn is_closed_by_peer(&self) -> bool {
        #[cfg(target_os = "linux")]
        const CLOSED: PollFlags = PollFlags::RDHUP;
        #[cfg(not(target_os = "linux"))]
        const CLOSED: PollFlags = PollFlags::HUP;
        let mut sockets = [match self {
            Self::Attached(stream) => PollFd::new(stream, CLOSED),
            Self::Detached(stream) => PollFd::new(stream, CLOSED),
            Self::Lost => return true,
        }];
        let ready = rustix::io::retry_on_intr(|| poll(&mut sockets, Some(&Timespec::default())));
        ready.is_ok_and(|count| count > 0)
    }

    fn detach(&mut self) {
        *self = match std::mem::replace(self, Self::Lost) {
            Self::Attached(stream) => stream.into_std().map_or(Self::Lost, Self::Detached),
            other => other,
        };
    }
}

impl ByteStream for ServerStream<Movable> {
    fn has_unread_bytes(&self) -> bool {
        // rustls wants no more input while it holds decrypted bytes. An incomplete record does not
        // count: as with an empty socket, the rest is still on its way.
        let (socket, session) = self.get_ref();
        !session.wants_read() || socket.has_unread_bytes()
    }

    fn is_closed_by_peer(&self) -> bool {
        self.get_ref().0.is_closed_by_peer()
    }

    fn detach(&mut self) {
        self.get_mut().0.detach();
    }
}

impl AsyncRead for Movable {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.attach()?.poll_read(cx, buf)
    }
}

impl AsyncWrite for Movable {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.attach()?.poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.attach()?.poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.attach()?.poll_shutdown(cx)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.attach()?.poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }
}
