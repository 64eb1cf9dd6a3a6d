//! Two scenarios whose datagram traces are compared: a frame exchange, and a connection storm with faults.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use atoll_node::cluster::net::{Link, Protocol};
use atoll_node::runtime::env::Env;
use atoll_protocol::time::MonoTime;
use xxhash_rust::xxh3::xxh3_64;

use super::lab::{Host, Lab, Sent, WireConditions, dial, frame};
use super::{APP, N1, N2};

/// Frames per direction and link of an exchange.
const FRAMES: u64 = 150;

/// Sends all frames on `link` while receiving as many. Checks their contents, and that each arrives exactly once.
async fn converse(env: Env, link: Arc<dyn Link>) {
    let mut seen = BTreeSet::new();
    for number in 0..FRAMES {
        link.send(frame(number)).unwrap();
        if number % 16 == 0 {
            env.sleep_until(env.mono().after(Duration::from_millis(3))).await;
        }
    }
    for _ in 0..FRAMES {
        let received = link.recv().await.expect("the link holds");
        assert_eq!(received, frame(received.request));
        assert!(seen.insert(received.request), "once");
    }
}

fn converse_as(host: &Host, link: &Arc<dyn Link>) -> impl Future<Output = ()> + Send + use<> {
    converse(host.deps.env.clone(), Arc::clone(link))
}

/// Two nodes and a client exchange frames over a faulty network. Returns the datagrams and the end time.
pub(super) fn exchange(seed: u64) -> (Vec<Sent>, MonoTime) {
    let lab = Lab::new(seed, WireConditions::FOUL);
    let (n1, n2, app) = (lab.start(1, N1), lab.start(2, N2), lab.start(9, APP));
    let (ours, theirs) = lab.connect(&n1, &n2);
    assert_eq!((ours.protocol(), theirs.protocol()), (Protocol::Peer, Protocol::Peer));
    assert_eq!((ours.identity(), theirs.identity()), (&n2.identity, &n1.identity));
    let (client, served) = lab.connect(&app, &n1);
    assert_eq!((client.protocol(), served.protocol()), (Protocol::Client, Protocol::Client));
    assert_eq!(served.identity(), &app.identity);
    n2.deps.env.spawn("test", Box::pin(converse_as(&n2, &theirs)));
    n1.deps.env.spawn("test", Box::pin(converse_as(&n1, &served)));
    app.deps.env.spawn("test", Box::pin(converse_as(&app, &client)));
    lab.block_on(&n1, converse_as(&n1, &ours));
    // Let the other three tasks finish, and their last frames be acknowledged.
    lab.pass(Duration::from_secs(20));
    assert!([ours, theirs, client, served].iter().all(|link| !link.is_closed()));
    let log = std::mem::take(&mut *lab.wire.log.lock());
    (log, lab.exec.now())
}

/// The number of clients that dial simultaneously: enough to make the listener require address validation.
const CROWD: u8 = 80;

/// Many clients dial one node, which in turn dials a node that is repeatedly killed and partitioned.
pub(super) fn storm(seed: u64) -> (Vec<Sent>, MonoTime) {
    let lab = Lab::new(seed, WireConditions::FOUL);
    let (n1, mut n2) = (lab.start(1, N1), lab.start(2, N2));
    echo(&n1);
    let crowd: Vec<Host> =
        (0..CROWD).map(|number| lab.start(100 + number, &format!("{APP}{number}"))).collect();
    for app in &crowd {
        chat(app, &n1);
    }
    for conditions in [WireConditions::FOUL, WireConditions::CUT, WireConditions::FOUL] {
        lab.set_conditions(conditions);
        echo(&n2);
        chat(&n1, &n2);
        lab.pass(Duration::from_millis(1_300));
        lab.kill(n2);
        n2 = lab.start(2, N2);
    }
    lab.pass(Duration::from_secs(6));
    let log = std::mem::take(&mut *lab.wire.log.lock());
    assert!(was_asked_to_retry(&log, n1.deps.address), "the crowd is too small");
    (log, lab.exec.now())
}

/// Accepts links forever and echoes their frames.
fn echo(host: &Host) {
    let (accepting, env) = (Arc::clone(&host.transport), host.deps.env.clone());
    let accept = async move {
        while let Some(link) = accepting.accept().await {
            let echo = async move {
                while let Some(frame) = link.recv().await {
                    // Ignore a failed send: if the link has closed, the next `recv` ends the loop.
                    let _ = link.send(frame);
                }
            };
            env.spawn("echo", Box::pin(echo));
        }
    };
    host.deps.env.spawn("test", Box::pin(accept));
}

/// Dials and sends until the link breaks or enough has come back.
fn chat(host: &Host, to: &Host) {
    let dialing = dial(host, to);
    let chat = async move {
        let Ok(link) = dialing.await else { return };
        for number in 0..10 {
            if link.send(frame(number)).is_err() || link.recv().await.is_none() {
                return;
            }
        }
    };
    host.deps.env.spawn("test", Box::pin(chat));
}

/// Whether the first packet from `listener` to a dialler was a QUIC Retry, which is recognized by its small size.
fn was_asked_to_retry(log: &[Sent], listener: SocketAddr) -> bool {
    let mut first = BTreeMap::new();
    for (_, from, to, length) in log {
        if *from == listener {
            first.entry(*to).or_insert(*length);
        }
    }
    first.values().any(|length| *length < 300)
}

/// A hash of a scenario's datagram trace and end time.
pub(super) fn digest((log, end): &(Vec<Sent>, MonoTime)) -> u64 {
    xxh3_64(format!("{end:?} {log:?}").as_bytes())
}
