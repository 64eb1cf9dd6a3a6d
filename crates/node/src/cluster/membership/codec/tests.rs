//! Tests of the documented packet layout, and of invalid packets.

use std::collections::BTreeSet;

use atoll_protocol::ids::NodeIndex;
use bytes::{BufMut, BytesMut};
use foca::{Codec, Header, Message, State};

use super::{FEED_MEMBERS_MAX, PacketError, SwimCodec, restrict};
use crate::cluster::membership::member::Member;

fn pool() -> BTreeSet<NodeIndex> {
    [0, 1, 3].map(NodeIndex).into()
}

fn member(node: u16) -> Member {
    Member { node: NodeIndex(node), generation: 0x0a0b }
}

fn header(src: u16, message: Message<Member>) -> Header<Member> {
    Header { src: member(src), src_incarnation: 5, dst: member(1), message }
}

fn encoded(header: &Header<Member>) -> BytesMut {
    let mut bytes = BytesMut::new();
    SwimCodec.encode_header(header, &mut bytes).unwrap();
    bytes
}

fn packet(message: Message<Member>, nodes: &[u16]) -> BytesMut {
    let mut bytes = encoded(&header(0, message));
    bytes.put_u16(nodes.len().try_into().unwrap());
    for node in nodes {
        SwimCodec.encode_member(&foca::Member::alive(member(*node)), &mut bytes).unwrap();
    }
    bytes
}

// format: datagram v1
#[test]
fn a_packet_is_what_is_drawn() {
    let ping = header(3, Message::Ping(7));
    let bytes = encoded(&ping);
    let expected = b"\x03\0\x0b\x0a\0\0\0\0\0\0\x05\0\x01\0\x0b\x0a\0\0\0\0\0\0\0\0\0\0\x07";
    assert_eq!(bytes[..], expected[..]);
    assert_eq!(SwimCodec.decode_header(&bytes[..]).unwrap(), ping);
    let suspect = foca::Member::new(member(1), 9, State::Suspect);
    let mut bytes = BytesMut::new();
    SwimCodec.encode_member(&suspect, &mut bytes).unwrap();
    assert_eq!(bytes[..], *b"\x01\0\x0b\x0a\0\0\0\0\0\0\x09\0\x01\0\0\0");
    assert_eq!(SwimCodec.decode_member(&bytes[..]).unwrap(), suspect);
}

#[test]
fn only_nodes_of_the_pool_are_in_a_packet() {
    for stranger in [2, 4] {
        let stands_in = [
            header(stranger, Message::Gossip),
            Header { dst: member(stranger), ..header(0, Message::Announce) },
            header(0, Message::PingReq { target: member(stranger), probe_number: 1 }),
            header(0, Message::ForwardedAck { origin: member(stranger), probe_number: 1 }),
        ];
        for header in &stands_in {
            let refused = restrict(&encoded(header), &pool());
            assert!(
                matches!(refused, Err(PacketError::Stranger(NodeIndex(node))) if node == stranger)
            );
        }
        let (_, kept) = restrict(&packet(Message::Ping(1), &[stranger, 3]), &pool()).unwrap();
        assert_eq!(kept, packet(Message::Ping(1), &[3]));
    }
}

#[test]
fn a_feed_is_short_and_a_truncated_packet_is_refused() {
    let long = packet(Message::Feed, &[3; 60]);
    assert_eq!(restrict(&long, &pool()).unwrap().1, packet(Message::Feed, &[3; FEED_MEMBERS_MAX]));
    assert!(matches!(restrict(&long[..long.len() - 1], &pool()), Err(PacketError::Length)));
}

#[test]
fn what_has_no_room_is_refused_and_writes_nothing() {
    let mut room = [0_u8; 40];
    let mut bytes = (&mut room[..]).limit(15);
    let refused = SwimCodec.encode_member(&foca::Member::alive(member(1)), &mut bytes);
    assert!(matches!(refused, Err(PacketError::BufferTooSmall(1))), "{refused:?}");
    assert_eq!(bytes.remaining_mut(), 15);
}
