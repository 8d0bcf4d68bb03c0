//! Certificate files as people have them.

use std::process::Command;
use std::time::SystemTime;

use kvorum_tls::{HandshakeErrorKind as Kind, IdentityFiles};

use crate::support::{DAY, Dir, HOST, NAMES, assert_says, connect};

/// Adds `leaf.crt` and `leaf.key`, issued by `intermediate.crt`, and `fullchain.pem`.
fn with_chain() -> Dir {
    let dir = Dir::with_openssl();
    dir.issue("intermediate", "ca", "basicConstraints=critical,CA:TRUE");
    dir.issue("leaf", "intermediate", NAMES);
    dir.concat("fullchain.pem", &["leaf.crt", "intermediate.crt"]);
    dir
}

#[track_caller]
fn assert_works(dir: &Dir, cert: &str, key: &str) {
    let server = dir.load(cert, key).unwrap_or_else(|error| panic!("{error}"));
    connect(&dir.client("ca.crt"), HOST, &server).unwrap_or_else(|error| panic!("{cert}: {error}"));
    assert_eq!(server.warnings(HOST), [""; 0]);
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn keys_of_every_encoding_and_algorithm_work() {
    let dir = Dir::with_openssl();
    for (name, generate, label) in [
        ("pkcs1", "genrsa -traditional", "BEGIN RSA PRIVATE KEY"),
        ("pkcs8", "genpkey -algorithm RSA", "BEGIN PRIVATE KEY"),
        ("sec1", "ecparam -genkey -name prime256v1", "BEGIN EC PARAMETERS"),
        ("p384", "ecparam -genkey -name secp384r1", "BEGIN EC PRIVATE KEY"),
        ("p521", "genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-521", "BEGIN PRIVATE KEY"),
        ("ed25519", "genpkey -algorithm ED25519", "BEGIN PRIVATE KEY"),
    ] {
        let (cert, key) = (format!("{name}.crt"), format!("{name}.key"));
        dir.openssl(&format!("{generate} -out {key}"));
        assert_says(dir.read(&key), &[label]);
        dir.sign(name, "ca", NAMES, 2);
        assert_works(&dir, &cert, &key);
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_full_chain_works_also_with_its_key_in_one_file_and_with_crlf() {
    let dir = with_chain();
    assert_works(&dir, "fullchain.pem", "leaf.key");
    for parts in [["leaf.key", "fullchain.pem"], ["fullchain.pem", "leaf.key"]] {
        dir.concat("both.pem", &parts);
        assert_works(&dir, "both.pem", "both.pem");
    }
    dir.write("crlf.pem", dir.read("both.pem").replace('\n', "\r\n"));
    assert_works(&dir, "crlf.pem", "crlf.pem");
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn the_leaf_is_found_by_its_key() {
    let dir = with_chain();
    dir.concat("reversed.pem", &["ca.crt", "intermediate.crt", "leaf.crt"]);
    assert_works(&dir, "reversed.pem", "leaf.key");
    dir.sign("leaf", "intermediate", NAMES, -1);
    dir.concat("renewed.pem", &["leaf.crt", "fullchain.pem", "leaf.crt"]);
    assert_works(&dir, "renewed.pem", "leaf.key");
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn byte_order_marks_and_other_traces_of_editors_are_ignored() {
    let dir = with_chain();
    let parts = ["leaf.crt", "intermediate.crt", "leaf.key"].map(|name| dir.read(name));
    let utf16 = format!("\u{feff}{}", parts.concat());
    let variants: [(&str, Vec<u8>); 6] = [
        ("marks", parts.each_ref().map(|part| format!("\u{feff}{part}")).concat().into()),
        ("utf16", utf16.encode_utf16().flat_map(u16::to_le_bytes).collect()),
        ("utf16be", utf16.encode_utf16().flat_map(u16::to_be_bytes).collect()),
        ("joined", parts.each_ref().map(|part| part.trim_end()).concat().into()),
        ("indented", parts.concat().replace('\n', " \n    ").into()),
        ("annotated", parts.join("Bag Attributes\n    friendlyName: db\n").into()),
    ];
    for (name, contents) in variants {
        dir.write(name, contents);
        assert_works(&dir, name, name);
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_self_signed_certificate_works_only_for_a_client_that_has_that_file() {
    let dir = Dir::with_openssl();
    dir.self_signed("named", &format!("-addext {NAMES}"));
    dir.self_signed("nameless", "");
    dir.concat("both.pem", &["ca.crt", "named.crt", "nameless.crt"]);
    for name in ["named", "nameless"] {
        let server = dir.server(name);
        connect(&dir.client(&format!("{name}.crt")), HOST, &server).unwrap();
        connect(&dir.client("both.pem"), HOST, &server).unwrap();
        let error = connect(&dir.client("ca.crt"), HOST, &server).unwrap_err();
        assert_eq!(error.kind(), Kind::UnknownIssuer);
        assert_says(error, &["self-signed", "--tls-ca"]);
    }
    let client = dir.client("named.crt");
    let error = connect(&client, "other.example", &dir.server("named")).unwrap_err();
    assert_eq!(error.kind(), Kind::WrongName);

    dir.self_signed("named", &format!("-addext {NAMES}"));
    let error = connect(&client, HOST, &dir.server("named")).unwrap_err();
    assert_eq!(error.kind(), Kind::UnknownIssuer, "the same subject with another key");

    dir.openssl("x509 -in named.crt -signkey named.key -days -1 -out old.crt");
    let server = dir.load("old.crt", "named.key").unwrap();
    assert_eq!(connect(&dir.client("old.crt"), HOST, &server).unwrap_err().kind(), Kind::Expired);
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_missing_intermediate_makes_the_client_suggest_the_full_chain() {
    let dir = with_chain();
    let error = connect(&dir.client("ca.crt"), HOST, &dir.server("leaf")).unwrap_err();
    assert_eq!(error.kind(), Kind::UnknownIssuer);
    assert_says(error, &["fullchain.pem", "ca.crt"]);
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn an_encrypted_key_is_refused_with_the_command_that_decrypts_it() {
    let dir = with_chain();
    for command in ["pkey", "ec"] {
        dir.openssl(&format!(
            "{command} -in leaf.key -aes128 -passout pass:secret -out locked.key"
        ));
        dir.concat("locked.pem", &["fullchain.pem", "locked.key"]);
        assert_says(dir.load("locked.pem", "locked.pem").unwrap_err(), &["an encrypted key"]);
        let message = dir.load("fullchain.pem", "locked.key").unwrap_err().to_string();
        assert_says(&message, &["locked.key holds an encrypted key"]);
        let advice = message.split('`').nth(1).unwrap().strip_prefix("openssl").unwrap();
        dir.openssl(&format!("{advice} -passin pass:secret"));
        assert_works(&dir, "fullchain.pem", "decrypted.key");
    }
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_version_1_certificate_is_refused() {
    let dir = with_chain();
    // An empty configuration adds no extensions. From 3.2 on, version 1 also needs a flag.
    dir.write("empty.cnf", "[req]\ndistinguished_name=req\n");
    let help = Command::new("openssl").args(["req", "-help"]).output().unwrap();
    let help = [help.stdout, help.stderr].concat();
    let flag = if String::from_utf8_lossy(&help).contains("-x509v1") { "-x509v1" } else { "-x509" };
    dir.openssl(&format!("req {flag} -config empty.cnf -key leaf.key -subj /CN=db -out v1.pem"));
    assert_says(dir.openssl("x509 -in v1.pem -noout -text"), &["Version: 1"]);
    let error = dir.load("v1.pem", "leaf.key").unwrap_err();
    assert_says(error, &["v1.pem holds an X.509 v1 certificate", "subjectAltName"]);
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn the_key_of_another_certificate_is_refused() {
    let dir = with_chain();
    let error = dir.load("fullchain.pem", "ca.key").unwrap_err();
    assert_says(error, &["ca.key is not the key of any certificate in", "fullchain.pem; give"]);
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn a_certificate_that_clients_will_refuse_loads_with_a_warning() {
    let dir = Dir::with_openssl();
    let client = dir.client("ca.crt");
    dir.issue("nameless", "ca", "basicConstraints=CA:FALSE");
    let server = dir.server("nameless");
    let phrases = ["nameless.crt has no subject alternative name", "advertised address 10.0.0.5"];
    assert_says(server.warnings("10.0.0.5").concat(), &phrases);
    assert_says(connect(&client, HOST, &server).unwrap_err(), &["no subject alternative name"]);

    dir.issue("named", "ca", "subjectAltName=DNS:*.db.example,IP:10.0.0.5,IP:::1");
    let server = dir.server("named");
    assert_eq!(server.certificate().names(), ["*.db.example", "10.0.0.5", "::1"]);
    let remaining = server.certificate().not_after().duration_since(SystemTime::now()).unwrap();
    assert!(DAY < remaining && remaining <= 2 * DAY, "{remaining:?}");
    for host in ["N1.db.example", "10.0.0.5", "::1", "[::1]"] {
        assert_eq!(server.warnings(host), [""; 0]);
        connect(&client, host, &server).unwrap();
    }
    for host in [HOST, "10.0.0.6"] {
        assert_says(server.warnings(host).concat(), &["*.db.example, 10.0.0.5", "but not", host]);
        let error = connect(&client, host, &server).unwrap_err();
        assert_eq!(error.kind(), Kind::WrongName);
        assert_says(error, &["valid for *.db.example, 10.0.0.5, ::1", &format!("not for {host}")]);
    }

    dir.sign("named", "ca", NAMES, -1);
    let server = dir.server("named");
    assert_says(server.warnings(HOST).concat(), &["named.crt expired at 20"]);
    assert_eq!(connect(&client, HOST, &server).unwrap_err().kind(), Kind::Expired);
}

#[test]
#[ignore = "cargo xtask ci runs it"]
fn unusable_files_are_named_with_a_remedy() {
    let dir = with_chain();
    dir.openssl("x509 -in leaf.crt -outform der -out cert.der");
    dir.openssl("pkey -in leaf.key -outform der -out key.der");
    dir.openssl("genrsa -out small.key 1024");
    dir.issue("user", "ca", "extendedKeyUsage=clientAuth");
    dir.write("empty", "");
    dir.write("huge", vec![b'\n'; (1 << 20) + 1]);
    dir.write("cut", &dir.read("leaf.crt")[..200]);
    dir.write("damaged", "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n");
    dir.write("flat.key", dir.read("ca.key").replace('\n', " "));
    assert!(Command::new("mkfifo").arg(dir.path("fifo")).status().unwrap().success());
    let secret = dir.read("ca.key").lines().nth(1).unwrap().to_owned();
    for (cert, key, phrase) in [
        ("missing", "leaf.key", "missing: No such file"),
        (".", "leaf.key", "is not a regular file"),
        ("leaf.crt", "fifo", "fifo is not a regular file"),
        ("huge", "leaf.key", "huge is larger than 1 MiB"),
        ("empty", "leaf.key", "empty is empty"),
        ("leaf.crt", "empty", "empty is empty"),
        ("cut", "leaf.key", "cut is cut short"),
        ("damaged", "leaf.key", "damaged holds a damaged certificate"),
        ("leaf.key", "leaf.crt", "leaf.crt holds a certificate but no private key"),
        ("leaf.key", "leaf.key", "leaf.key holds a private key but no certificate"),
        ("request", "leaf.key", "request holds a signing request"),
        ("cert.der", "leaf.key", "`openssl x509 -inform der"),
        ("leaf.crt", "key.der", "`openssl pkey -inform der"),
        ("leaf.crt", "small.key", "use RSA with 2048 bits"),
        ("ca.crt", "flat.key", "flat.key"),
        ("user.crt", "user.key", "user.crt is not for server use"),
    ] {
        let message = dir.load(cert, key).unwrap_err().to_string();
        assert_says(&message, &[phrase]);
        assert!(!message.contains(&secret), "{message}");
    }
}

#[test]
fn a_directory_may_have_the_names_of_kubernetes_or_of_certbot() {
    let dir = Dir::new();
    let find = || IdentityFiles::in_dir(dir.path(""));
    assert_says(find().unwrap_err(), &["neither tls.crt", "kvctl cert create --dir"]);
    dir.write("fullchain.pem", "");
    assert_eq!(
        find().unwrap(),
        IdentityFiles::new(dir.path("fullchain.pem"), dir.path("privkey.pem"))
    );
    dir.write("tls.crt", "");
    assert_eq!(find().unwrap(), dir.pair("tls"));
    assert_says(IdentityFiles::in_dir(dir.path("tls.crt")).unwrap_err(), &["not a directory"]);
    assert_says(IdentityFiles::in_dir(dir.path("missing")).unwrap_err(), &["cannot read"]);
}
