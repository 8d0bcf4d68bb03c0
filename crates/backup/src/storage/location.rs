//! Where backups are kept, parsed from the command line.

use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;

use super::{StorageError, is_valid_segment};

/// A directory, `file:///directory`, or `s3://bucket/path`.
///
/// Text that looks like another URL, or like a mistyped one, is refused: as a relative directory it
/// would put the backups on the local disk unnoticed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Location(Place);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Place {
    Directory(PathBuf),
    Bucket(BucketPath),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct BucketPath {
    pub(super) bucket: String,
    /// Without a slash at either end; empty for the whole bucket.
    pub(super) prefix: String,
}

impl Location {
    /// A directory, whatever its name looks like.
    pub fn directory(path: impl Into<PathBuf>) -> Self {
        Self(Place::Directory(path.into()))
    }

    pub(super) fn place(&self) -> &Place {
        &self.0
    }
}

impl FromStr for Location {
    type Err = StorageError;

    fn from_str(text: &str) -> Result<Self, StorageError> {
        let place = match text.split_once("://") {
            Some((scheme, rest)) if scheme.eq_ignore_ascii_case("s3") => bucket(rest),
            Some((scheme, rest)) if scheme.eq_ignore_ascii_case("file") => file_url(rest),
            Some(("http" | "https", _)) => {
                Err("write s3://bucket/path, and give the server's URL with --s3-endpoint")
            }
            Some(_) => Err("the scheme is not supported; use a directory or s3://bucket/path"),
            None => directory(text),
        };
        // The text is not repeated, because a URL may hold a password.
        place.map(Self).map_err(|why| StorageError::usage(format!("invalid location: {why}")))
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Place::Directory(path) => path.display().fmt(f),
            Place::Bucket(path) => path.fmt(f),
        }
    }
}

impl fmt::Display for BucketPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let slash = if self.prefix.is_empty() { "" } else { "/" };
        write!(f, "s3://{}{slash}{}", self.bucket, self.prefix)
    }
}

fn bucket(text: &str) -> Result<Place, &'static str> {
    let (bucket, prefix) = text.split_once('/').unwrap_or((text, ""));
    let prefix = prefix.trim_end_matches('/');
    if bucket.is_empty() {
        return Err("the bucket is missing; write s3://bucket/path");
    }
    if bucket.contains([':', '@']) {
        return Err("write only s3://bucket/path; give the server with --s3-endpoint, and \
                    credentials in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY");
    }
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_');
    if !bucket.chars().all(is_allowed) || !is_valid_segment(bucket) {
        return Err("a bucket's name consists of letters, digits, dots and hyphens");
    }
    if prefix.contains('?') {
        return Err("a location takes no parameters; use --s3-endpoint and --s3-region");
    }
    if !prefix.is_empty() && !prefix.split('/').all(is_valid_segment) {
        return Err("the path in a bucket cannot contain '//', '.', '..' or control characters");
    }
    Ok(Place::Bucket(BucketPath { bucket: bucket.to_owned(), prefix: prefix.to_owned() }))
}

fn file_url(text: &str) -> Result<Place, &'static str> {
    let path = text.strip_prefix("localhost").unwrap_or(text);
    if !path.starts_with('/') {
        return Err("a file URL needs an absolute path, as in file:///var/backups");
    }
    let path = percent_encoding::percent_decode_str(path).decode_utf8();
    Ok(Place::Directory(path.map_err(|_| "the file URL is not UTF-8")?.as_ref().into()))
}

fn directory(text: &str) -> Result<Place, &'static str> {
    let first = text.split('/').next().unwrap_or_default().trim().to_ascii_lowercase();
    let looks_remote = first.ends_with(':')
        || first.contains('@') && first.contains(':')
        || ["s3:", "s3;", "file:"].iter().any(|start| first.starts_with(start))
        || first == "s3" && text.contains("//");
    if text.trim().is_empty() {
        Err("it is empty; give a directory or s3://bucket/path")
    } else if looks_remote {
        Err("write a bucket as s3://bucket/path, or start with ./ if a directory has this name")
    } else if first == "~" {
        Err("'~' was not expanded by a shell; write the directory's full path")
    } else {
        Ok(Place::Directory(text.into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::StorageErrorKind;

    #[test]
    fn directories_and_buckets_are_parsed() {
        for (text, shown) in [
            ("backups", "backups"),
            ("s3", "s3"),
            ("./s3:/x", "./s3:/x"),
            ("at-10:30/x", "at-10:30/x"),
            ("file:///var/my%20backups", "/var/my backups"),
            ("file://localhost/var", "/var"),
        ] {
            assert_eq!(text.parse::<Location>().unwrap(), Location::directory(shown));
        }
        for (text, shown) in
            [("s3://b", "s3://b"), ("s3://b/", "s3://b"), ("S3://b/x/y/", "s3://b/x/y")]
        {
            let location: Location = text.parse().unwrap();
            assert!(matches!(location.place(), Place::Bucket(_)), "{text}");
            assert_eq!(location.to_string(), shown);
        }
    }

    #[test]
    fn other_schemes_and_typos_are_not_taken_for_directories() {
        let texts = "|s3:/x|s3:x|s3//x|s3;//x| s3://b|s3://|s3:///x|s3://../x|s3://b//x|\
                     s3://b/../x|s3://b/x?region=r|s3://host:9000/b|s3://id:secret@b/x|gs://b|\
                     gs:/b|https://host/b|file://x|file:/x|host:/x|me@host:x|~/x";
        for text in texts.split('|') {
            let error = text.parse::<Location>().expect_err(text);
            assert_eq!(error.kind(), StorageErrorKind::Usage);
            assert!(!error.to_string().contains("secret"), "{error}");
        }
    }
}
