//! A client for memcached's binary protocol.

use std::io::{Read, Write};

use super::Text;

pub(super) const GET: u8 = 0x00;
pub(super) const SET: u8 = 0x01;
pub(super) const FLUSH: u8 = 0x08;
const NOOP: u8 = 0x0a;
pub(super) const STAT: u8 = 0x10;
pub(super) const QUIET_FLUSH: u8 = 0x18;
pub(super) const LIST_MECHANISMS: u8 = 0x20;
pub(super) const LOG_IN: u8 = 0x21;

/// A request or a response.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Packet {
    pub(super) opcode: u8,
    pub(super) status: u16,
    pub(super) opaque: u32,
    pub(super) cas: u64,
    pub(super) extras: Vec<u8>,
    pub(super) key: Vec<u8>,
    pub(super) value: Vec<u8>,
}

impl Packet {
    pub(super) fn new(opcode: u8, key: &str, value: &str) -> Self {
        let extras = if opcode == SET { vec![0; 8] } else { Vec::new() };
        Self { opcode, extras, key: key.into(), value: value.into(), ..Self::default() }
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let body = [&self.extras[..], &self.key, &self.value].concat();
        let mut bytes = vec![0x80, self.opcode];
        bytes.extend((self.key.len() as u16).to_be_bytes());
        bytes.extend([self.extras.len() as u8, 0, 0, 0]);
        bytes.extend((body.len() as u32).to_be_bytes());
        bytes.extend(self.opaque.to_be_bytes());
        bytes.extend(self.cas.to_be_bytes());
        bytes.extend(body);
        bytes
    }

    fn read(stream: &mut impl Read) -> Self {
        let mut header = [0; 24];
        stream.read_exact(&mut header).unwrap();
        assert_eq!(header[0], 0x81);
        let number = |start: usize, end: usize| {
            header[start..end].iter().fold(0, |sum, byte| sum << 8 | u64::from(*byte))
        };
        let mut extras = vec![0; number(8, 12) as usize];
        stream.read_exact(&mut extras).unwrap();
        let mut key = extras.split_off(header[4].into());
        let value = key.split_off(number(2, 4) as usize);
        Self {
            opcode: header[1],
            status: number(6, 8) as u16,
            opaque: number(12, 16) as u32,
            cas: number(16, 24),
            extras,
            key,
            value,
        }
    }
}

pub(super) struct Binary(pub(super) Text);

impl Binary {
    pub(super) fn connect(address: &str) -> Self {
        Self(Text::connect(address))
    }

    /// Sends a request, and returns all its responses.
    pub(super) fn run(&mut self, request: &Packet) -> Vec<Packet> {
        let Text(stream) = &mut self.0;
        let bytes = [request.encode(), Packet::new(NOOP, "", "").encode()].concat();
        stream.get_mut().write_all(&bytes).unwrap();
        let responses = std::iter::repeat_with(|| Packet::read(stream));
        responses.take_while(|response| response.opcode != NOOP).collect()
    }

    /// The status and the value of a request's only response.
    pub(super) fn ask(&mut self, opcode: u8, key: &str, value: &str) -> (u16, String) {
        let [response] = self.run(&Packet::new(opcode, key, value)).try_into().unwrap();
        (response.status, String::from_utf8(response.value).unwrap())
    }
}
