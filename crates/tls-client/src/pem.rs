//! Reads PEM files, and tolerates what editors, shells and `cat` do to them.

use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};

use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use crate::Error;

/// Several times the size of an operating system's bundle of root certificates.
const MAX_FILE_BYTES: u64 = 1 << 20;

/// The text of one file. It may hold a private key, so it is not `Debug`.
#[doc(hidden)]
pub struct PemFile {
    path: PathBuf,
    text: String,
}

impl PemFile {
    pub fn read(path: &Path) -> Result<Self, Error> {
        let unreadable = |cause| Error::Read { path: path.to_owned(), cause };
        // Checked before opening, which would block on a named pipe.
        if !fs::metadata(path).map_err(unreadable)?.is_file() {
            return Err(Error::unusable(path, "is not a regular file; give a PEM file"));
        }
        let mut bytes = Vec::new();
        let file = File::open(path).map_err(unreadable)?;
        file.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes).map_err(unreadable)?;
        if bytes.len() as u64 > MAX_FILE_BYTES {
            let problem = "is larger than 1 MiB; give a PEM file with only certificates or a key";
            return Err(Error::unusable(path, problem));
        }
        // A byte-order mark overrides UTF-8: PowerShell's `>` writes UTF-16.
        let (text, ..) = encoding_rs::UTF_8.decode(&bytes);
        Ok(Self { path: path.to_owned(), text: normalize(&text) })
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn digest(&self) -> blake3::Hash {
        blake3::hash(self.text.as_bytes())
    }

    /// All certificates in the file: at least one.
    pub fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, Error> {
        let found = CertificateDer::pem_slice_iter(self.text.as_bytes());
        let found = found.collect::<Result<Vec<_>, _>>().map_err(|error| self.damaged(&error))?;
        if !found.is_empty() {
            return Ok(found);
        }
        let path = self.path.display();
        Err(self.unusable(if self.text.contains("PRIVATE KEY-----") {
            "holds a private key but no certificate; are the two files swapped?".to_owned()
        } else if self.text.contains("CERTIFICATE REQUEST-----") {
            "holds a signing request; give the certificate that the CA issued for it".to_owned()
        } else if self.text.is_empty() {
            "is empty; give a certificate in PEM format".to_owned()
        } else {
            format!(
                "holds no PEM certificate; convert DER with `openssl x509 -inform der -in {path} \
                 -out tls.crt`, or PKCS#12 with `openssl pkcs12 -in {path} -nokeys -out tls.crt`"
            )
        }))
    }

    /// The first private key in the file.
    pub fn private_key(&self) -> Result<PrivateKeyDer<'static>, Error> {
        let path = self.path.display();
        if self.text.contains("BEGIN ENCRYPTED PRIVATE KEY") || self.text.contains("4,ENCRYPTED") {
            return Err(self.unusable(format!(
                "holds an encrypted key; decrypt it with `openssl pkey -in {path} -out \
                 decrypted.key`, and give that file"
            )));
        }
        PrivateKeyDer::from_pem_slice(self.text.as_bytes()).map_err(|error| match error {
            pem::Error::NoItemsFound if self.text.contains("BEGIN CERTIFICATE") => {
                self.unusable("holds a certificate but no private key; are the two files swapped?")
            }
            pem::Error::NoItemsFound if self.text.is_empty() => {
                self.unusable("is empty; give a private key in PEM format")
            }
            pem::Error::NoItemsFound => self.unusable(format!(
                "holds no PEM private key; convert DER with `openssl pkey -inform der -in {path} \
                 -out tls.key`, or PKCS#12 with `openssl pkcs12 -in {path} -nocerts -nodes -out \
                 tls.key`"
            )),
            other => self.damaged(&other),
        })
    }

    pub fn unusable(&self, problem: impl Into<String>) -> Error {
        Error::unusable(&self.path, problem)
    }

    /// The parser's own message is not used, because it may quote a line of a key.
    fn damaged(&self, error: &pem::Error) -> Error {
        self.unusable(match error {
            pem::Error::MissingSectionEnd { .. } => "is cut short (no END line); copy it again",
            _ => "is not valid PEM; copy it again",
        })
    }
}

/// Removes byte-order marks and indentation, and separates files that were joined without a
/// newline.
fn normalize(text: &str) -> String {
    let text = text.replace('\u{feff}', "").replace("----------BEGIN", "-----\n-----BEGIN");
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
    lines.flat_map(|line| [line, "\n"]).collect()
}
