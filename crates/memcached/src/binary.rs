//! The packets of the binary protocol: a header of 24 bytes, and then extras, a key and a value.

use bytes::{Buf, BufMut};

pub(crate) const HEADER_BYTES: usize = 24;
/// The first byte of a request.
pub(crate) const REQUEST_MAGIC: u8 = 0x80;
const RESPONSE_MAGIC: u8 = 0x81;

/// The header of a request.
pub(crate) struct Header {
    pub(crate) echo: Echo,
    pub(crate) extras_bytes: usize,
    pub(crate) key_bytes: usize,
    /// The size of the extras, the key and the value.
    pub(crate) body_bytes: usize,
    /// 0 if the request has none.
    pub(crate) cas: u64,
}

/// The fields of a request by which a client recognises the response.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Echo {
    pub(crate) opcode: u8,
    pub(crate) opaque: u32,
}

/// The status of a response.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) enum Code {
    #[default]
    Success = 0x00,
    NotFound = 0x01,
    Exists = 0x02,
    TooLarge = 0x03,
    InvalidArguments = 0x04,
    NotStored = 0x05,
    NotANumber = 0x06,
    AuthenticationError = 0x20,
    UnknownCommand = 0x81,
    OutOfMemory = 0x82,
    InternalError = 0x84,
    Busy = 0x85,
    TemporaryFailure = 0x86,
}

#[derive(Default)]
pub(crate) struct Response<'a> {
    pub(crate) code: Code,
    pub(crate) cas: u64,
    pub(crate) extras: &'a [u8],
    pub(crate) key: &'a [u8],
    pub(crate) value: &'a [u8],
}

impl Header {
    /// Does not check the first byte.
    pub(crate) fn decode(bytes: &[u8; HEADER_BYTES]) -> Self {
        let mut rest = &bytes[1..];
        let opcode = rest.get_u8();
        let key_bytes = rest.get_u16().into();
        let extras_bytes = rest.get_u8().into();
        // memcached ignores the data type and the virtual bucket.
        rest.advance(3);
        let body_bytes = rest.get_u32() as usize;
        let opaque = rest.get_u32();
        let cas = rest.get_u64();
        Self { echo: Echo { opcode, opaque }, extras_bytes, key_bytes, body_bytes, cas }
    }
}

impl Response<'static> {
    /// A response with memcached's text for its status, which some clients compare.
    pub(crate) fn error(code: Code) -> Self {
        let text = match code {
            Code::NotFound => "Not found",
            Code::Exists => "Data exists for key.",
            Code::TooLarge => "Too large.",
            Code::InvalidArguments => "Invalid arguments",
            Code::NotStored => "Not stored.",
            Code::NotANumber => "Non-numeric server-side value for incr or decr",
            Code::AuthenticationError => "Auth failure.",
            Code::UnknownCommand => "Unknown command",
            Code::OutOfMemory => "Out of memory",
            Code::Success | Code::InternalError | Code::Busy | Code::TemporaryFailure => "",
        };
        Self { code, value: text.as_bytes(), ..Self::default() }
    }
}

impl Response<'_> {
    pub(crate) fn write(&self, echo: Echo, out: &mut Vec<u8>) {
        self.write_up_to_value(echo, out);
        out.put_slice(self.value);
    }

    /// Leaves the value to the caller, so that a large one is not copied.
    pub(crate) fn write_up_to_value(&self, echo: Echo, out: &mut Vec<u8>) {
        out.put_u8(RESPONSE_MAGIC);
        out.put_u8(echo.opcode);
        out.put_u16(self.key.len() as u16);
        out.put_u8(self.extras.len() as u8);
        // The data type.
        out.put_u8(0);
        out.put_u16(self.code as u16);
        out.put_u32((self.extras.len() + self.key.len() + self.value.len()) as u32);
        out.put_u32(echo.opaque);
        out.put_u64(self.cas);
        out.put_slice(self.extras);
        out.put_slice(self.key);
    }

    pub(crate) fn to_vec(&self, echo: Echo) -> Vec<u8> {
        let mut out = Vec::new();
        self.write(echo, &mut out);
        out
    }
}
