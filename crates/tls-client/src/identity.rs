//! A certificate chain with its private key: where the files are, and whether they belong together.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::server::ParsedCertificate;
use rustls::sign::{CertifiedKey, SingleCertAndKey};

use crate::pem::PemFile;
use crate::{CertificateInfo, Error, PROVIDER};

/// The file names of Kubernetes, cert-manager and `kvctl cert create`, then of certbot.
const NAMES_IN_DIR: [(&str, &str); 2] = [("tls.crt", "tls.key"), ("fullchain.pem", "privkey.pem")];

/// The paths of a certificate chain and of its private key, both in PEM format.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IdentityFiles {
    cert: PathBuf,
    key: PathBuf,
}

impl IdentityFiles {
    /// Names the two files, which may be the same one.
    pub fn new(cert: impl Into<PathBuf>, key: impl Into<PathBuf>) -> Self {
        Self { cert: cert.into(), key: key.into() }
    }

    /// Finds `tls.crt` and `tls.key` in `dir`, or else `fullchain.pem` and `privkey.pem`.
    ///
    /// Symbolic links are not resolved, so a reload follows them again.
    ///
    /// # Errors
    ///
    /// If `dir` is not a directory, or holds neither certificate file.
    pub fn in_dir(dir: impl AsRef<Path>) -> Result<Self, Error> {
        let dir = dir.as_ref();
        let metadata = dir.metadata().map_err(|cause| Error::Read { path: dir.into(), cause })?;
        if !metadata.is_dir() {
            let problem = "is not a directory; give the directory that holds certificate and key";
            return Err(Error::unusable(dir, problem));
        }
        for (cert, key) in NAMES_IN_DIR {
            let path = dir.join(cert);
            if path.try_exists().map_err(|cause| Error::Read { path: path.clone(), cause })? {
                return Ok(Self::new(path, dir.join(key)));
            }
        }
        let problem = format!(
            "holds neither tls.crt and tls.key nor fullchain.pem and privkey.pem; create them \
             with `kvctl cert create --dir {} HOST`",
            dir.display()
        );
        Err(Error::unusable(dir, problem))
    }

    /// The file with the certificate chain.
    pub fn cert(&self) -> &Path {
        &self.cert
    }

    /// The file with the private key.
    pub fn key(&self) -> &Path {
        &self.key
    }
}

/// A private key, and a chain that starts with that key's certificate.
#[doc(hidden)]
pub struct Identity {
    pub certified: Arc<CertifiedKey>,
    pub leaf: CertificateInfo,
}

impl Identity {
    pub fn read(files: &IdentityFiles) -> Result<Self, Error> {
        Self::parse(&PemFile::read(files.cert())?, &PemFile::read(files.key())?)
    }

    pub fn parse(cert: &PemFile, key: &PemFile) -> Result<Self, Error> {
        // The key comes first: in a combined file, an encrypted key looks like damaged PEM.
        let signer = PROVIDER.key_provider.load_private_key(key.private_key()?).map_err(|_| {
            key.unusable(
                "holds a damaged key, or one of an unsupported type; use RSA with 2048 bits or \
                 more, ECDSA with P-256, P-384 or P-521, or Ed25519",
            )
        })?;
        let public_key = signer.public_key().map(|key| key.to_vec());
        let mut chain = cert.certificates()?;
        let parsed = chain.iter().map(CertificateInfo::parse).collect::<Option<Vec<_>>>();
        let parsed =
            parsed.ok_or_else(|| cert.unusable("holds a damaged certificate; copy it again"))?;
        // A renewal may have been appended to its predecessor, with the same key.
        let leaf = (parsed.iter().filter(|each| Some(&each.public_key) == public_key.as_ref()))
            .max_by_key(|each| each.not_after())
            .ok_or_else(|| {
                key.unusable(format!(
                    "is not the key of any certificate in {}; give the key that the certificate \
                     was issued for",
                    cert.path().display()
                ))
            })?;
        check_format(leaf, cert)?;
        let mut others = parsed.iter().map(|each| each.public_key != leaf.public_key);
        chain.retain(|_| others.next() == Some(true));
        chain.insert(0, leaf.der.clone());
        Ok(Self { certified: Arc::new(CertifiedKey::new(chain, signer)), leaf: leaf.clone() })
    }

    pub fn resolver(&self) -> Arc<SingleCertAndKey> {
        Arc::new(Arc::clone(&self.certified).into())
    }
}

fn check_format(leaf: &CertificateInfo, file: &PemFile) -> Result<(), Error> {
    if !leaf.is_version_3 {
        return Err(file.unusable(
            "holds an X.509 v1 certificate, which clients refuse; issue it again with a \
             subjectAltName extension (`openssl x509 -req -extfile`), or use `kvctl cert create`",
        ));
    }
    ParsedCertificate::try_from(&leaf.der).map(drop).map_err(|error| {
        file.unusable(format!(
            "holds a certificate that clients refuse ({error}); issue it again, or use `kvctl \
             cert create`"
        ))
    })
}
