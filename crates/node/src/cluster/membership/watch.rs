//! Drives the failure detector: feeds it inputs, fires its timers and executes its effects.

use std::sync::Arc;

use arc_swap::ArcSwap;
use atoll_protocol::ids::NodeIndex;
use tokio::sync::{Notify, mpsc};

use super::Membership;
use super::detector::{Detector, Effect, Input, OwnPlace};
use super::suspicion::Suspicions;

/// The capacity of the input queue: one second of traffic in a pool of hundreds. Excess inputs are dropped, like datagrams.
const INPUTS_MAX: usize = 1_024;

/// A handle for sending inputs to the failure detector and reading its suspicions. Cheap to clone.
#[derive(Clone)]
pub struct Detection {
    shared: Arc<Shared>,
}

struct Shared {
    inputs: mpsc::Sender<Input>,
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
        let shared = Arc::new(Shared { inputs, suspicions, silence_changed });
        (Self { shared }, Inputs(received))
    }

    /// Queues an input. It is dropped if the queue is full or the node is stopping.
    pub fn tell(&self, input: Input) {
        let _ = self.shared.inputs.try_send(input);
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
        let begin = |place: &OwnPlace| {
            let times = (self.env.mono(), self.env.wall());
            Detector::new(place, times, || self.env.random_u64())
        };
        let (mut place, mut epoch) = (self.place(), self.cluster.view().topology.epoch());
        let mut detector = begin(&place);
        loop {
            let now_at = self.place();
            if now_at != place {
                // The set of nodes has changed. The new detector relearns their states within seconds.
                place = now_at;
                let before = std::mem::replace(&mut detector, begin(&place));
                detector.follow(before);
            }
            let wake_at = detector.wake_at();
            let input = tokio::select! {
                biased;
                () = self.tasks.cancelled() => return,
                input = inputs.0.recv() => input,
                later = self.cluster.later_epoch(epoch) => {
                    epoch = later;
                    continue;
                }
                () = self.env.sleep_until(wake_at) => None,
            };
            let now = self.env.mono();
            let mut effects = Vec::new();
            detector.guard(now);
            if let Some(input) = input {
                detector.handle(now, input, &mut effects);
            }
            if detector.wake_at() <= now {
                detector.wake(now, |node| self.peers.last_contact(node), &mut effects);
            }
            effects.into_iter().for_each(|effect| self.execute(effect));
        }
    }

    fn place(&self) -> OwnPlace {
        let view = self.cluster.view();
        let all = (0..).map(NodeIndex).zip(view.topology.nodes());
        let dcs = all.map(|(index, node)| view.topology.has(index).then_some(node.dc)).collect();
        OwnPlace { own: self.cluster.own(), dcs }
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
