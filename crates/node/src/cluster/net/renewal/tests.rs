use std::sync::atomic::Ordering;

use std::sync::Arc;

use atoll_protocol::ids::NodeIndex;

use crate::cluster::net::Peers;
use crate::cluster::net::fake_link::FakeLink;
use crate::runtime::env::RealEnv;

#[tokio::test]
async fn the_link_that_is_used_for_sending_shows_the_latest_certificate() {
    const PEER: NodeIndex = NodeIndex(1);
    let cases: [(&[bool], bool); 5] = [
        (&[], false),
        (&[false], false),
        (&[true], true),
        (&[true, false], false),
        // Both sides dialled at once, and the peer's handshake still saw the old certificate.
        (&[true, false, true], true),
    ];
    for (links, expected) in cases {
        let peers = Peers::new(RealEnv::create(), Arc::default(), 2, || 0);
        for is_outdated in links {
            let link = FakeLink::create();
            link.is_outdated.store(*is_outdated, Ordering::Relaxed);
            peers.adopt(PEER, link);
        }
        assert_eq!(peers.needs_renewal(PEER), expected, "{links:?}");
    }
}
