//! A blocking client that sends exactly what it is given, and keeps the types of replies.

use std::io::{self, BufReader, ErrorKind, Read, Write};
use std::net::TcpStream;

use super::Value;
use crate::harness::WAIT_TIMEOUT;

pub(crate) struct Raw<S = TcpStream>(BufReader<S>);

impl Raw {
    /// Connects, and sends nothing.
    pub(crate) fn connect(address: &str) -> Self {
        let stream = TcpStream::connect(address).unwrap();
        stream.set_nodelay(true).unwrap();
        stream.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
        stream.set_write_timeout(Some(WAIT_TIMEOUT)).unwrap();
        Self::over(stream)
    }

    /// Whether a reply has arrived, without waiting for one.
    #[cfg(feature = "slow")]
    pub(crate) fn has_input(&self) -> bool {
        let stream = self.0.get_ref();
        stream.set_nonblocking(true).unwrap();
        let has_arrived = stream.peek(&mut [0]).is_ok_and(|bytes| bytes > 0);
        stream.set_nonblocking(false).unwrap();
        has_arrived || !self.0.buffer().is_empty()
    }

    /// Connects, and switches to RESP3.
    pub(crate) fn resp3(address: &str) -> Self {
        let mut raw = Self::connect(address);
        let hello = raw.run("HELLO 3");
        assert!(matches!(hello, Value::Map(_)), "{hello:?}");
        raw
    }

    pub(crate) fn socket(&self) -> &TcpStream {
        self.0.get_ref()
    }
}

impl<S: Read + Write> Raw<S> {
    pub(crate) fn over(stream: S) -> Self {
        Self(BufReader::new(stream))
    }

    /// Sends a command whose arguments are separated by whitespace, and returns its reply.
    #[track_caller]
    pub(crate) fn run(&mut self, command: &str) -> Value {
        self.call(&words(command))
    }

    #[track_caller]
    pub(crate) fn call(&mut self, args: &[impl AsRef<[u8]>]) -> Value {
        self.send(args);
        self.read()
    }

    /// Sends commands as for [`Self::run`] in one write, and then reads their replies.
    pub(crate) fn pipeline(&mut self, commands: &[impl AsRef<str>]) -> Vec<Value> {
        let requests = commands.iter().flat_map(|command| request(&words(command.as_ref())));
        self.send_bytes(&requests.collect::<Vec<u8>>());
        commands.iter().map(|_| self.read()).collect()
    }

    #[track_caller]
    pub(crate) fn send(&mut self, args: &[impl AsRef<[u8]>]) {
        self.send_bytes(&request(args));
    }

    #[track_caller]
    pub(crate) fn send_bytes(&mut self, bytes: &[u8]) {
        self.0.get_mut().write_all(bytes).unwrap();
        self.0.get_mut().flush().unwrap();
    }

    #[track_caller]
    pub(crate) fn read(&mut self) -> Value {
        self.try_read().expect("the server should reply")
    }

    pub(crate) fn try_read(&mut self) -> io::Result<Value> {
        Value::read(&mut self.0)
    }

    /// Waits until the server closes the connection, or sends a reply instead.
    #[track_caller]
    pub(crate) fn is_closed(&mut self) -> bool {
        match self.try_read().map_err(|error| error.kind()) {
            Ok(_) => false,
            Err(ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset) => true,
            Err(error) => panic!("the server neither replies nor closes: {error}"),
        }
    }
}

/// The bytes of one command.
pub(crate) fn request(args: &[impl AsRef<[u8]>]) -> Vec<u8> {
    let mut bytes = format!("*{}\r\n", args.len()).into_bytes();
    for arg in args.iter().map(AsRef::as_ref) {
        bytes.extend([format!("${}\r\n", arg.len()).as_bytes(), arg, b"\r\n"].concat());
    }
    bytes
}

pub(crate) fn words(command: &str) -> Vec<&str> {
    command.split_whitespace().collect()
}
