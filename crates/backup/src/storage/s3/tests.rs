//! Against a scripted server on loopback. `tests/processes` uses real ones.

use std::sync::Mutex;
use std::sync::atomic::AtomicU32;

use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;

use super::role::Issuer;
use super::*;
use crate::storage::{Backend, Credentials, Storage, StorageErrorKind as Kind};
use crate::tests::marked_encodings;

pub(super) struct Mock {
    pub(super) url: String,
    /// The requests, in lower case.
    requests: Arc<Mutex<Vec<String>>>,
}

impl Mock {
    /// Sends what `respond` returns for a request, and closes the connection.
    pub(super) async fn start(mut respond: impl FnMut(&str) -> String + Send + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let requests = Arc::<Mutex<Vec<String>>>::default();
        let seen = Arc::clone(&requests);
        tokio::spawn(async move {
            loop {
                let mut stream = BufReader::new(listener.accept().await.unwrap().0);
                let mut head = String::new();
                while stream.read_line(&mut head).await.unwrap() > 2 {}
                head.make_ascii_lowercase();
                let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
                let mut body = vec![0; length.map_or(0, |length| length.parse().unwrap())];
                stream.read_exact(&mut body).await.unwrap();
                head += &String::from_utf8(body).unwrap().to_ascii_lowercase();
                let response = respond(&head);
                seen.lock().unwrap().push(head);
                let _ = stream.write_all(response.as_bytes()).await;
            }
        });
        Self { url, requests }
    }

    pub(super) fn count(&self, part: &str) -> usize {
        self.requests.lock().unwrap().iter().filter(|head| head.contains(part)).count()
    }

    fn storage(&self, credentials: Credentials, max_attempts: u32) -> Storage {
        self.storage_with(credentials, &[("AWS_MAX_ATTEMPTS", &max_attempts.to_string())])
    }

    pub(super) fn bucket(&self, credentials: Credentials) -> Arc<Bucket> {
        let Backend::Bucket(bucket) = self.storage(credentials, 1).0 else { panic!("no bucket") };
        bucket
    }

    /// The bucket, STS and the metadata service are all this mock.
    fn storage_with(&self, credentials: Credentials, variables: &[(&str, &str)]) -> Storage {
        let variable = |name: &str| match name {
            "AWS_ENDPOINT_URL" | "AWS_EC2_METADATA_SERVICE_ENDPOINT" => Some(self.url.clone()),
            "AWS_ACCESS_KEY_ID" => Some("id".to_owned()),
            "AWS_SECRET_ACCESS_KEY" | "AWS_SESSION_TOKEN" => Some("hidden".to_owned()),
            _ => variables.iter().find(|(key, _)| *key == name).map(|(_, value)| (*value).into()),
        };
        let options = StorageOptions { credentials, ..StorageOptions::default() };
        // Checked before any request, so that a bug in the settings cannot send one elsewhere.
        let settings = Settings::resolve(&options, &variable).unwrap();
        assert_eq!(settings.endpoint, self.url);
        match settings.credentials {
            Source::Keys(_) => {}
            Source::Metadata { endpoint: url }
            | Source::Role(Issuer::WebIdentity { sts: url, .. })
            | Source::Role(Issuer::Container { url, .. }) => {
                assert_eq!(url.trim_end_matches('/'), self.url);
            }
        }
        Storage::open_in(&"s3://b/p".parse().unwrap(), &options, &variable).unwrap()
    }
}

/// `status` may be followed by header lines.
pub(super) fn response(status: &str, body: &str) -> String {
    let length = body.len();
    format!("HTTP/1.1 {status}\r\nConnection: close\r\nContent-Length: {length}\r\n\r\n{body}")
}

pub(super) fn container_keys(id: &str) -> String {
    let keys = serde_json::json!({
        "AccessKeyId": id,
        "SecretAccessKey": "s",
        "Token": "t",
        "Expiration": "2999-01-01T00:00:00Z",
    });
    response("200 OK", &keys.to_string())
}

fn sts_keys() -> String {
    let body = "<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials>\
                <AccessKeyId>sts-id</AccessKeyId><SecretAccessKey>s</SecretAccessKey>\
                <SessionToken>t</SessionToken><Expiration>2999-01-01T00:00:00Z</Expiration>\
                </Credentials></AssumeRoleWithWebIdentityResult>\
                </AssumeRoleWithWebIdentityResponse>";
    response("200 OK", body)
}

/// A page of the folder `f`, with `elements` before the objects.
fn page(elements: &str, names: &[&str]) -> String {
    let mut body = format!("<ListBucketResult>{elements}");
    for name in names {
        body += &format!(
            "<Contents><Key>p/f/{name}</Key><LastModified>2026-01-01T00:00:00.000Z</LastModified>\
             <Size>1</Size></Contents>"
        );
    }
    response("200 OK", &(body + "</ListBucketResult>"))
}

fn error(status: &str, code: &str) -> String {
    response(status, &format!("<Error>\n<Code>{code}</Code>\n<Token>hidden</Token></Error>"))
}

#[tokio::test]
async fn a_refusal_is_one_line_and_is_not_retried() {
    let moved = "301 Moved\r\nx-amz-bucket-region: eu-west-1";
    let explained = |status, code: &str, message: &str| {
        response(status, &format!("<Error><Code>{code}</Code><Message>{message}</Message></Error>"))
    };
    let huge = "HTTP/1.1 200 OK\r\nContent-Length: 300000000\r\n\r\n";
    for (answer, kind, hint) in [
        (error("403 No", "SignatureDoesNotMatch"), Kind::Denied, "credentials in the environment"),
        (error("403 No", "AccessDenied"), Kind::Denied, "s3:GetObject"),
        (explained("403 No", "AccessDenied", "no\n&quot;kms:X&quot;"), Kind::Denied, "no 'kms:X'"),
        (explained("400 No", "KMS.DisabledException", "key is off"), Kind::Other, "key is off"),
        (explained("400 No", "InvalidToken", "hidden"), Kind::Denied, "(InvalidToken)"),
        (huge.to_owned(), Kind::TooLarge, "256 MiB"),
        (error("400 No", "ExpiredToken"), Kind::Denied, "renew"),
        (error("404 No", "NoSuchBucket"), Kind::Usage, "the bucket b does not exist"),
        (error("404 No", "NoSuchKey"), Kind::NotFound, "s3://b/p/f/x: it does not exist"),
        (error(moved, "PermanentRedirect"), Kind::Usage, "--s3-region eu-west-1"),
        (response("400 No", "<html>\n</html>"), Kind::Usage, "check the endpoint"),
    ] {
        let mock = Mock::start(move |_| answer.clone()).await;
        let storage = mock.storage(Credentials::Auto, 100);
        let error = storage.get("f/x").await.unwrap_err();
        assert_eq!((error.kind(), mock.count("get /b/p/f/x ")), (kind, 1), "{error}");
        assert!(error.to_string().contains(hint), "{error}");
        let shown = format!("{error:?} {storage:?}");
        assert!(!shown.contains("hidden") && !shown.contains('<'), "{shown}");
    }
}

#[tokio::test]
async fn uploads_have_a_checksum_only_if_the_bucket_requires_one() {
    for (is_required, requests) in [(true, 3), (false, 2)] {
        let mock = Mock::start(move |head| {
            if head.contains("\nx-amz-checksum-sha256:") == is_required {
                response("200 OK\r\nETag: 1", "")
            } else {
                error("400 No", "InvalidRequest")
            }
        })
        .await;
        let storage = mock.storage(Credentials::Auto, 1);
        for name in ["x", "y"] {
            storage.put(name, Bytes::new()).await.unwrap();
        }
        assert_eq!(mock.count("put /"), requests);
    }
}

#[tokio::test]
async fn a_web_page_is_not_an_empty_bucket() {
    let mock = Mock::start(|_| response("200 OK", "<html><body>Sign in</body></html>")).await;
    let error = mock.storage(Credentials::Auto, 1).list("f").await.unwrap_err();
    assert!(error.to_string().contains("check the endpoint"), "{error}");
}

#[tokio::test]
async fn a_503_and_a_broken_connection_are_retried() {
    let count = AtomicU32::new(0);
    let mock = Mock::start(move |_| match count.fetch_add(1, Relaxed) {
        0 | 4 => response("200 OK", "data"),
        2 => String::new(),
        3 => response("200 OK", "data").replace("data", "da"),
        _ => error("503 No", "SlowDown"),
    })
    .await;
    let storage = mock.storage(Credentials::Auto, 4);
    for _ in 0..2 {
        assert_eq!(storage.get("x").await.unwrap(), "data");
    }
    let error = storage.get("x").await.unwrap_err();
    assert_eq!((error.kind(), mock.count("get ")), (Kind::Unavailable, 9), "{error}");
}

#[tokio::test]
async fn a_server_without_ranges_sends_each_object_once() {
    let wrong_range = response("206 Part\r\nContent-Range: bytes 0-1/10", "01");
    let failures = [error("500 No", "InternalError"), error("501 No", "NotImplemented")];
    for ranged in [response("200 OK", "0123456789"), wrong_range].into_iter().chain(failures) {
        let whole = response("200 OK", "0123456789");
        let respond =
            move |head: &str| if head.contains("\nrange:") { &ranged } else { &whole }.clone();
        let mock = Mock::start(respond).await;
        let storage = mock.storage(Credentials::Auto, 1);
        for (range, part) in [(2..5, "234"), (8..20, "89"), (20..30, "")] {
            assert_eq!(storage.get_range("x", range).await.unwrap(), part);
        }
        let (a, b) = tokio::join!(storage.get_range("y", 0..1), storage.get_range("y", 1..2));
        assert_eq!([a.unwrap(), b.unwrap()], ["0", "1"]);
        assert_eq!(["\nrange:", "/x ", "/y "].map(|part| mock.count(part)), [2, 3, 1]);
        storage.delete("y").await.unwrap();
        storage.get_range("y", 0..1).await.unwrap();
        assert_eq!(mock.count("get /b/p/y "), 2, "a deleted object stays in the cache");
    }
}

#[tokio::test]
async fn one_failed_range_does_not_end_ranged_reads() {
    let count = AtomicU32::new(0);
    let mock = Mock::start(move |head| match count.fetch_add(1, Relaxed) {
        0 => error("500 No", "InternalError"),
        _ if head.contains("bytes=2-4") => {
            response("206 Part\r\nContent-Range: bytes 2-4/9", "234")
        }
        _ if head.contains("bytes=") => error("416 No", "InvalidRange"),
        _ => response("200 OK", "012345678"),
    })
    .await;
    let storage = mock.storage(Credentials::Auto, 1);
    assert_eq!(storage.get_range("x", 2..5).await.unwrap(), "234");
    assert_eq!(storage.get_range("y", 2..5).await.unwrap(), "234");
    assert_eq!(storage.get_range("y", 9..12).await.unwrap(), "");
    assert_eq!(mock.count("get ") - mock.count("\nrange:"), 1);
}

#[tokio::test]
async fn the_metadata_service_is_asked_only_for_instance_credentials() {
    let keys = r#"{"AccessKeyId": "role-id", "SecretAccessKey": "s", "Token": "t",
                   "Expiration": "2999-01-01T00:00:00Z"}"#;
    let respond =
        move |head: &str| response("200 OK", if head.contains("/role ") { keys } else { "role" });
    let mock = Mock::start(respond).await;
    mock.storage(Credentials::Auto, 1).get("x").await.unwrap();
    assert_eq!(["/latest/", "credential=id/"].map(|part| mock.count(part)), [0, 1]);
    mock.storage(Credentials::Instance, 1).get("x").await.unwrap();
    assert_eq!(["/latest/", "credential=role-id/"].map(|part| mock.count(part)), [3, 1]);

    let without_role = Mock::start(|_| response("404 No", "")).await;
    let error = without_role.storage(Credentials::Instance, 1).get("x").await.unwrap_err();
    assert_eq!(error.kind(), Kind::Denied, "{error}");
}

#[tokio::test]
async fn only_no_such_key_means_that_an_object_is_missing() {
    for answer in [response("404 No", "404 page not found"), error("404 No", "NoSuchRoute")] {
        let mock = Mock::start(move |_| answer.clone()).await;
        let storage = mock.storage(Credentials::Auto, 1);
        assert!(!storage.get("x").await.unwrap_err().is_not_found());
        assert!(!storage.get_range("x", 0..1).await.unwrap_err().is_not_found());
        storage.exists("x").await.unwrap_err();
        storage.delete("x").await.unwrap_err();
    }
    let mock = Mock::start(|_| error("404 No", "NoSuchKey")).await;
    let storage = mock.storage(Credentials::Auto, 1);
    assert!(!storage.exists("x").await.unwrap());
    storage.delete("x").await.unwrap();
}

#[tokio::test]
async fn passing_failures_are_retried_whatever_their_status() {
    let token = tempfile::NamedTempFile::new().unwrap();
    let variables =
        [("AWS_WEB_IDENTITY_TOKEN_FILE", token.path().to_str().unwrap()), ("AWS_ROLE_ARN", "role")];
    for (method, failure) in [
        ("post ", error("400 No", "Throttling")),
        ("post ", error("400 No", "IDPCommunicationError")),
        ("put ", error("400 No", "ThrottlingException")),
        ("put ", error("400 No", "BadDigest")),
        ("put ", response("404 No", "404 page not found")),
    ] {
        let mut failure = Some(failure);
        let mock =
            Mock::start(move |request| match failure.take_if(|_| request.starts_with(method)) {
                Some(failure) => failure,
                None if request.starts_with("post ") => sts_keys(),
                None => response("200 OK\r\nETag: 1", ""),
            })
            .await;
        mock.storage_with(Credentials::Instance, &variables).put("x", "x".into()).await.unwrap();
        assert_eq!(mock.count(method), 2);
    }
}

const TRUNCATED: &str = "<IsTruncated>true</IsTruncated>";

#[tokio::test]
async fn a_listing_follows_a_token_a_marker_or_the_last_key() {
    for (elements, cursor) in [
        ("<NextContinuationToken>a+b=</NextContinuationToken>", "&continuation-token=a%2bb%3d&"),
        ("<NextMarker>p/f/b0</NextMarker>", "?marker=p%2ff%2fb0&"),
        ("", "?marker=p%2ff%2fb&"),
    ] {
        let first = page(&format!("{TRUNCATED}{elements}"), &["", "a", "b"]);
        let respond = move |request: &str| {
            if request.contains(cursor) { page("", &["c"]) } else { first.clone() }
        };
        let mock = Mock::start(respond).await;
        let listed = mock.storage(Credentials::Auto, 1).list("f").await.unwrap();
        assert_eq!(Vec::from_iter(listed.iter().map(|object| &object.name)), ["a", "b", "c"]);
    }
}

#[tokio::test]
async fn a_listing_that_cannot_be_continued_is_an_error() {
    for names in [&[][..], &["a"]] {
        let mock = Mock::start(|_| page(TRUNCATED, names)).await;
        let error = mock.storage(Credentials::Auto, 1).list("f").await.unwrap_err();
        assert!(error.to_string().contains("the listing is incomplete"), "{error}");
    }
}

#[tokio::test]
async fn a_token_file_is_read_in_any_encoding_and_without_its_newline() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let path = file.path().to_str().unwrap();
    for saved in marked_encodings("a+token\r\n") {
        std::fs::write(path, saved).unwrap();
        let respond = |request: &str| {
            if request.starts_with("post ") { sts_keys() } else { container_keys("pod-id") }
        };
        let mock = Mock::start(respond).await;
        let web = [("AWS_WEB_IDENTITY_TOKEN_FILE", path), ("AWS_ROLE_ARN", "role")];
        mock.storage_with(Credentials::Instance, &web).get("x").await.unwrap();
        assert!(mock.requests.lock().unwrap()[0].ends_with("&webidentitytoken=a%2btoken"));
        assert_eq!(mock.count("credential=sts-id/"), 1);

        let container = [
            ("AWS_CONTAINER_CREDENTIALS_FULL_URI", mock.url.as_str()),
            ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", path),
            ("AWS_CONTAINER_AUTHORIZATION_TOKEN", "overridden"),
        ];
        mock.storage_with(Credentials::Instance, &container).get("x").await.unwrap();
        assert_eq!(mock.count("authorization: a+token\r\n"), 1);
        assert_eq!(mock.count("credential=pod-id/"), 1);
    }
}

#[tokio::test]
async fn a_container_has_a_token_in_a_variable_or_none_and_invalid_ones_are_errors() {
    let get = async |mock: &Mock, token: &str| {
        let variables = [
            ("AWS_CONTAINER_CREDENTIALS_FULL_URI", mock.url.as_str()),
            ("AWS_CONTAINER_AUTHORIZATION_TOKEN", token),
        ];
        mock.storage_with(Credentials::Instance, &variables).get("x").await
    };
    let mock = Mock::start(|_| container_keys("pod-id")).await;
    get(&mock, "").await.unwrap();
    assert!(!mock.requests.lock().unwrap()[0].contains("authorization"));
    get(&mock, "Basic abc").await.unwrap();
    assert_eq!(mock.count("authorization: basic abc\r\n"), 1);

    let error = get(&mock, "hidden\nline").await.unwrap_err().to_string();
    assert!(error.contains("line break") && !error.contains("hidden"), "{error}");
    let broken = Mock::start(|_| container_keys("two\nlines")).await;
    let error = get(&broken, "").await.unwrap_err().to_string();
    assert!(error.contains("invalid characters"), "{error}");
}
