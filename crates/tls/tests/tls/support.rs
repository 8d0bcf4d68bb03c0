//! A directory in which `openssl` makes certificates, and handshakes over in-memory pipes.

use std::fmt::Display;
use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use kvorum_tls::{
    ClientTls, Error, HandshakeError, IdentityFiles, Protocol, ServerTls, client_name,
};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};

pub(crate) const HOST: &str = "db.example";
pub(crate) const NAMES: &str = "subjectAltName=DNS:db.example";
pub(crate) const P256: &str = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes";
pub(crate) const DAY: Duration = Duration::from_hours(24);

pub(crate) struct Dir(TempDir);

impl Dir {
    pub(crate) fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    /// A directory with `ca.crt` and `ca.key`. Panics if `openssl` is not installed.
    pub(crate) fn with_openssl() -> Self {
        let dir = Self::new();
        dir.self_signed("ca", "");
        dir
    }

    pub(crate) fn openssl(&self, arguments: &str) -> String {
        let mut command = Command::new("openssl");
        let output = command.args(arguments.split_whitespace()).current_dir(&self.0).output();
        let output = output.expect("this test needs openssl");
        assert!(
            output.status.success(),
            "{arguments}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        String::from_utf8(output.stdout).unwrap()
    }

    /// Writes `NAME.crt` and `NAME.key`.
    pub(crate) fn self_signed(&self, name: &str, flags: &str) {
        self.openssl(&format!(
            "req -x509 {P256} -keyout {name}.key -out {name}.crt -subj /CN={name} -days 9 {flags}"
        ));
    }

    /// Writes `NAME.crt` and `NAME.key`, issued by `CA.crt`.
    pub(crate) fn issue(&self, name: &str, ca: &str, extensions: &str) {
        self.openssl(&format!("ecparam -genkey -name prime256v1 -out {name}.key"));
        self.sign(name, ca, extensions, 2);
    }

    /// Writes `NAME.crt` for the existing `NAME.key`. It has expired if `days` is negative.
    pub(crate) fn sign(&self, name: &str, ca: &str, extensions: &str, days: i32) {
        self.write("extensions", extensions);
        self.openssl(&format!("req -new -key {name}.key -subj /CN={name} -out request"));
        self.openssl(&format!(
            "x509 -req -in request -CA {ca}.crt -CAkey {ca}.key -CAcreateserial -days {days} \
             -extfile extensions -out {name}.crt"
        ));
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    pub(crate) fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap()
    }

    pub(crate) fn write(&self, name: &str, contents: impl AsRef<[u8]>) {
        fs::write(self.path(name), contents).unwrap();
    }

    pub(crate) fn concat(&self, name: &str, parts: &[&str]) {
        self.write(name, parts.iter().map(|part| self.read(part)).collect::<String>());
    }

    /// `NAME.crt` and `NAME.key`.
    pub(crate) fn pair(&self, name: &str) -> IdentityFiles {
        IdentityFiles::new(self.path(&format!("{name}.crt")), self.path(&format!("{name}.key")))
    }

    pub(crate) fn load(&self, cert: &str, key: &str) -> Result<ServerTls, Error> {
        ServerTls::load(IdentityFiles::new(self.path(cert), self.path(key)), None)
    }

    pub(crate) fn server(&self, name: &str) -> ServerTls {
        ServerTls::load(self.pair(name), None).unwrap()
    }

    pub(crate) fn client(&self, ca: &str) -> ClientTls {
        ClientTls::with_ca_file(&self.path(ca), None).unwrap()
    }
}

pub(crate) fn block_on<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(future)
}

pub(crate) fn pipe() -> (DuplexStream, DuplexStream) {
    tokio::io::duplex(64 << 10)
}

/// Connects, and reads a byte from the server. Returns the client's name as the server sees it.
pub(crate) fn connect(
    client: &ClientTls,
    host: &str,
    server: &ServerTls,
) -> Result<Option<String>, HandshakeError> {
    let (near, far) = pipe();
    let serve = async {
        let mut stream = server.acceptor(Protocol::Grpc).accept(far).await.ok()?;
        stream.write_u8(7).await.and(stream.flush().await).unwrap();
        client_name(&stream)
    };
    let call = async {
        let byte = client.connect(host, Protocol::Grpc, near).await?.read_u8().await;
        byte.map_err(|error| HandshakeError::explain(&error).unwrap())
    };
    let (name, byte) = block_on(async { tokio::join!(serve, call) });
    assert_eq!(byte?, 7);
    Ok(name)
}

#[track_caller]
pub(crate) fn assert_says(message: impl Display, phrases: &[&str]) {
    let message = message.to_string();
    for phrase in phrases {
        assert!(message.contains(phrase), "no `{phrase}` in: {message}");
    }
}
