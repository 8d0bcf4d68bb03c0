//! Writes replies.

use bytes::BufMut;

use super::Protocol;
use crate::Reply;
use crate::number::{format_coordinate, format_double};

/// Appends a reply to `out`. Line breaks in a status or an error become spaces, so that text from a
/// client cannot pass for another reply.
pub fn encode(reply: &Reply, protocol: Protocol, out: &mut impl BufMut) {
    let is_resp3 = protocol == Protocol::Resp3;
    match reply {
        Reply::Status(text) => line(b'+', text, out),
        Reply::Error(error) => line(b'-', error.as_str(), out),
        Reply::Integer(number) => header(b':', *number, out),
        Reply::Null | Reply::NullArray if is_resp3 => out.put_slice(b"_\r\n"),
        Reply::Null => out.put_slice(b"$-1\r\n"),
        Reply::NullArray => out.put_slice(b"*-1\r\n"),
        Reply::Double(number) if is_resp3 => line(b',', &format_double(*number), out),
        Reply::Double(number) => string(b'$', b"", format_double(*number).as_bytes(), out),
        Reply::Coordinate(degrees) if is_resp3 => line(b',', &format_coordinate(*degrees), out),
        Reply::Coordinate(degrees) => {
            string(b'$', b"", format_coordinate(*degrees).as_bytes(), out);
        }
        Reply::Bool(is_true) if is_resp3 => line(b'#', if *is_true { "t" } else { "f" }, out),
        Reply::Bool(is_true) => header(b':', u8::from(*is_true), out),
        Reply::Text(text) if is_resp3 => string(b'=', b"txt:", text, out),
        Reply::Bulk(bytes) | Reply::Text(bytes) => string(b'$', b"", bytes, out),
        Reply::Array(items) | Reply::Set(items) | Reply::Push(items) => {
            let marker = match reply {
                Reply::Set(_) if is_resp3 => b'~',
                Reply::Push(_) if is_resp3 => b'>',
                _ => b'*',
            };
            header(marker, items.len(), out);
            for item in items {
                encode(item, protocol, out);
            }
        }
        Reply::Map(pairs) | Reply::Pairs(pairs) | Reply::NestedMap(pairs) => {
            let is_map = is_resp3 && !matches!(reply, Reply::Pairs(_));
            let is_flat = !is_resp3 && !matches!(reply, Reply::NestedMap(_));
            let len = if is_flat { 2 * pairs.len() } else { pairs.len() };
            header(if is_map { b'%' } else { b'*' }, len, out);
            for (first, second) in pairs {
                if !is_flat && !is_map {
                    header(b'*', 2, out);
                }
                encode(first, protocol, out);
                encode(second, protocol, out);
            }
        }
    }
}

fn header(marker: u8, number: impl itoa::Integer, out: &mut impl BufMut) {
    out.put_u8(marker);
    out.put_slice(itoa::Buffer::new().format(number).as_bytes());
    out.put_slice(b"\r\n");
}

fn line(marker: u8, text: &str, out: &mut impl BufMut) {
    out.put_u8(marker);
    match memchr::memchr2(b'\r', b'\n', text.as_bytes()) {
        Some(_) => out.put_slice(text.replace(['\r', '\n'], " ").as_bytes()),
        None => out.put_slice(text.as_bytes()),
    }
    out.put_slice(b"\r\n");
}

fn string(marker: u8, prefix: &[u8], bytes: &[u8], out: &mut impl BufMut) {
    header(marker, prefix.len() + bytes.len(), out);
    out.put_slice(prefix);
    out.put_slice(bytes);
    out.put_slice(b"\r\n");
}
