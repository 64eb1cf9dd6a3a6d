//! Tests of the coordinator's messages to other replicas, using links that record their frames.

use std::time::Duration;

use atoll_protocol::frame::Frame;
use atoll_protocol::ids::{Incarnation, KeyspaceId, Name};
use atoll_protocol::purge::PurgeFrontier;
use atoll_protocol::record::CellBody;
use atoll_protocol::scan::{KeyFilter, Order};
use atoll_protocol::time::WallTime;
use atoll_protocol::topology::Edit;
use atoll_protocol::trace::TraceContext;
use atoll_protocol::version::Context;
use atoll_protocol::wire::{
    self, Kind, Pace, PeerNotice, PeerReply, PeerRequest, QuorumKind, Wanted,
};
use atoll_storage::Options;
use bytes::Bytes;
use futures_util::FutureExt;
use tempfile::TempDir;

use super::running_put::{PutOperation, RunningPut};
use super::timeline::{CallKind, CallOutcome, Timeline};
use super::*;
use crate::cluster::net::fake_link::FakeLink;
use crate::deps;
use crate::healing::handoff::{HandoffLimits, HintStore};
use crate::healing::repair::{Repair, RepairPacing};
use crate::request::scan::{Scan, ScanPurpose, Scans};
use crate::runtime::env::{BoxFuture, EnvBackend};
use crate::store::replica::{MintRequest, StoredKey};
use crate::telemetry::{Arrival, KeyNames, TraceSettings};

const HOUR: Duration = Duration::from_secs(3_600);
const TRACEPARENT: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";

/// A coordinator that stores its hints in `folder`.
pub(crate) fn coordinator(folder: &TempDir, deps: &Deps) -> Coordinator {
    let repair = Repair::new(deps, RepairPacing { cycle: HOUR });
    let disk = deps::tests::disk_of(folder, "hints");
    let hints = HintStore::open(&disk, &Options::default()).unwrap();
    let limits = HandoffLimits { bytes_max: 1 << 20, age_max: HOUR };
    Coordinator::new(deps, Handoff::start(deps, repair, hints, limits))
}

pub(crate) fn handoff_of(coordinator: &Coordinator) -> Handoff {
    coordinator.inner.handoff.clone()
}

/// A get and a put of `k` at ALL.
pub(crate) fn requests(deps: &Deps, trace: Option<TraceContext>) -> (Get, Put) {
    let at = deps.env.mono();
    let (arrival, deadline) = (Arrival { at, trace }, at.after(HOUR));
    let (name, key) = (Name::new("default").unwrap(), Bytes::from_static(b"k"));
    let target = Target::locate(&deps.cluster, &name, key).unwrap();
    let (local, level) = (deps.cluster.own_dc(), Level::All);
    let get = Get::plain(target.clone(), level, local, deadline, arrival);
    let put = Put {
        context: Context::new(target.stored.token().0),
        target,
        level,
        local,
        quorum: QuorumKind::Strict,
        body: CellBody::Value(Bytes::from_static(b"v")),
        at_least: None,
        expiry: None,
        is_checked: false,
        deadline,
        arrival,
    };
    (get, put)
}

/// The trace context in a put or read sent to a replica.
fn trace_of(frame: &Frame) -> Option<TraceContext> {
    if Kind::from_byte(frame.kind) == Some(Kind::PeerNotice) {
        let notice = wire::from_extended_frame(frame).unwrap();
        assert!(matches!(notice.message, PeerNotice::Apply { .. }), "{notice:?}");
        return notice.extensions.trace;
    }
    let request = wire::from_extended_frame(frame).unwrap();
    assert!(
        matches!(request.message, PeerRequest::Read { .. } | PeerRequest::Call(_)),
        "{request:?}"
    );
    request.extensions.trace
}

#[tokio::test]
async fn traces_are_passed_on_to_replicas() {
    let folder = TempDir::new().unwrap();
    let deps = deps::tests::first_of_three(&folder);
    let links = [NodeIndex(1), NodeIndex(2)].map(|peer| {
        let link = FakeLink::create();
        deps.peers.adopt(peer, link.clone());
        link
    });
    let coordinator = coordinator(&folder, &deps);
    let trace: TraceContext = TRACEPARENT.parse().unwrap();
    for (trace, expected) in [(Some(trace), Some(trace.trace)), (None, None)] {
        let (get, put) = requests(&deps, trace);
        coordinator.get(get, drop);
        coordinator.put(put, Box::new(drop));
        for link in &links {
            // bounded poll: the runner ends a test that hangs.
            while link.sent.lock().len() < 2 {
                deps.env.sleep(Duration::from_millis(1)).await;
            }
            let sent: Vec<_> = link.sent.lock().drain(..).collect();
            let traces = sent.iter().map(|frame| trace_of(frame).map(|trace| trace.trace));
            assert!(traces.eq([expected; 2]), "{sent:?}");
        }
    }
    deps.tasks.stop().await;
}

#[tokio::test]
async fn a_failed_request_is_traced_and_its_key_named_only_if_that_is_allowed() {
    for (keys, expected) in [(KeyNames::Token, None), (KeyNames::Key, Some("k".into()))] {
        let folder = TempDir::new().unwrap();
        let mut deps = deps::tests::first_of_three(&folder);
        let settings = TraceSettings { slow_request: Some(HOUR), keys };
        let (tracer, mut spans) = Tracer::exporting(deps.env.clone(), settings, Arc::default());
        deps.tracer = tracer;
        let (_, put) = requests(&deps, None);
        let token = put.target.stored.token().to_string();
        for peer in [1, 2] {
            deps.peers.note_trouble(NodeIndex(peer), "refused");
        }
        coordinator(&folder, &deps).put(put, Box::new(drop));
        let [span] = &spans.take()[..] else { panic!("one span expected") };
        assert!(span.error.as_ref().is_some_and(|error| error.contains("ALL")), "{span:?}");
        let value = |name| {
            span.attributes.iter().find(|(attribute, _)| *attribute == name).map(|(_, value)| value)
        };
        assert_eq!(value("atoll.token"), Some(&token.into()));
        assert_eq!(value("atoll.key"), expected.as_ref());
        deps.tasks.stop().await;
    }
}

#[tokio::test]
async fn reads_that_are_lost_with_a_replaced_link_are_sent_on_the_new_one() {
    let folder = TempDir::new().unwrap();
    let deps = deps::tests::first_of_three(&folder);
    let (restarted, old, new) = (NodeIndex(2), FakeLink::create(), FakeLink::create());
    deps.peers.adopt(NodeIndex(1), FakeLink::create());
    let old_id = deps.peers.adopt(restarted, old.clone());
    let coordinator = coordinator(&folder, &deps);
    let (get, _) = requests(&deps, None);
    let token = get.target.stored.token();
    let scans = Scans { deps: &deps, coordinator: &coordinator };
    let mut scan = Box::pin(scans.page(
        Order::Forward,
        Scan {
            purpose: ScanPurpose::Application,
            keyspace: get.target.keyspace.clone(),
            range: StoredKey::range((token, token)),
            keys: KeyFilter::default(),
            wanted: Wanted::Keys,
            level: get.level,
            local: get.local,
            items_max: 1,
            pace: Pace::Prompt,
            deadline: get.deadline,
        },
    ));
    coordinator.get(get, drop);
    assert!(scan.as_mut().now_or_never().is_none());
    // bounded poll: the runner ends a test that hangs.
    while old.sent.lock().len() < 2 {
        deps.env.sleep(Duration::from_millis(1)).await;
    }

    deps.peers.adopt(restarted, new.clone());
    deps.peers.drop_link(restarted, old_id, "replaced");
    assert!(scan.as_mut().now_or_never().is_none());
    let sent: Vec<PeerRequest> =
        new.sent.lock().iter().map(|frame| wire::from_frame(frame).unwrap()).collect();
    assert!(matches!(sent[..], [PeerRequest::Read { .. }, PeerRequest::Range(_)]), "{sent:?}");
    deps.tasks.stop().await;
}

#[tokio::test]
async fn a_damaged_coordinator_requires_only_the_unpurged_writes_of_a_session() {
    let stored = StoredKey::new(KeyspaceId(1), b"k");
    let folder = deps::tests::folder_with_damaged(&stored);
    let (deps, link) = (deps::tests::first_of_three(&folder), FakeLink::create());
    deps.peers.adopt(NodeIndex(1), link.clone());
    deps.peers.note_trouble(NodeIndex(2), "refused");
    let coordinator = coordinator(&folder, &deps);
    let (get, _) = requests(&deps, None);
    assert!(deps.replica.read_own(&get.target.stored).await.is_err());
    let mut frontier = PurgeFrontier::default();
    frontier.raise(Incarnation(7), 1);
    deps.replica.frontiers().adopt([((KeyspaceId(1), get.target.partition), frontier)]);
    for (counter, expected) in [(1, Ok(true)), (2, Err(Failure::SessionBehind { answered: 1 }))] {
        let mut session = Context::new(stored.token().0);
        session.observe(Incarnation(7), counter);
        let (sender, result) = oneshot::channel();
        let get = Get { level: Level::One, at_least: Some(session), ..get.clone() };
        coordinator.get(get, move |found| drop(sender.send(found)));
        let absent = async |_: PeerRequest, _: Bytes| (PeerReply::Absent, Bytes::new());
        let found = deps::tests::with_peer(&deps.peers, &link, absent, result).await.unwrap();
        assert_eq!(found.map(|found| found.record.is_empty()), expected);
    }
    deps.tasks.stop().await;
}

#[tokio::test]
async fn a_put_waits_for_another_datacenter_while_a_local_replica_is_down() {
    let text = "cluster = 'demo'\npartitions = 256\n\
        [[dc]]\nname = 'eu'\nreplication_factor = 2\n\
        [[dc]]\nname = 'us'\nreplication_factor = 1\n\
        [[node]]\nid = 'eu-1'\ndc = 'eu'\nrack = 'a'\n\
        [[node]]\nid = 'eu-2'\ndc = 'eu'\nrack = 'b'\n\
        [[node]]\nid = 'us-1'\ndc = 'us'\nrack = 'a'\n";
    let folder = TempDir::new().unwrap();
    let deps = deps::tests::first_of(&folder, text);
    let coordinator = coordinator(&folder, &deps);
    let (get, _) = requests(&deps, None);
    let levels: [Level; 3] = [Level::LocalQuorum, Level::Quorum, Level::All];
    let waits = |level: Level| coordinator.waits_for_other_dcs(&get.target, level);
    assert_eq!(levels.map(waits), [false, true, true]);
    deps.peers.adopt(NodeIndex(1), FakeLink::create());
    assert_eq!(levels.map(waits), [false, false, true]);
    deps.tasks.stop().await;
}

/// An environment that panics on use, to prove that an idle tracer never touches it.
struct Untouched;

impl EnvBackend for Untouched {
    fn mono(&self) -> MonoTime {
        panic!("the clock is read")
    }

    fn wall(&self) -> WallTime {
        panic!("the clock is read")
    }

    fn sleep_until(&self, _: MonoTime) -> BoxFuture<'static, ()> {
        panic!("a task waits")
    }

    fn random(&self, _: &mut [u8]) {
        panic!("a random number is drawn")
    }

    fn spawn(&self, _: &'static str, _: BoxFuture<'static, ()>) {
        panic!("a task is begun")
    }

    fn blocking(&self, _: Box<dyn FnOnce() + Send>) {
        panic!("a task is begun")
    }

    fn exit(&self, reason: &str) -> ! {
        panic!("{reason}")
    }

    fn parallelism(&self) -> usize {
        1
    }
}

#[tokio::test]
async fn a_request_without_a_trace_reads_no_clock_and_allocates_nothing_for_one() {
    let folder = TempDir::new().unwrap();
    let mut deps = deps::tests::first_of_three(&folder);
    let settings = TraceSettings { slow_request: Some(HOUR), keys: KeyNames::Token };
    let env = Env::new(Arc::new(Untouched));
    let (tracer, mut spans) = Tracer::exporting(env, settings, Arc::default());
    deps.tracer = tracer.clone();
    let coordinator = coordinator(&folder, &deps);
    let (get, _) = requests(&deps, None);
    let mut timeline = Timeline::new(&tracer, get.arrival);
    // Record nine calls, as for three replicas in each of three datacenters.
    for node in (0..9).map(NodeIndex) {
        assert_eq!(timeline.ask(CallKind::Apply, node, None), None);
        timeline.hear(node, CallOutcome::Done);
    }
    timeline.finish(None);
    coordinator.report(get.subject(), &timeline);
    assert!(!timeline.steps.spilled() && spans.take().is_empty());
    deps.tasks.stop().await;
}

#[tokio::test]
async fn a_get_is_read_alone_only_if_the_local_replica_meets_its_level() {
    let folder = TempDir::new().unwrap();
    let deps = deps::tests::first_of_three(&folder);
    let coordinator = coordinator(&folder, &deps);
    let (mut get, _) = requests(&deps, None);
    let dcs = [DcIndex(0), DcIndex(1)];
    assert_eq!((deps.cluster.own(), deps.cluster.own_dc()), (NodeIndex(0), dcs[0]));
    for counts in (1..=3_u8).flat_map(|here| (0..=2).map(move |there| [here, there])) {
        let places = dcs.into_iter().zip(counts).flat_map(|(dc, count)| vec![dc; count.into()]);
        get.target.replicas.nodes = (0..).map(NodeIndex).zip(places).collect();
        get.target.replicas.counts = counts.into_iter().collect();
        let levels = Level::NAMED.into_iter().chain([Level::LocalQuorumPlus(1)]);
        for (level, local) in levels.flat_map(|level| dcs.map(|local| (level, local))) {
            let spec = quorum_spec(&get.target, level, local);
            let is_met = spec.is_ok_and(|spec| spec.is_met_by(|dc| u16::from(dc == dcs[0])));
            // The remaining cases are rare, and are left to the state machine.
            let is_common = match level {
                Level::Quorum | Level::LocalQuorum => counts[1] == 0 && local == dcs[0],
                _ => matches!(level, Level::One | Level::LocalOne),
            };
            let record = coordinator.read_alone(&Get { level, local, ..get.clone() });
            assert_eq!(record.is_some(), is_met && is_common, "{level} {counts:?} {local:?}");
        }
    }
}

#[tokio::test]
async fn a_record_minted_after_the_timeout_is_hinted_to_all_other_replicas() {
    check_hints_of_late_mint(|_, put| {
        put.fail(&mut put.lock(), Failure::nothing_acked(Level::All))
    })
    .await;
}

#[tokio::test]
async fn a_record_minted_after_a_topology_change_is_hinted_to_all_other_replicas() {
    check_hints_of_late_mint(|Deps { cluster, .. }, put| {
        let later = cluster.view().topology.after(&[Edit::Pause]).unwrap();
        let epoch = cluster.change_topology(later).unwrap().topology.epoch();
        cluster.raise_floor(put.operation.target.partition, epoch);
        assert!(!put.coordinator.admits_own(&put.operation.target));
    })
    .await;
}

/// Calls `overtake` between the admission of a put and its mint.
async fn check_hints_of_late_mint(overtake: impl FnOnce(&Deps, &RunningPut)) {
    let folder = TempDir::new().unwrap();
    let deps = deps::tests::first_of_three(&folder);
    let peers = [NodeIndex(1), NodeIndex(2)];
    for peer in peers {
        deps.peers.adopt(peer, FakeLink::create());
    }
    let coordinator = coordinator(&folder, &deps);
    let (_, put) = requests(&deps, None);
    let params = put.params();
    let machine = coordinator.admit_put(&put.target, &params).unwrap();
    let Put { target, body, context, expiry, deadline, .. } = put;
    let (id, conflict) = (coordinator.inner.operations.next_id(), target.keyspace.conflict);
    let operation = PutOperation::new(id, target, params, context.clone(), &body, None);
    let slot = coordinator.enter().unwrap();
    let put = RunningPut::new(coordinator.clone(), slot, operation, machine, Box::new(drop));
    overtake(&deps, &put);
    put.begin(MintRequest { conflict, body, context, expiry, deadline });
    // bounded poll: the runner ends a test that hangs.
    while put.lock().state.own.is_none() {
        deps.env.sleep(Duration::from_millis(1)).await;
    }
    let is_hinted = |node| coordinator.inner.handoff.waits_since(node).is_some();
    assert_eq!((peers.map(is_hinted), is_hinted(deps.cluster.own())), ([true; 2], false));
    deps.tasks.stop().await;
}
