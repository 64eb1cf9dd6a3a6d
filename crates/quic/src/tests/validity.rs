//! Connections close when the peer's certificate becomes invalid, and are marked as outdated after a reload.

use std::fs;

use atoll_protocol::time::WallTime;
use rcgen::date_time_ymd;

use crate::tests::pki::{Authority, Leaf, now};
use crate::tests::{CLIENT, NODE, bind, client_config, frame, node_config, pair, within};
use crate::{CloseCode, ClosedBy, Credentials, EndpointConfig, Look};

#[tokio::test]
async fn a_connection_ends_with_its_peers_certificate() {
    let authority = Authority::new();
    let paths = authority.issue("app", &Leaf { not_after_year: 2_090, ..Leaf::new(CLIENT) });
    let credentials = Credentials::load(&paths, now()).unwrap();
    let short = EndpointConfig { credentials, ..client_config(&authority) };
    let (short, long, node) =
        (bind(short), bind(client_config(&authority)), bind(node_config(&authority)));
    let ((ending, _theirs), (lasting, theirs)) =
        (pair(&short, &node).await, pair(&long, &node).await);

    let end = date_time_ymd(2_090, 1, 1).unix_timestamp().unsigned_abs() * 1_000_000;
    let after = WallTime::from_micros(end + 2_000_000);
    assert!(node.clients_until(WallTime::from_micros(end)).is_empty());
    let ends = node.clients_until(after);
    assert_eq!(ends.keys().map(ToString::to_string).collect::<Vec<_>>(), [CLIENT]);

    assert!(node.close_invalid(now(), Look::All).is_empty());
    let ended = node.close_invalid(after, Look::Ends);
    assert_eq!(ended.len(), 1, "{ended:?}");
    let reason = within(ending.closed()).await;
    assert_eq!(
        (reason.by, reason.code),
        (ClosedBy::Peer, Some(CloseCode::Credentials)),
        "{reason}"
    );
    assert!(reason.reason.contains("has expired"), "{reason}");
    lasting.send(frame(1, "x")).unwrap();
    assert_eq!(within(theirs.recv()).await.unwrap().request, 1);
}

#[tokio::test]
async fn a_connection_ends_when_its_peers_ca_is_not_trusted_any_more() {
    let (old, new) = (Authority::new(), Authority::named("another CA"));
    let (dialer, node) = (bind(client_config(&old)), bind(node_config(&old)));
    let (ours, theirs) = pair(&dialer, &node).await;
    let paths = new.issue("n1", &Leaf::new(NODE));
    fs::write(&paths.ca, format!("{}{}", old.pem, new.pem)).unwrap();
    node.set_credentials(&Credentials::load(&paths, now()).unwrap()).unwrap();
    assert!(theirs.is_outdated() && !ours.is_outdated());
    assert!(node.close_invalid(now(), Look::All).is_empty(), "both are trusted");

    fs::write(&paths.ca, &new.pem).unwrap();
    node.set_credentials(&Credentials::load(&paths, now()).unwrap()).unwrap();
    assert_eq!(node.close_invalid(now(), Look::All).len(), 1);
    assert_eq!(within(ours.closed()).await.code, Some(CloseCode::Credentials));
}
