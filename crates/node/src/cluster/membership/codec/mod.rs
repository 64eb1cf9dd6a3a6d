//! Encodes SWIM packets with Atoll's standard codec, and removes what they say about nodes outside the pool.
//!
//! ```text
//! header    src 10, incarnation 2, dst 10, message 4 and up to 11 more      fixed-width bincode (protocol::codec)
//! count     u16, big endian; absent where a message carries no updates
//! members   16 each: node 2, generation 8, incarnation 2, state 4
//! ```

use std::collections::BTreeSet;

use atoll_protocol::codec::{self, CodecError};
use atoll_protocol::ids::NodeIndex;
use bytes::{Buf, BufMut, Bytes};
use foca::{Codec, Header, Message};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::member::Member;

/// The size of an encoded member.
const MEMBER_BYTES: usize = 16;

/// The most members listed in the reply to an announcement. A node announces itself to every peer, so each member appears in
/// about this many replies.
const FEED_MEMBERS_MAX: usize = 8;

/// Reads and writes packets.
#[derive(Clone, Copy, Debug)]
pub(super) struct SwimCodec;

/// Why a packet cannot be read or written.
#[derive(Debug, thiserror::Error)]
pub(super) enum PacketError {
    /// It is malformed.
    #[error(transparent)]
    Codec(#[from] CodecError),
    /// The packet names a node outside the pool.
    #[error("node {} is not of this pool", .0.0)]
    Stranger(NodeIndex),
    /// The count of members does not match the length of the packet.
    #[error("the count of members does not match the packet's length")]
    Length,
    /// The buffer is too small by this many bytes.
    #[error("no room for {0} more bytes")]
    BufferTooSmall(usize),
}

/// Returns the sender of `packet`, and the packet without its updates about nodes outside `pool`. Such updates are normal,
/// because nodes learn of joins and removals at different times. Dropping the whole packet would make a probe fail.
pub(super) fn restrict(
    packet: &[u8],
    pool: &BTreeSet<NodeIndex>,
) -> Result<(NodeIndex, Bytes), PacketError> {
    let (header, used): (Header<Member>, _) = codec::decode_prefix(packet)?;
    let third = match header.message {
        Message::PingReq { target: other, .. }
        | Message::IndirectPing { origin: other, .. }
        | Message::IndirectAck { target: other, .. }
        | Message::ForwardedAck { origin: other, .. } => Some(other),
        Message::Ping(_)
        | Message::Ack(_)
        | Message::Announce
        | Message::Feed
        | Message::Gossip
        | Message::Broadcast
        | Message::TurnUndead => None,
    };
    let mut named = [header.src, header.dst].into_iter().chain(third);
    if let Some(stranger) = named.find(|member| !pool.contains(&member.node)) {
        return Err(PacketError::Stranger(stranger.node));
    }
    let (head, body) = packet.split_at(used);
    let mut restricted = head.to_vec();
    if !body.is_empty() {
        let (count, members) = body.split_first_chunk().ok_or(PacketError::Length)?;
        if members.len() != usize::from(u16::from_be_bytes(*count)) * MEMBER_BYTES {
            return Err(PacketError::Length);
        }
        let limit = if header.message == Message::Feed { FEED_MEMBERS_MAX } else { usize::MAX };
        let is_in_pool =
            |member: &&[u8]| read::<NodeIndex>(*member).is_ok_and(|node| pool.contains(&node));
        let kept: Vec<_> = members.chunks(MEMBER_BYTES).filter(is_in_pool).take(limit).collect();
        restricted.put_u16(u16::try_from(kept.len()).expect("at most the count"));
        restricted.extend(kept.into_iter().flatten());
    }
    Ok((header.src.node, restricted.into()))
}

fn write(value: &impl Serialize, mut buf: impl BufMut) -> Result<(), PacketError> {
    let bytes = codec::encode(value)?;
    if bytes.len() > buf.remaining_mut() {
        return Err(PacketError::BufferTooSmall(bytes.len() - buf.remaining_mut()));
    }
    buf.put_slice(&bytes);
    Ok(())
}

fn read<T: DeserializeOwned>(mut buf: impl Buf) -> Result<T, PacketError> {
    let (value, used) = codec::decode_prefix(buf.chunk())?;
    buf.advance(used);
    Ok(value)
}

impl Codec<Member> for SwimCodec {
    type Error = PacketError;

    fn encode_header(
        &mut self,
        header: &Header<Member>,
        buf: impl BufMut,
    ) -> Result<(), PacketError> {
        write(header, buf)
    }

    fn decode_header(&mut self, buf: impl Buf) -> Result<Header<Member>, PacketError> {
        read(buf)
    }

    fn encode_member(
        &mut self,
        member: &foca::Member<Member>,
        buf: impl BufMut,
    ) -> Result<(), PacketError> {
        write(member, buf)
    }

    fn decode_member(&mut self, buf: impl Buf) -> Result<foca::Member<Member>, PacketError> {
        read(buf)
    }
}

#[cfg(test)]
mod tests;
