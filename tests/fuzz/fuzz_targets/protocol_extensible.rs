//! Messages with extensions, the JSON of calls, bundles, feeds and topology documents: what decodes survives a round trip.

#![no_main]

use atoll_protocol::codec;
use atoll_protocol::feed::peer::{Answer, Query};
use atoll_protocol::feed::{Cursor, FeedPage, ReadFeed, Scope};
use atoll_protocol::get::batch;
use atoll_protocol::ids::KeyspaceId;
use atoll_protocol::time::WallTime;
use atoll_protocol::topology::{Edit, KeyspaceSettings, Topology};
use atoll_protocol::wan::{Bundle, Reassembler};
use atoll_protocol::wire::methods::{AlterKeyspace, CreateKeyspace, GetBuild, GetKeyspaceSettings};
use atoll_protocol::wire::{
    Message, Method, PeerNotice, PeerReply, PeerRequest, Reply, Request, from_json, to_json,
};
use libfuzzer_sys::fuzz_target;
use serde::Serialize;
use serde::de::DeserializeOwned;
use xxhash_rust::xxh3::xxh3_64;

fn message<M: Message>(data: &[u8]) {
    let Ok(first) = M::decode_meta(data) else { return };
    let encoded = first.message.encode_meta(&first.extensions).expect("it was decoded");
    let second = M::decode_meta(&encoded).expect("it was encoded");
    assert_eq!(second.extensions, first.extensions);
    assert_eq!(second.message.encode_meta(&second.extensions), Ok(encoded));
}

fn json<T: Serialize + DeserializeOwned>(data: &[u8]) -> Option<T> {
    let value: T = from_json(str::from_utf8(data).ok()?).ok()?;
    Some(from_json(&to_json(&value)).expect("it was encoded"))
}

fn method<M: Method>(data: &[u8]) {
    json::<M>(data);
    json::<M::Reply>(data);
}

fn settings(data: &[u8]) {
    let Some(settings) = json::<KeyspaceSettings>(data) else { return };
    let edit = Edit::for_extended_settings(KeyspaceId(1), &settings);
    assert_eq!(edit.is_none(), settings.extended().is_empty());
    assert!(edit.is_some() || settings.check_extended().is_ok());
}

/// `body` gets the header of version 8, with a correct checksum.
fn document(body: &[u8]) {
    let document = [&[8][..], &xxh3_64(body).to_le_bytes(), body].concat();
    let Ok(first) = Topology::from_document(&document) else { return };
    let encoded = first.to_document().expect("it was decoded");
    let second = Topology::from_document(&encoded).expect("it was encoded");
    assert_eq!(second.digest(), first.digest());
}

/// A sequence of bundles, each with the lengths of its header and its body in front.
fn bundles(mut data: &[u8]) {
    let mut reassembler = Reassembler::default();
    while let [meta, body, rest @ ..] = data
        && let Some((meta, rest)) = rest.split_at_checked(usize::from(*meta))
        && let Some((body, rest)) = rest.split_at_checked(usize::from(*body))
    {
        data = rest;
        let mut frame = Bundle::default().into_frame();
        frame.meta = meta.to_vec().into();
        frame.payload = body.to_vec().into();
        let Ok(mut bundle) = Bundle::from_frame(frame) else { continue };
        assert_eq!(Bundle::from_frame(bundle.clone().into_frame()).as_ref(), Ok(&bundle));
        bundle.header.codec = None;
        let _ = reassembler.unpack(bundle);
    }
}

/// `body` gets the header and a correct checksum, and is read with its own scope.
fn cursor(body: &[u8]) {
    let Ok((scope, _)) = codec::decode_prefix::<Scope>(body) else { return };
    let mut bytes = [b"F\x01", body].concat();
    bytes.extend(xxh3_64(&bytes).to_le_bytes());
    let Ok(first) = Cursor::decode(&bytes, scope) else { return };
    assert_eq!(Cursor::decode(&first.encode().expect("it was decoded"), scope), Ok(first));
}

fn page(states: &[u8]) {
    let empty = FeedPage::new(KeyspaceId(1), Default::default(), WallTime::default());
    let Ok(first) = FeedPage::decode(&to_json(&empty), states) else { return };
    let (json, states) = first.encode().expect("it was decoded");
    assert_eq!(FeedPage::decode(&json, &states), Ok(first));
}

fn payload<T: Serialize + DeserializeOwned + PartialEq>(data: &[u8]) {
    let Ok(first) = codec::decode_payload::<T>(data) else { return };
    let encoded = codec::encode_payload(&first).expect("it was decoded");
    assert!(codec::decode_payload(&encoded) == Ok(first));
}

fn read_batch(data: &[u8]) {
    if let Some((form, keys)) = batch::decode_request(data.to_vec().into()) {
        assert_eq!(batch::encode_request(form, keys.iter().map(|key| &key[..])), data);
    }
    if data.len() <= batch::RECORD_BYTES_MAX
        && let Some(answers) = batch::decode_reply(data.to_vec().into(), 3)
    {
        let mut encoded = Vec::new();
        answers.iter().for_each(|answer| answer.encode(&mut encoded));
        assert_eq!(encoded, data);
    }
}

fuzz_target!(|data: &[u8]| {
    let Some((decoder, data)) = data.split_first() else { return };
    match decoder % 18 {
        0 => message::<Request>(data),
        1 => message::<Reply>(data),
        2 => message::<PeerRequest>(data),
        3 => message::<PeerReply>(data),
        4 => message::<PeerNotice>(data),
        5 => method::<GetBuild>(data),
        6 => method::<CreateKeyspace>(data),
        7 => method::<AlterKeyspace>(data),
        8 => method::<GetKeyspaceSettings>(data),
        9 => settings(data),
        11 => bundles(data),
        12 => method::<ReadFeed>(data),
        13 => cursor(data),
        14 => page(data),
        15 => payload::<Query>(data),
        16 => payload::<Answer>(data),
        17 => read_batch(data),
        _ => document(data),
    }
});
