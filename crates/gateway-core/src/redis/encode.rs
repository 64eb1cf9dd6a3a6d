//! Encodes replies in RESP2 or RESP3.

use std::fmt::{Display, Write};

use atoll_protocol::types::Reply;
use bytes::{BufMut, BytesMut};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Version {
    #[default]
    Resp2 = 2,
    Resp3 = 3,
}

/// How a reply is framed.
#[derive(Clone, Copy)]
pub(crate) enum Format {
    Reply(Version),
    /// An array that is a push in RESP3.
    Push(Version),
    /// An array of pushes, which are sent one by one.
    Pushes(Version),
}

impl Format {
    pub(super) fn encode(self, reply: &Reply, out: &mut BytesMut) {
        match (self, reply) {
            (Self::Pushes(version), Reply::Array(pushes)) => {
                pushes.iter().for_each(|push| Self::Push(version).encode(push, out))
            }
            (Self::Push(Version::Resp3), Reply::Array(items)) => {
                number(b'>', items.len(), out);
                items.iter().for_each(|item| encode(Version::Resp3, item, out));
            }
            (Self::Reply(version) | Self::Push(version) | Self::Pushes(version), _) => {
                encode(version, reply, out)
            }
        }
    }
}

fn encode(version: Version, reply: &Reply, out: &mut BytesMut) {
    use Version::{Resp2, Resp3};
    let aggregate = |mark, count: usize, items: &[Reply], out: &mut BytesMut| {
        number(mark, count, out);
        items.iter().for_each(|item| encode(version, item, out));
    };
    match (reply, version) {
        (Reply::Status(text), _) => line(b'+', text, out),
        (Reply::Error(text), _) => line(b'-', text.as_bytes(), out),
        (Reply::Integer(integer), _) => number(b':', integer, out),
        (Reply::Double(text), Resp3) => line(b',', text, out),
        (Reply::Bulk(bytes) | Reply::Double(bytes), _) => {
            number(b'$', bytes.len(), out);
            out.put_slice(bytes);
            out.put_slice(b"\r\n");
        }
        (Reply::Null | Reply::NullArray | Reply::Item(_), Resp3) => out.put_slice(b"_\r\n"),
        (Reply::Null | Reply::Item(_), Resp2) => out.put_slice(b"$-1\r\n"),
        (Reply::Publishing(_), _) => unreachable!("the node takes the messages of scripts"),
        (Reply::NullArray, Resp2) => out.put_slice(b"*-1\r\n"),
        (Reply::Set(items), Resp3) => aggregate(b'~', items.len(), items, out),
        (Reply::Map(items), Resp3) => aggregate(b'%', items.len() / 2, items, out),
        (Reply::Pairs(items), Resp3) => {
            number(b'*', items.len() / 2, out);
            items.as_chunks::<2>().0.iter().for_each(|pair| aggregate(b'*', 2, pair, out));
        }
        (Reply::Array(items) | Reply::Set(items) | Reply::Map(items) | Reply::Pairs(items), _) => {
            aggregate(b'*', items.len(), items, out)
        }
    }
}

/// The text may quote a client's input, which must not end the line.
fn line(mark: u8, text: &[u8], out: &mut BytesMut) {
    out.put_u8(mark);
    out.extend(text.iter().map(|byte| if matches!(byte, b'\r' | b'\n') { b' ' } else { *byte }));
    out.put_slice(b"\r\n");
}

fn number(mark: u8, number: impl Display, out: &mut BytesMut) {
    out.put_u8(mark);
    // The buffer grows as needed.
    let _ = write!(out, "{number}\r\n");
}
