//! Login links and node summaries.

use super::super::{DcLinks, NodeSummary, PeerReply, PeerRequest, Reply, Request, RequestCounts};
use super::redis::lines;
use super::{SECOND, name};
use crate::time::WallTime;
use crate::topology::PasswordHash;

pub(super) const REQUEST: Request = Request::ConsoleLink(PasswordHash([7; 32]));
pub(super) const REPLY: Reply = Reply::ConsoleLink(SECOND);

pub(super) fn peer_reply() -> PeerReply {
    PeerReply::Summary(Box::new(NodeSummary {
        version: "1".to_owned(),
        boot: 2,
        uptime: SECOND,
        data_bytes: 3,
        certificate_expiry: Some(WallTime::default()),
        reads: RequestCounts { by_latency: vec![4, 5], failed: 6 },
        writes: RequestCounts::default(),
        links: vec![DcLinks {
            dc: name("eu"),
            reachable: 7,
            rtt: Some(SECOND),
            lag: None,
            sent_bytes: 8,
        }],
        conditions: Vec::new(),
    }))
}

#[test]
fn golden_bytes_of_console_messages() {
    let groups = [
        lines(&[REQUEST]),
        lines(&[REPLY]),
        lines(&[PeerRequest::Summary]),
        lines(&[peer_reply()]),
    ];
    assert_eq!(groups.join("\n"), include_str!("console.hex"));
}
