//! A reply as it is on the wire. The reader shares no code with the server.

use std::fmt;
use std::io::{self, BufRead, ErrorKind};

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Value {
    Status(String),
    Error(String),
    Integer(i64),
    Bulk(Vec<u8>),
    /// `$-1`
    NullBulk,
    /// `*-1`
    NullArray,
    /// `_`
    Null,
    Double(String),
    Bool(bool),
    BigNumber(String),
    /// Includes the format, such as `txt:`.
    Verbatim(Vec<u8>),
    Array(Vec<Value>),
    Set(Vec<Value>),
    Map(Vec<(Value, Value)>),
    Push(Vec<Value>),
}

impl Value {
    pub(crate) fn ok() -> Self {
        Self::status("OK")
    }

    pub(crate) fn status(text: &str) -> Self {
        Self::Status(text.to_owned())
    }

    pub(crate) fn bulk(bytes: impl AsRef<[u8]>) -> Self {
        Self::Bulk(bytes.as_ref().to_vec())
    }

    /// An array of strings.
    pub(crate) fn bulks(items: &[impl AsRef<[u8]>]) -> Self {
        Self::Array(items.iter().map(Self::bulk).collect())
    }

    pub(crate) fn is_null(&self) -> bool {
        matches!(self, Self::NullBulk | Self::NullArray | Self::Null)
    }

    /// Whether the command was not applied, and may succeed later. The text of that error depends
    /// on whether further commands follow in the pipeline.
    pub(crate) fn is_retryable(&self) -> bool {
        let Self::Error(text) = self else { return false };
        text.starts_with("TRYAGAIN") || text.starts_with("ERR not applied")
    }

    #[track_caller]
    pub(crate) fn text(&self) -> String {
        match self {
            Self::Status(text) => text.clone(),
            Self::Bulk(bytes) => String::from_utf8_lossy(bytes).into_owned(),
            Self::Verbatim(bytes) => String::from_utf8_lossy(&bytes[4..]).into_owned(),
            other => panic!("{other:?} is not a string"),
        }
    }

    #[track_caller]
    pub(crate) fn integer(&self) -> i64 {
        let Self::Integer(number) = self else { panic!("{self:?} is not an integer") };
        *number
    }

    #[track_caller]
    pub(crate) fn items(&self) -> &[Self] {
        let (Self::Array(items) | Self::Set(items) | Self::Push(items)) = self else {
            panic!("{self:?} is not an array")
        };
        items
    }

    #[track_caller]
    pub(crate) fn error(&self) -> &str {
        let Self::Error(text) = self else { panic!("{self:?} is not an error") };
        text
    }

    /// Asserts that this is an error that contains `part`.
    #[track_caller]
    pub(crate) fn assert_error(&self, part: &str) {
        assert!(self.error().contains(part), "{self:?} does not contain {part:?}");
    }

    /// A reply of `XINFO` or `XPENDING` without its times and the sizes of the radix tree.
    pub(crate) fn masked(&self) -> Self {
        const LABELS: [&[u8]; 6] = [
            b"idle",
            b"inactive",
            b"seen-time",
            b"active-time",
            b"radix-tree-keys",
            b"radix-tree-nodes",
        ];
        let field = |label: &Self, value: &Self| match label {
            Self::Bulk(label) if LABELS.contains(&&label[..]) => Self::Null,
            _ => value.masked(),
        };
        match self {
            Self::Map(pairs) => Self::Map(
                pairs.iter().map(|(label, value)| (label.clone(), field(label, value))).collect(),
            ),
            Self::Array(items) => {
                let labels = [&Self::Null].into_iter().chain(items);
                let mut items =
                    Vec::from_iter(labels.zip(items).map(|(label, value)| field(label, value)));
                // A pending entry ends with its time and its number of deliveries.
                if let [.., Self::Integer(time), Self::Integer(_)] = &mut items[..] {
                    *time = 0;
                }
                Self::Array(items)
            }
            other => other.clone(),
        }
    }

    /// Reads one reply. Panics if it is malformed.
    pub(super) fn read(input: &mut impl BufRead) -> io::Result<Self> {
        let mut line = Vec::new();
        input.read_until(b'\n', &mut line)?;
        if !line.ends_with(b"\n") {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        let [marker, text @ .., b'\r', b'\n'] = &line[..] else {
            panic!("malformed reply: {}", line.escape_ascii())
        };
        let text = String::from_utf8_lossy(text).into_owned();
        Ok(match (marker, text.as_str()) {
            (b'+', _) => Self::Status(text),
            (b'-', _) => Self::Error(text),
            (b':', _) => Self::Integer(text.parse().unwrap()),
            (b',', _) => Self::Double(text),
            (b'(', _) => Self::BigNumber(text),
            (b'#', "t" | "f") => Self::Bool(text == "t"),
            (b'_', "") => Self::Null,
            (b'$', "-1") => Self::NullBulk,
            (b'*', "-1") => Self::NullArray,
            (b'$', _) => Self::Bulk(read_string(input, &text)?),
            (b'=', _) => Self::Verbatim(read_string(input, &text)?),
            (b'*', _) => Self::Array(repeat(&text, || Self::read(input))?),
            (b'~', _) => Self::Set(repeat(&text, || Self::read(input))?),
            (b'>', _) => Self::Push(repeat(&text, || Self::read(input))?),
            (b'%', _) => Self::Map(repeat(&text, || Ok((Self::read(input)?, Self::read(input)?)))?),
            _ => panic!("malformed reply: {}", line.escape_ascii()),
        })
    }
}

fn repeat<T>(count: &str, mut read: impl FnMut() -> io::Result<T>) -> io::Result<Vec<T>> {
    (0..count.parse::<usize>().unwrap()).map(|_| read()).collect()
}

fn read_string(input: &mut impl BufRead, length: &str) -> io::Result<Vec<u8>> {
    let length: usize = length.parse().unwrap();
    let mut bytes = vec![0; length + 2];
    input.read_exact(&mut bytes)?;
    assert_eq!(bytes.split_off(length), b"\r\n", "a string is longer than announced");
    Ok(bytes)
}

impl fmt::Debug for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Status(text) => write!(f, "+{text}"),
            Self::Error(text) => write!(f, "-{text}"),
            Self::Integer(number) => write!(f, ":{number}"),
            Self::Bulk(bytes) => write!(f, "\"{}\"", bytes.escape_ascii()),
            Self::NullBulk => f.write_str("$-1"),
            Self::NullArray => f.write_str("*-1"),
            Self::Null => f.write_str("_"),
            Self::Double(text) => write!(f, ",{text}"),
            Self::Bool(is_true) => write!(f, "#{is_true}"),
            Self::BigNumber(text) => write!(f, "({text}"),
            Self::Verbatim(bytes) => write!(f, "=\"{}\"", bytes.escape_ascii()),
            Self::Array(items) => write!(f, "{items:?}"),
            Self::Set(items) => write!(f, "~{items:?}"),
            Self::Map(pairs) => write!(f, "%{pairs:?}"),
            Self::Push(items) => write!(f, ">{items:?}"),
        }
    }
}
