//! Drives the failure detector: feeds it inputs, fires its timers and executes its effects.

use std::collections::BTreeSet;
use std::sync::Arc;

use arc_swap::ArcSwap;
use atoll_protocol::ids::NodeIndex;
use atoll_protocol::topology::Topology;
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc};

use super::Membership;
use super::detector::{Detector, Effect, Input, OwnPlace};
use super::suspicion::Suspicions;

/// The capacity of the input queue: four inputs from each of 1,024 nodes. Excess inputs are dropped, like datagrams.
const INPUTS_MAX: usize = 4_096;

/// A handle for sending inputs to the failure detector and reading its suspicions. Cheap to clone.
#[derive(Clone)]
pub struct Detection {
    shared: Arc<Shared>,
}

struct Shared {
    inputs: mpsc::Sender<Input>,
    /// The peers whose last queued silence report was not empty.
    reporters: Mutex<BTreeSet<NodeIndex>>,
    suspicions: ArcSwap<Suspicions>,
    /// Notified when this node's silence report changes.
    silence_changed: Notify,
}

/// The receiving end of the detector's input queue.
pub struct Inputs(mpsc::Receiver<Input>);

impl Detection {
    /// Creates a handle and its input queue.
    pub fn new() -> (Self, Inputs) {
        let (inputs, received) = mpsc::channel(INPUTS_MAX);
        let (suspicions, silence_changed) = (ArcSwap::default(), Notify::new());
        let shared =
            Arc::new(Shared { inputs, reporters: Mutex::default(), suspicions, silence_changed });
        (Self { shared }, Inputs(received))
    }

    /// Queues an input. It is dropped if the queue is full or the node is stopping.
    pub fn tell(&self, input: Input) {
        let Ok(slot) = self.shared.inputs.try_reserve() else { return };
        let mut reporters = self.shared.reporters.lock();
        if let Input::Silence { from, silent } = &input {
            if !silent.is_empty() {
                reporters.insert(*from);
            } else if !reporters.remove(from) {
                // The report is still empty, as usual in a healthy cluster, so there is no need to wake the detector.
                return;
            }
        }
        slot.send(input);
    }

    /// The current suspicions.
    pub fn suspicions(&self) -> Arc<Suspicions> {
        self.shared.suspicions.load_full()
    }

    /// Resolves when this node's silence report changes.
    pub(super) async fn silence_changed(&self) {
        self.shared.silence_changed.notified().await;
    }

    fn publish(&self, suspicions: Arc<Suspicions>) {
        let before = self.shared.suspicions.swap(suspicions);
        if before.silent != self.shared.suspicions.load().silent {
            self.shared.silence_changed.notify_one();
        }
    }
}

impl Membership {
    /// Runs the detector until the node stops.
    pub(super) async fn watch(&self, mut inputs: Inputs) {
        let random = || self.env.random_u64();
        let mut topology = self.cluster.view().topology.clone();
        let times = (self.env.mono(), self.env.wall());
        let mut detector =
            Detector::new(&self.place(&topology), self.env.thresholds(), times, random);
        loop {
            let wake_at = detector.wake_at();
            let input = tokio::select! {
                biased;
                () = self.tasks.cancelled() => return,
                input = inputs.0.recv() => input,
                _ = self.cluster.later_epoch(topology.epoch()) => None,
                () = self.env.sleep_until(wake_at) => None,
            };
            let now = self.env.mono();
            let mut effects = Vec::new();
            detector.guard(now);
            // Update the members before handling the input, which may come from a new member.
            let view = self.cluster.view();
            if view.topology.epoch() != topology.epoch() {
                topology = view.topology.clone();
                detector.follow(&self.place(&topology), (now, self.env.wall()), random);
            }
            if let Some(input) = input {
                detector.handle(now, input, &mut effects);
            }
            if detector.wake_at() <= now {
                let heard_by = |node| self.peers.heard_by(node, now);
                detector.wake(now, |node| self.peers.last_contact(node), heard_by, &mut effects);
            }
            effects.into_iter().for_each(|effect| self.execute(effect));
        }
    }

    fn place(&self, topology: &Topology) -> OwnPlace {
        let dcs = topology.node_indices().filter_map(|node| Some((node, topology.node(node)?.dc)));
        OwnPlace { own: self.cluster.own(), dcs: dcs.collect() }
    }

    fn execute(&self, effect: Effect) {
        match effect {
            Effect::Send { to, datagram } => self.peers.send_datagram(to, datagram),
            Effect::SetHealth { node, health } => {
                tracing::info!(peer = %self.cluster.view().label(node), health = %health.name(), "peer changed its state");
                self.peers.set_health(node, health);
            }
            Effect::Publish(suspicions) => self.detection.publish(suspicions),
        }
    }
}
