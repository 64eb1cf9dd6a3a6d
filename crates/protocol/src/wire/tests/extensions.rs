//! Extensions, error codes and calls.

use bytes::Bytes;

use super::{ENVELOPE, SECOND, name, put_request, variants};
use crate::codec;
use crate::ids::{Epoch, KeyspaceId};
use crate::keyspace::{Conflict, ExpectedKeyspace};
use crate::record::ValueType;
use crate::scan::Order;
use crate::time::ExpiryBound;
use crate::token::Grouping;
use crate::topology::KeyspaceSettings;
use crate::trace::{TraceContext, TraceId};
use crate::wire::methods::{AlterKeyspace, Build, CreateKeyspace, GetBuild};
use crate::wire::{
    Call, ErrorCode, Extended, Extensions, Failure, Invalid, Message, PeerNotice, PeerReply,
    PeerRequest, Reply, Request, from_extended_frame, from_frame, from_json, to_json,
};

pub(super) const UNKNOWN: &[u8] = &[0xff, 0x7f, 2, 0, 0, 0, 1, 2];
pub(super) const UNKNOWN_CRITICAL: &[u8] = &[0xff, 0xff, 2, 0, 0, 0, 1, 2];

const TRACE: TraceContext = TraceContext::begin(TraceId(7));
const ALL: Extensions = Extensions {
    accepts_extensions: true,
    accepts_large_reply: false,
    trace: Some(TRACE),
    error_code: Some(ErrorCode::TypedValue),
    expected_epoch: Some(Epoch(9)),
    is_asynchronous: false,
    is_delta: false,
    replicas: None,
    wan: None,
    is_impaired: false,
    version_max: None,
    stored_digest: None,
    purge_after_ms: None,
    silence_digest: None,
    known_topology: None,
    expected_keyspace: None,
    shed: None,
    is_renewal: false,
    is_step: false,
    is_transaction_step: false,
    contended_ms: None,
    other_operations: None,
    session: None,
    rename_to: None,
    is_bulk: false,
    is_lookup: false,
    order: Order::Forward,
    expiry_bound: ExpiryBound::Exact,
    holders: None,
    is_checked: false,
};

pub(super) fn call() -> Call {
    Call::new(&GetBuild::default())
}

fn status_with(fields: &[u8]) -> Option<Extensions> {
    Request::decode_meta(&[&[3, 0, 0, 0], fields].concat()).ok().map(|read| read.extensions)
}

// format: extensions v1
#[test]
fn golden_bytes_of_extensions_and_calls() {
    let meta = Request::Status.encode_meta(&ALL).unwrap();
    let call = codec::encode(&Request::Call(call())).unwrap();
    assert_eq!(format!("{meta:x}\n{call:x}\n"), include_str!("extensions.hex"));
    assert_eq!(Request::decode_meta(&meta).unwrap().extensions, ALL);
}

#[test]
fn golden_bytes_of_the_impaired_flag() {
    let impaired = Extensions { is_impaired: true, ..Extensions::NONE };
    assert_eq!(Request::Status.encode_meta(&impaired).unwrap()[4..], [9, 0, 0, 0, 0, 0]);
    assert_eq!(status_with(&[9, 0, 0, 0, 0, 0]), Some(impaired));
}

#[test]
fn golden_bytes_of_the_critical_reverse_flag() {
    let reverse = Extensions { order: Order::Reverse, ..Extensions::NONE };
    assert!(reverse.has_critical());
    assert_eq!(Request::Status.encode_meta(&reverse).unwrap()[4..], [39, 0x80, 0, 0, 0, 0]);
    assert_eq!(status_with(&[39, 0x80, 0, 0, 0, 0]), Some(reverse));
}

#[test]
fn golden_bytes_of_the_expected_keyspace() {
    let expected_keyspace = Some(ExpectedKeyspace { id: KeyspaceId(7), conflict: Conflict::Lww });
    let extensions = Extensions { expected_keyspace, ..Extensions::NONE };
    let bytes = [31, 0, 12, 0, 0, 0, 7, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0];
    assert_eq!(Request::Status.encode_meta(&extensions).unwrap()[4..], bytes);
    assert_eq!(status_with(&bytes), Some(extensions));
}

#[test]
fn the_message_enums_are_frozen() {
    let counts = [
        variants::count::<Request>(),
        variants::count::<Reply>(),
        variants::count::<PeerRequest>(),
        variants::count::<PeerReply>(),
        variants::count::<PeerNotice>(),
    ];
    assert_eq!(counts, [43, 32, 34, 32, 7], "add an extension or a method instead");
}

#[test]
fn malformed_extensions_are_refused() {
    let accepts = [1, 0, 0, 0, 0, 0];
    assert!(status_with(&[&accepts, UNKNOWN].concat()).unwrap().accepts_extensions);
    assert_eq!(status_with(&[accepts, accepts].concat()), None, "repeated");
    assert_eq!(status_with(&[UNKNOWN, &accepts].concat()), None, "out of order");
    assert_eq!(status_with(&[0; 6]), None, "padding");
    assert_eq!(status_with(&[9, 0, 0xff, 0xff, 0xff, 0xff]), None, "longer than the frame");
    assert_eq!(status_with(&[3, 0, 1, 0, 0, 0, 1]), None, "a short value");
    assert!((1..UNKNOWN.len()).all(|length| status_with(&UNKNOWN[..length]).is_none()));
}

#[test]
fn a_reader_that_ignores_extensions_refuses_a_critical_one() {
    let request = Extended { message: &Request::Status, extensions: ALL };
    assert!(from_frame::<Request>(&request.to_frame(Bytes::new(), ENVELOPE).unwrap()).is_err());
}

#[test]
fn a_trace_travels_as_an_extension() {
    let sent = Extended::new(Request::Put(put_request()), Extensions::traced(Some(TRACE)));
    let frame = sent.as_ref().to_frame(Bytes::new(), ENVELOPE).unwrap();
    assert_eq!(from_extended_frame::<Request>(&frame).unwrap(), sent);
}

#[test]
fn an_error_code_does_not_depend_on_the_text() {
    let reworded = Failure::from(Invalid::Keyspace { detail: "WRONGTYPE".to_owned() });
    assert_eq!(reworded.code(), None);
    assert!(reworded.with_code(ErrorCode::TypedValue).is_typed_value());
    let released = Failure::typed_value(b"k", ValueType::String(1));
    assert!(released.to_string().starts_with("the value has a type: key `k`"));
    assert_eq!(released.clone().with_code(ErrorCode::TypedValue), released);
    assert_eq!(status_with(&[3, 0, 2, 0, 0, 0, 99, 0]), Some(Extensions::NONE), "a later code");
}

#[test]
fn commands_refuse_unknown_members_and_results_ignore_them() {
    assert_eq!(from_json(r#"{"name":"a"}"#), Ok(CreateKeyspace::new(name("a"))));
    let later = r#"{"name":"a","dry_run":true}"#;
    assert!(from_json::<CreateKeyspace>(later).is_err());
    assert!(from_json::<AlterKeyspace>(later).is_err());
    assert_eq!(from_json(r#"{"version":"9","os":"x"}"#), Ok(Build::new("9".to_owned(), None)));
}

#[test]
fn golden_json_of_keyspace_commands() {
    let mut create = CreateKeyspace::new(name("a"));
    create.replication_factor = vec![(name("eu"), 3)];
    create.grouping = Grouping::Before(b'/');
    create.settings.ttl = Some(Some(SECOND));
    create.settings.comment = Some("c".to_owned());
    let json = r#"{"name":"a","replication_factor":[["eu",3]],"conflict":"siblings","serial":false,"grouping":{"Before":47},"settings":{"ttl":{"secs":1,"nanos":0},"comment":"c"}}"#;
    assert_eq!(to_json(&create), json);
    assert_eq!(from_json(json), Ok(create));

    let alter =
        AlterKeyspace::new(name("a"), KeyspaceSettings { ttl: Some(None), ..Default::default() });
    let json = r#"{"name":"a","replication_factor":[],"settings":{"ttl":null}}"#;
    assert_eq!(to_json(&alter), json);
    assert_eq!(from_json(json), Ok(alter));
}

#[test]
fn golden_bytes_of_a_stored_digest() {
    let extensions = Extensions { stored_digest: 7.try_into().ok(), ..Extensions::NONE };
    let field = [11, 0, 8, 0, 0, 0, 7, 0, 0, 0, 0, 0, 0, 0];
    assert!(Request::Status.encode_meta(&extensions).unwrap().ends_with(&field));
    assert_eq!(status_with(&field), Some(extensions));
}

#[test]
fn the_admission_extensions_keep_their_bytes() {
    let shed = 7.try_into().ok();
    let extensions = Extensions { shed, is_renewal: true, is_step: true, ..Extensions::NONE };
    let meta = Request::Status.encode_meta(&extensions).unwrap();
    assert_eq!(Request::decode_meta(&meta).unwrap().extensions, extensions);
    assert_eq!(meta[4..], [32, 0, 4, 0, 0, 0, 7, 0, 0, 0, 33, 0, 0, 0, 0, 0, 34, 0, 0, 0, 0, 0]);
}

#[test]
fn named_holders_keep_their_bytes() {
    let holders = Some([crate::ids::NodeIndex(3)].into());
    let extensions = Extensions { holders, ..Extensions::NONE };
    let meta = Request::Status.encode_meta(&extensions).unwrap();
    assert_eq!(Request::decode_meta(&meta).unwrap().extensions, extensions);
    assert_eq!(meta[4..], [48, 0, 10, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 3, 0]);
}

#[test]
fn the_mark_of_a_checked_put_keeps_its_bytes() {
    let extensions = Extensions { is_checked: true, ..Extensions::NONE };
    let meta = Request::Status.encode_meta(&extensions).unwrap();
    assert_eq!(Request::decode_meta(&meta).unwrap().extensions, extensions);
    assert_eq!(meta[4..], [49, 0, 0, 0, 0, 0]);
}

#[test]
fn the_contention_mark_keeps_its_bytes() {
    let extensions = Extensions { contended_ms: 5_000.try_into().ok(), ..Extensions::NONE };
    let meta = Request::Status.encode_meta(&extensions).unwrap();
    assert_eq!(Request::decode_meta(&meta).unwrap().extensions, extensions);
    assert_eq!(meta[4..], [47, 0, 2, 0, 0, 0, 0x88, 0x13]);
}

#[test]
fn the_expiry_bound_keeps_its_bytes() {
    let extensions = Extensions { expiry_bound: ExpiryBound::AtLeast, ..Extensions::NONE };
    let meta = Request::Status.encode_meta(&extensions).unwrap();
    assert_eq!(Request::decode_meta(&meta).unwrap().extensions, extensions);
    assert_eq!(meta[4..], [43, 0, 0, 0, 0, 0]);
}

#[test]
fn the_extensions_of_edits_keep_their_bytes() {
    let (session, rename_to) = (Some([7].into()), Some([8].into()));
    let extensions = Extensions { session, rename_to, ..Extensions::NONE };
    let meta = Request::Status.encode_meta(&extensions).unwrap();
    assert_eq!(Request::decode_meta(&meta).unwrap().extensions, extensions);
    assert_eq!(meta[4..], [36, 0, 1, 0, 0, 0, 7, 37, 0, 1, 0, 0, 0, 8]);
}

#[test]
fn a_grouped_acknowledgement_keeps_its_bytes() {
    let [first, other] = [6, 7].map(crate::ids::OperationId);
    let extensions = Extensions { other_operations: Some([other].into()), ..Extensions::NONE };
    let field = [35, 0, 16, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 7, 0, 0, 0, 0, 0, 0, 0];
    assert!(Request::Status.encode_meta(&extensions).unwrap().ends_with(&field));
    assert!(status_with(&field).unwrap().operations(first).eq([first, other]));
}
