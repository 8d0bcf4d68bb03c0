//! A directory with a CA, the certificates that it issued, and a cluster key.

mod files;
pub(crate) mod params;

use std::fmt;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use kvorum_tls_client::internal::{Identity, PemFile};
use rcgen::{CertificateParams, Issuer, KeyPair};
use rustls::RootCertStore;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::WebPkiClientVerifier;

use crate::{CertificateInfo, Error, IdentityFiles, PROVIDER};

const CA_VALIDITY: Duration = Duration::from_hours(10 * 365 * 24);

/// Certificates are valid from a little earlier, for machines whose clocks are behind.
const BACKDATING: Duration = Duration::from_hours(1);

/// A directory with `ca.crt`, `ca.key` and `cluster.key`, in which certificates can be issued.
///
/// New keys are ECDSA P-256, which every client supports, and their files have mode 0600.
pub struct CertificateDir {
    dir: PathBuf,
    issuer: Issuer<'static, KeyPair>,
    ca: Identity,
    created: Vec<PathBuf>,
}

/// A certificate that was written, with its key.
#[derive(Clone, Debug)]
pub struct Issued {
    files: IdentityFiles,
    certificate: CertificateInfo,
}

impl CertificateDir {
    /// Creates the directory, a CA that is valid for ten years, and a cluster key, unless they
    /// exist. It never overwrites a file.
    ///
    /// # Errors
    ///
    /// If a file cannot be written, the existing CA is unusable, or the directory holds a
    /// certificate from elsewhere, which issuing would overwrite.
    pub fn open(dir: impl Into<PathBuf>) -> Result<Self, Error> {
        let mut opened = Self::open_ca(dir)?;
        let _lock = files::lock(&opened.dir)?;
        opened.create_cluster_key()?;
        Ok(opened)
    }

    /// Like [`Self::open`], but creates a cluster key only along with a new CA. The cluster of an
    /// existing CA may have its key elsewhere, and a node that gets another one is cut off.
    ///
    /// # Errors
    ///
    /// As [`Self::open`].
    pub fn open_ca(dir: impl Into<PathBuf>) -> Result<Self, Error> {
        let dir = dir.into();
        let _lock = files::lock(&dir)?;
        let created = create_ca(&dir)?;
        let (cert, key) =
            (PemFile::read(&dir.join("ca.crt"))?, PemFile::read(&dir.join("ca.key"))?);
        let ca = Identity::parse(&cert, &key)?;
        let problem = (!ca.leaf.is_ca).then(|| "is not the certificate of a CA".to_owned());
        if let Some(problem) = problem.or_else(|| ca.leaf.validity_problem(SystemTime::now())) {
            return Err(cert.unusable(format!("{problem}; for a new CA, use another directory")));
        }
        let issuer = Issuer::from_ca_cert_der(&ca.leaf.der, key_pair(&key)?).map_err(|error| {
            cert.unusable(format!("cannot issue certificates ({error}); use another directory"))
        })?;
        let is_new = created.contains(&dir.join("ca.key"));
        let mut opened = Self { dir, issuer, ca, created };
        if is_new {
            opened.create_cluster_key()?;
        }
        Ok(opened)
    }

    /// Checks names as [`Self::issue_server`] and [`Self::issue_client`] do, without writing.
    ///
    /// # Errors
    ///
    /// For the first name that is not valid.
    pub fn check_names(hosts: &[String], users: &[String]) -> Result<(), Error> {
        hosts.iter().try_for_each(|host| params::host(host).map(drop))?;
        users.iter().try_for_each(|user| params::client(user).map(drop))
    }

    /// The CA's certificate, for clients.
    pub fn ca_file(&self) -> PathBuf {
        self.dir.join("ca.crt")
    }

    /// The cluster key, for nodes: 64 hexadecimal digits.
    pub fn cluster_key_file(&self) -> PathBuf {
        self.dir.join("cluster.key")
    }

    /// The files that [`Self::open`] created, because they were missing.
    pub fn created(&self) -> &[PathBuf] {
        &self.created
    }

    /// Writes or replaces `tls.crt` and `tls.key`, for host names, wildcards and IP addresses. The
    /// certificate expires after `valid_for`, or with the CA if that is sooner.
    ///
    /// # Errors
    ///
    /// If there is no host, a host is not valid, the certificate would not chain to the CA, or a
    /// file cannot be written.
    pub fn issue_server(
        &self,
        hosts: &[impl AsRef<str>],
        valid_for: Duration,
    ) -> Result<Issued, Error> {
        if hosts.is_empty() {
            return Err(Error::InvalidArgument("a certificate needs at least one host".into()));
        }
        let mut params = params::node();
        for host in hosts {
            let name = params::host(host.as_ref())?;
            if !params.subject_alt_names.contains(&name) {
                params.subject_alt_names.push(name);
            }
        }
        self.issue("tls", params, valid_for)
    }

    /// Writes or replaces `client-USER.crt` and `client-USER.key`, with `user` as the common name.
    ///
    /// # Errors
    ///
    /// If the name is not valid, and otherwise as [`Self::issue_server`].
    pub fn issue_client(&self, user: &str, valid_for: Duration) -> Result<Issued, Error> {
        self.issue(&format!("client-{user}"), params::client(user)?, valid_for)
    }

    fn create_cluster_key(&mut self) -> Result<(), Error> {
        let path = self.cluster_key_file();
        if !files::exists(&path) {
            files::create(&path, &new_cluster_key()?, files::SECRET)?;
            self.created.push(path);
        }
        Ok(())
    }

    /// A CA may constrain names, and rcgen alters an issuer's name that repeats an attribute.
    fn check_chain(&self, certificate: &CertificateDer<'_>) -> Result<(), Error> {
        let mut roots = RootCertStore::empty();
        roots.add(self.ca.leaf.der.clone()).map_err(Error::library)?;
        // Certificates of nodes allow client use too.
        let verifier = WebPkiClientVerifier::builder_with_provider(roots.into(), PROVIDER.clone());
        let verifier = verifier.build().map_err(Error::library)?;
        // Even the shortest validity includes this time.
        let time = UNIX_EPOCH.elapsed().unwrap_or_default().saturating_sub(BACKDATING / 2);
        let time = UnixTime::since_unix_epoch(time);
        let Err(error) = verifier.verify_client_cert(certificate, &[], time) else { return Ok(()) };
        let problem = format!(
            "would not verify the new certificate ({error}), as when a CA constrains names, or its \
             own name repeats a part such as DC or OU; issue with the CA's own tools, or use \
             another directory for a new CA"
        );
        Err(Error::unusable(&self.ca_file(), problem))
    }

    fn issue(
        &self,
        stem: &str,
        mut params: CertificateParams,
        valid_for: Duration,
    ) -> Result<Issued, Error> {
        let remaining = self.ca.leaf.not_after().duration_since(SystemTime::now());
        set_validity(&mut params, valid_for.min(remaining.unwrap_or_default()));
        let key = KeyPair::generate().map_err(Error::library)?;
        let certificate = params.signed_by(&key, &self.issuer).map_err(Error::library)?;
        self.check_chain(certificate.der())?;
        let [cert_path, key_path] =
            ["crt", "key"].map(|end| self.dir.join(format!("{stem}.{end}")));
        let _lock = files::lock(&self.dir)?;
        files::replace(&key_path, &key.serialize_pem(), files::SECRET)?;
        files::replace(&cert_path, &certificate.pem(), files::PUBLIC)?;
        let files = IdentityFiles::new(cert_path, key_path);
        Ok(Issued { certificate: Identity::read(&files)?.leaf, files })
    }
}

impl fmt::Debug for CertificateDir {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CertificateDir").field("dir", &self.dir).finish_non_exhaustive()
    }
}

impl Issued {
    /// Where the certificate and its key are.
    pub fn files(&self) -> &IdentityFiles {
        &self.files
    }

    /// Its names and validity.
    pub fn certificate(&self) -> &CertificateInfo {
        &self.certificate
    }
}

/// Writes what is missing of the CA, and returns those paths. The key is written first, so that
/// the next run can finish an interrupted one.
fn create_ca(dir: &Path) -> Result<Vec<PathBuf>, Error> {
    let (cert_path, key_path) = (dir.join("ca.crt"), dir.join("ca.key"));
    let mut created = Vec::new();
    if !files::exists(&key_path) {
        let mut issued = ["ca.crt", "tls.crt", "tls.key"].into_iter();
        if let Some(name) = issued.find(|name| files::exists(&dir.join(name))) {
            let problem = format!(
                "holds {name} but not ca.key; put ca.crt and ca.key there to issue from that CA, \
                 or use another directory for a new one"
            );
            return Err(Error::unusable(dir, problem));
        }
        let key = KeyPair::generate().map_err(Error::library)?;
        files::create(&key_path, &key.serialize_pem(), files::SECRET)?;
        created.push(key_path.clone());
    }
    if !files::exists(&cert_path) {
        let key = key_pair(&PemFile::read(&key_path)?)?;
        let mut params = params::authority("Kvorum CA", &key);
        set_validity(&mut params, CA_VALIDITY);
        let certificate = params.self_signed(&key).map_err(Error::library)?;
        files::create(&cert_path, &certificate.pem(), files::PUBLIC)?;
        created.push(cert_path);
    }
    Ok(created)
}

fn key_pair(file: &PemFile) -> Result<KeyPair, Error> {
    KeyPair::try_from(&file.private_key()?)
        .map_err(|_| file.unusable("holds a key that cannot sign; use another directory"))
}

fn set_validity(params: &mut CertificateParams, valid_for: Duration) {
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let now = rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(since_epoch.as_secs());
    params.not_before = now - BACKDATING;
    params.not_after = now + Duration::from_secs(valid_for.as_secs());
}

fn new_cluster_key() -> Result<String, Error> {
    let mut key = [0; 32];
    PROVIDER.secure_random.fill(&mut key).map_err(|_| Error::library("no source of randomness"))?;
    Ok(data_encoding::HEXLOWER.encode(&key) + "\n")
}
