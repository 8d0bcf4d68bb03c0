//! Re-reads certificate files, and decides whether their contents replace those in use.

use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};
use std::time::SystemTime;

use kvorum_tls_client::internal::{Identity, PemFile, Roots};

use crate::{CertificateInfo, Error, IdentityFiles};

/// The outcome of reading the files again.
#[derive(Debug)]
#[non_exhaustive]
pub enum Reload {
    /// The files hold what is in use, or have the same problem as at the last reload.
    Unchanged,
    /// New connections use the files' new contents. Open connections are not affected.
    Replaced,
    /// The files are unusable, so the previous contents stay in use. A problem is reported once,
    /// however long it lasts, and every reload tries again.
    Failed(Error),
}

/// The parsed contents of the files.
pub(crate) struct Contents {
    pub(crate) identity: Identity,
    pub(crate) roots: Option<Roots>,
}

/// The files of a certificate, its key and perhaps a CA, and what was last seen in them.
#[derive(Debug)]
pub(crate) struct Watched {
    pub(crate) files: IdentityFiles,
    ca: Option<PathBuf>,
    seen: Mutex<Seen>,
}

#[derive(Debug)]
struct Seen {
    /// Of the contents in use. Modification times would miss a swapped symbolic link.
    digests: Digests,
    certificate: CertificateInfo,
    problem: Option<String>,
}

type Digests = [Option<blake3::Hash>; 3];

impl Watched {
    pub(crate) fn load(
        files: IdentityFiles,
        ca: Option<PathBuf>,
    ) -> Result<(Self, Contents), Error> {
        let texts = Texts::read(&files, ca.as_ref())?;
        let contents = texts.parse()?;
        let certificate = contents.identity.leaf.clone();
        let seen = Mutex::new(Seen { digests: texts.digests(), certificate, problem: None });
        Ok((Self { files, ca, seen }, contents))
    }

    /// Calls `install` if the files have changed and are valid. Reloads run one at a time.
    pub(crate) fn reload(&self, install: impl FnOnce(Contents) -> Result<(), Error>) -> Reload {
        let mut seen = self.seen.lock().unwrap_or_else(PoisonError::into_inner);
        match self.try_reload(&mut seen, install) {
            Ok(outcome) => {
                seen.problem = None;
                outcome
            }
            Err(error) => {
                let previous = seen.problem.replace(error.to_string());
                if previous == seen.problem { Reload::Unchanged } else { Reload::Failed(error) }
            }
        }
    }

    fn try_reload(
        &self,
        seen: &mut Seen,
        install: impl FnOnce(Contents) -> Result<(), Error>,
    ) -> Result<Reload, Error> {
        let texts = Texts::read(&self.files, self.ca.as_ref())?;
        if texts.digests() == seen.digests {
            return Ok(Reload::Unchanged);
        }
        let contents = texts.parse()?;
        let (certificate, now) = (contents.identity.leaf.clone(), SystemTime::now());
        // A certificate that works is never replaced with one that clients would refuse.
        if let Some(problem) = certificate.validity_problem(now)
            && seen.certificate.validity_problem(now).is_none()
        {
            return Err(texts.cert.unusable(problem));
        }
        install(contents)?;
        (seen.digests, seen.certificate) = (texts.digests(), certificate);
        Ok(Reload::Replaced)
    }
}

struct Texts {
    cert: PemFile,
    key: PemFile,
    ca: Option<PemFile>,
}

impl Texts {
    fn read(files: &IdentityFiles, ca: Option<&PathBuf>) -> Result<Self, Error> {
        Ok(Self {
            cert: PemFile::read(files.cert())?,
            key: PemFile::read(files.key())?,
            ca: ca.map(|path| PemFile::read(path)).transpose()?,
        })
    }

    fn digests(&self) -> Digests {
        [Some(&self.cert), Some(&self.key), self.ca.as_ref()].map(|file| file.map(PemFile::digest))
    }

    fn parse(&self) -> Result<Contents, Error> {
        let identity = Identity::parse(&self.cert, &self.key)?;
        Ok(Contents { identity, roots: self.ca.as_ref().map(Roots::parse).transpose()? })
    }
}
