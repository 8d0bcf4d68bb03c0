//! An S3-compatible server on loopback: one SeaweedFS for the whole test process, and a prefix in
//! its bucket for each test. Tests inspect objects through the filer, which needs no signatures.

mod proxy;
mod rclone;

use std::io::{BufReader, Read, Write};
use std::net::{Shutdown, TcpStream};
use std::process::{Child, Command, Stdio};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU32, Ordering};

pub(crate) use self::proxy::S3Proxy;
pub(crate) use self::rclone::Rclone;
use xtask::process::http::Response;

use super::{WAIT_TIMEOUT, free_port, missing, wait_for};

const BUCKET: &str = "backups";

/// Runs a server until standard input closes, which happens however the tests end, and then removes
/// its files. Leaves the file `exited` if the server stops by itself.
const SUPERVISOR: &str = r#"
trap '' HUP INT TERM
(sh -c 'echo $$ >pid; exec "$@"' server "$@" >log 2>&1; : >exited) &
read -r _
[ -e exited ] || kill -KILL "$(cat pid)"
wait
rm -rf "$0" $SOCKETS
"#;

/// An empty location in a bucket.
pub(crate) struct Bucket {
    server: &'static Server,
    prefix: String,
}

impl Bucket {
    pub(crate) const ACCESS_KEY: &str = "test-access-key";
    pub(crate) const SECRET_KEY: &str = "test-secret-key";

    /// Needs SeaweedFS.
    pub(crate) fn create() -> Self {
        static SERVER: OnceLock<Server> = OnceLock::new();
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let server = SERVER.get_or_init(Server::start);
        Self { server, prefix: format!("test-{}", NEXT.fetch_add(1, Ordering::Relaxed)) }
    }

    pub(crate) fn location(&self) -> String {
        format!("s3://{BUCKET}/{}", self.prefix)
    }

    /// Gives `command` this server's endpoint and keys, and hides the user's own AWS settings.
    pub(crate) fn configure(&self, command: &mut Command) {
        configure(command, &format!("http://127.0.0.1:{}", self.server.s3));
    }

    /// The names and sizes of the objects in and below `folder`, which may be `""`.
    pub(crate) fn list(&self, folder: &str) -> Vec<(String, u64)> {
        self.server
            .objects(format!("/buckets/{BUCKET}/{}/{folder}", self.prefix).trim_end_matches('/'))
    }

    pub(crate) fn read(&self, name: &str) -> Vec<u8> {
        let (status, body) = self.filer("GET", name, b"");
        assert_eq!(status, 200, "reading {name}");
        body
    }

    pub(crate) fn write(&self, name: &str, data: &[u8]) {
        assert_eq!(self.filer("PUT", name, data).0, 201, "writing {name}");
    }

    pub(crate) fn delete(&self, name: &str) {
        assert_eq!(self.filer("DELETE", name, b"").0, 204, "deleting {name}");
    }

    fn filer(&self, method: &str, name: &str, body: &[u8]) -> (u16, Vec<u8>) {
        let path = format!("/buckets/{BUCKET}/{}/{name}", self.prefix);
        http(self.server.filer, method, &path, body).expect("SeaweedFS does not respond")
    }
}

struct Server {
    s3: u16,
    filer: u16,
    _supervisor: Child,
}

impl Server {
    fn objects(&self, path: &str) -> Vec<(String, u64)> {
        let (status, body) =
            http(self.filer, "GET", &format!("{path}/?limit=100000"), b"").unwrap();
        if status == 404 {
            return Vec::new();
        }
        let listing: serde_json::Value = serde_json::from_slice(&body).unwrap();
        let mut objects = Vec::new();
        for entry in listing["Entries"].as_array().into_iter().flatten() {
            let path = entry["FullPath"].as_str().unwrap();
            let (_, name) = path.rsplit_once('/').unwrap();
            let is_folder = entry["Mode"].as_u64().unwrap() & (1 << 31) != 0;
            if is_folder {
                let below = self.objects(path).into_iter();
                objects.extend(below.map(|(inner, size)| (format!("{name}/{inner}"), size)));
            } else {
                objects.push((name.to_owned(), entry["FileSize"].as_u64().unwrap()));
            }
        }
        objects
    }

    fn start() -> Self {
        if Command::new("weed").arg("version").output().is_err() {
            missing("SeaweedFS (weed)");
        }
        // Another process may take a port first.
        (0..3).find_map(|_| Self::try_start()).expect("SeaweedFS does not start")
    }

    fn try_start() -> Option<Self> {
        let directory = tempfile::tempdir().unwrap().keep();
        let identity = serde_json::json!({"identities": [{
            "name": "tests",
            "credentials": [{"accessKey": Bucket::ACCESS_KEY, "secretKey": Bucket::SECRET_KEY}],
            "actions": ["Admin", "Read", "Write", "List"],
        }]});
        std::fs::write(directory.join("s3.json"), identity.to_string()).unwrap();
        let mut command = Command::new("sh");
        command.args(["-c", SUPERVISOR]).arg(&directory).current_dir(&directory);
        isolate(&mut command);
        let flags = "weed server -ip=127.0.0.1 -ip.bind=127.0.0.1 -dir=. -master.telemetry=false \
                     -master.peers=none -master.volumeSizeLimitMB=1024 -volume.max=100 \
                     -volume.minFreeSpace=0 -filer -filer.localSocket=filer.sock -s3 \
                     -s3.config=s3.json -s3.localSocket=s3.sock -s3.port.iceberg=0";
        command.args(flags.split_whitespace());
        // SeaweedFS puts a socket for each gRPC port into /tmp, and has no flag to move it.
        let mut sockets = Vec::new();
        let [_, _, filer, s3] = ["master", "volume", "filer", "s3"].map(|part| {
            let (port, grpc) = (free_port(), free_port());
            command.arg(format!("-{part}.port={port}"));
            command.arg(format!("-{part}.port.grpc={grpc}"));
            sockets.push(format!("/tmp/seaweedfs-{part}-grpc-{grpc}.sock"));
            port
        });
        command.env("SOCKETS", sockets.join(" "));
        command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        let mut supervisor = command.spawn().unwrap();
        // The first write creates the bucket. The second waits until the master has warmed up,
        // which takes 15 seconds and has no flag.
        let is_written = |name| {
            let response = http(filer, "PUT", &format!("/buckets/{BUCKET}/{name}"), &[0; 4096]);
            response.is_some_and(|(status, _)| status == 201)
        };
        let is_ready = || {
            http(s3, "GET", "/status", b"").is_some() && is_written("first") && is_written("second")
        };
        let has_started = wait_for("SeaweedFS accepts writes", || {
            if directory.join("exited").exists() { Some(false) } else { is_ready().then_some(true) }
        });
        if !has_started {
            println!("{}", std::fs::read_to_string(directory.join("log")).unwrap());
            supervisor.wait().unwrap();
            return None;
        }
        Some(Self { s3, filer, _supervisor: supervisor })
    }
}

/// Gives `command` the test keys and `endpoint`, which is on loopback, and no other AWS settings.
fn configure(command: &mut Command, endpoint: &str) {
    isolate(command);
    command
        .env("AWS_ENDPOINT_URL", endpoint)
        .env("AWS_ACCESS_KEY_ID", Bucket::ACCESS_KEY)
        .env("AWS_SECRET_ACCESS_KEY", Bucket::SECRET_KEY);
}

fn isolate(command: &mut Command) {
    for (variable, _) in std::env::vars_os() {
        let name = variable.to_string_lossy().to_ascii_uppercase();
        if name.starts_with("AWS_") || name.ends_with("_PROXY") {
            command.env_remove(variable);
        }
    }
    command
        .env("AWS_SHARED_CREDENTIALS_FILE", "/dev/null")
        .env("AWS_CONFIG_FILE", "/dev/null")
        .env("AWS_EC2_METADATA_DISABLED", "true");
}

/// The status and body of a response. HTTP/1.0, so that the body is not chunked.
fn http(port: u16, method: &str, path: &str, body: &[u8]) -> Option<(u16, Vec<u8>)> {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).ok()?;
    stream.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    let head = format!(
        "{method} {path} HTTP/1.0\r\nAccept: application/json\r\nContent-Length: {}\r\n\r\n",
        body.len()
    );
    stream.write_all(&[head.as_bytes(), body].concat()).ok()?;
    let mut reader = BufReader::new(&stream);
    let mut response = Response::read(&mut reader).ok()?;
    if !response.headers.contains_key("content-length") {
        // SeaweedFS may wait for the client to close first.
        let _ = stream.shutdown(Shutdown::Write);
        reader.read_to_end(&mut response.body).ok()?;
    }
    Some((response.status, response.body))
}
