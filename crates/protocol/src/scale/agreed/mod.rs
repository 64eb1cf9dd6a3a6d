//! Replicated autoscaling state: rules, announced peaks, requested servers and recent events.
//!
//! It is part of the topology, so a node that takes over scaling neither loses a server nor
//! requests it twice.
//!
//! ```text
//! Ordered ─▶ Joined ─▶ Leaving ─▶ Unwanted ─▶ (forgotten)
//!    └─────────never came───────────▲
//! ```
//!
//! Invariants
//! - Request numbers increase and are never reused, because a node with a stale topology may repeat
//!   a request to the provider.
//! - A server's stage only advances.
//! - A server becomes unwanted only when its node is not a cluster member.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::rules::{Peak, Rules};
use crate::backoff::Backoff;
use crate::collections::{VecMap, sort};
use crate::ids::{Name, NodeIndex};
use crate::mutants::{Mutant, seeded_bug};
use crate::time::WallTime;

/// Events that are kept for each datacenter.
const EVENTS_MAX: usize = 32;

/// Announcements that are kept for each datacenter.
const PEAKS_MAX: usize = 32;

/// Longest reason, in bytes.
const REASON_BYTES_MAX: usize = 200;

/// Autoscaling pauses after this many consecutive servers fail to join. All releases must apply this rule alike, so a node avoids
/// it by resuming with each failure (`topology/scaling/steps`).
const FAILURES_MAX: u32 = 3;

/// The reason of that pause.
const PAUSED_BY_FAILURES: &str =
    "3 servers in a row never joined. Look at the command that starts them, then resume";

/// The delays of the next order after consecutive orders have failed.
const ORDER_DELAYS: Backoff = Backoff::new(Duration::from_mins(1), Duration::from_mins(15));

/// The autoscaling state of each datacenter that has autoscaling configured.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Scaling {
    pub(crate) dcs: VecMap<Name, DcScaling>,
}

/// The autoscaling state of one datacenter.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DcScaling {
    /// The configured rules.
    pub rules: Rules,
    /// The reason why autoscaling is paused, or `None` if it is active.
    pub paused: Option<String>,
    /// Announced traffic peaks, ordered by start time; at most 32.
    pub peaks: Vec<Peak>,
    /// The total number of servers ever requested, which is also the latest request number.
    pub ordered: u64,
    /// The number of consecutive servers that failed to join.
    pub failures: u32,
    /// Requested servers that have not been terminated, in request order.
    pub servers: Vec<ElasticServer>,
    /// The most recent events, oldest first; at most 32.
    pub events: Vec<ScaleEvent>,
}

/// A server managed by autoscaling.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ElasticServer {
    /// The request number that identifies the server.
    pub request: u64,
    /// Its rack.
    pub rack: Name,
    /// Its lifecycle stage.
    pub stage: Stage,
    /// When it entered that stage.
    pub since: WallTime,
}

/// The lifecycle stage of an [`ElasticServer`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Stage {
    /// Requested, but not yet joined.
    Ordered,
    /// A cluster member, with this node index.
    Joined(NodeIndex),
    /// Handing off its data before removal.
    Leaving(NodeIndex),
    /// Not a cluster member, and ready to be terminated.
    Unwanted,
}

/// An entry in the autoscaling history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScaleEvent {
    /// The time of the event.
    pub at: WallTime,
    /// The kind of event.
    pub change: ScaleChange,
    /// A human-readable reason; at most 200 bytes.
    pub why: String,
}

/// The kind of a [`ScaleEvent`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ScaleChange {
    /// Scale-out: this many servers were requested.
    Out(u16),
    /// Scale-in: this many servers started leaving.
    In(u16),
    /// A requested server failed to join.
    Failed,
    /// Autoscaling was paused until an operator resumes it.
    Paused,
}

/// An idempotent change to a datacenter's autoscaling state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ScaleEdit {
    /// Sets the autoscaling rules.
    Rules(Rules),
    /// Pauses autoscaling for the given reason.
    Pause(String),
    /// Resumes autoscaling and resets the failure count.
    Resume,
    /// Announces a traffic peak, replacing any with the same start time.
    Announce(Peak),
    /// Cancels all announced peaks.
    Withdraw,
    /// Requests new servers, unless another request was made after `seen`.
    Order {
        /// The latest request number known to the sender.
        seen: u64,
        /// A rack for each server.
        racks: Vec<Name>,
        /// The time of the change.
        at: WallTime,
        /// The reason, recorded in the event history.
        why: String,
    },
    /// Records that a requested server has joined the cluster as `node`.
    Join {
        /// The server's request number.
        request: u64,
        /// The node.
        node: Name,
        /// The time of the change.
        at: WallTime,
    },
    /// Starts decommissioning servers.
    Leave {
        /// The servers' request numbers.
        requests: Vec<u64>,
        /// The time of the change.
        at: WallTime,
        /// The reason, recorded in the event history.
        why: String,
    },
    /// Abandons a server that failed to join. Three consecutive failures without a `Resume` pause autoscaling.
    GiveUp {
        /// The server's request number.
        request: u64,
        /// The time of the change.
        at: WallTime,
        /// The reason, recorded in the event history.
        why: String,
    },
    /// Records that a server has left the cluster and can be terminated.
    Release {
        /// The server's request number.
        request: u64,
        /// The time of the change.
        at: WallTime,
    },
    /// Removes the entry of a terminated server.
    Forget {
        /// The server's request number.
        request: u64,
    },
}

impl Scaling {
    /// Iterates over the datacenters that have autoscaling configured.
    pub fn dcs(&self) -> impl Iterator<Item = (&Name, &DcScaling)> {
        self.dcs.iter()
    }

    /// Returns the state of `dc`, or `None` if it has no autoscaling configured.
    pub fn of(&self, dc: &Name) -> Option<&DcScaling> {
        self.dcs.get(dc)
    }

    /// Whether the rules are valid, and request numbers are ascending and in range.
    pub(crate) fn is_legal(&self) -> bool {
        self.dcs.values().all(|dc| {
            let requests: Vec<u64> = dc.servers.iter().map(|server| server.request).collect();
            let is_known = requests.last().is_none_or(|last| *last <= dc.ordered);
            dc.rules.check().is_ok() && requests.is_sorted_by(|a, b| a < b) && is_known
        })
    }
}

impl DcScaling {
    pub(crate) fn new(rules: Rules) -> Self {
        Self {
            rules,
            paused: None,
            peaks: Vec::new(),
            ordered: 0,
            failures: 0,
            servers: Vec::new(),
            events: Vec::new(),
        }
    }

    /// Returns the server entry of `node`, if autoscaling added it.
    pub fn server_of(&self, node: NodeIndex) -> Option<&ElasticServer> {
        self.servers.iter().find(|server| server.stage.node() == Some(node))
    }

    /// Returns the number of consecutive orders in which a server failed to join, up to the latest one. That is skipped if none of
    /// its servers has failed so far.
    pub fn failed_orders(&self) -> u32 {
        let orders = self.events.rsplit(|event| matches!(event.change, ScaleChange::Out(_)));
        let mut failed = orders
            .map(|after| after.iter().any(|event| event.change == ScaleChange::Failed))
            .peekable();
        failed.next_if_eq(&false);
        failed.take_while(|has_failed| *has_failed).map(u32::from).sum()
    }

    /// Returns how long the next order waits after the last failure.
    pub fn order_delay(&self) -> Duration {
        let retries: Option<u32> = self.failed_orders().checked_sub(1);
        self.rules.hastened(retries.map_or(Duration::ZERO, |retries| ORDER_DELAYS.delay(retries)))
    }

    /// Returns `true` if so many servers wait to be terminated that a datacenter with `racks` racks must order no more.
    pub fn has_too_many_unwanted(&self, racks: usize) -> bool {
        let is_unwanted =
            |server: &&ElasticServer| matches!(server.stage, Stage::Leaving(_) | Stage::Unwanted);
        self.servers.iter().filter(is_unwanted).count()
            >= racks.max(1) * usize::from(self.rules.per_rack_max)
    }

    /// Whether an older release has paused autoscaling, and not an operator.
    pub(crate) fn is_paused_by_failures(&self) -> bool {
        self.paused.as_deref() == Some(PAUSED_BY_FAILURES)
    }

    /// Applies `edit`. `node_called` resolves the name of a cluster member to its index.
    pub(crate) fn make(
        &mut self,
        edit: &ScaleEdit,
        node_called: impl Fn(&Name) -> Option<NodeIndex>,
    ) {
        match edit {
            ScaleEdit::Rules(rules) => self.rules = *rules,
            ScaleEdit::Pause(why) => self.paused = Some(cut(why)),
            ScaleEdit::Resume => (self.paused, self.failures) = (None, 0),
            ScaleEdit::Announce(peak) => self.announce(*peak),
            ScaleEdit::Withdraw => self.peaks.clear(),
            ScaleEdit::Order { seen, racks, at, why } => {
                let is_new = *seen == self.ordered || seeded_bug(Mutant::OrderedAgain);
                if is_new && !racks.is_empty() {
                    self.order(racks, *at);
                    self.note(*at, ScaleChange::Out(count(racks.len())), why);
                }
            }
            ScaleEdit::Join { request, node, at } => {
                if let Some(index) = node_called(node)
                    && self.advance(*request, *at, |stage| match stage {
                        Stage::Ordered => Some(Stage::Joined(index)),
                        _ => None,
                    })
                {
                    self.failures = 0;
                }
            }
            ScaleEdit::Leave { requests, at, why } => {
                let leave = |request: &&u64| self.advance(**request, *at, Stage::leaving);
                let leaving = requests.iter().filter(leave).count();
                if leaving > 0 {
                    self.note(*at, ScaleChange::In(count(leaving)), why);
                }
            }
            ScaleEdit::GiveUp { request, at, why } => {
                let give_up = |stage| match stage {
                    Stage::Ordered => Some(Stage::Unwanted),
                    stage => Stage::leaving(stage),
                };
                if self.advance(*request, *at, give_up) {
                    self.note(*at, ScaleChange::Failed, why);
                    self.count_failure(*at);
                }
            }
            ScaleEdit::Release { request, at } => {
                let released = |stage| (stage != Stage::Unwanted).then_some(Stage::Unwanted);
                self.advance(*request, *at, released);
            }
            ScaleEdit::Forget { request } => {
                let is_it = |server: &ElasticServer| {
                    server.request == *request && server.stage == Stage::Unwanted
                };
                self.servers.retain(|server| !is_it(server));
            }
        }
        assert!(self.events.len() <= EVENTS_MAX, "old events are forgotten");
        assert!(
            self.servers.iter().all(|server| server.request <= self.ordered),
            "requests are counted"
        );
    }

    fn announce(&mut self, peak: Peak) {
        self.peaks.retain(|known| known.from != peak.from);
        self.peaks.push(peak);
        sort::by_key(&mut self.peaks, |peak| peak.from);
        let excess = self.peaks.len().saturating_sub(PEAKS_MAX);
        self.peaks.drain(..excess);
        assert!(self.peaks.is_sorted_by(|a, b| a.from < b.from), "one moment has one announcement");
    }

    fn order(&mut self, racks: &[Name], at: WallTime) {
        for rack in racks {
            self.ordered += 1;
            self.servers.push(ElasticServer {
                request: self.ordered,
                rack: rack.clone(),
                stage: Stage::Ordered,
                since: at,
            });
        }
        assert!(self.servers.is_sorted_by(|a, b| a.request < b.request), "requests ascend");
    }

    /// Moves the server of `request` to the stage that `next` returns, if any. Returns whether the stage changed.
    fn advance(
        &mut self,
        request: u64,
        at: WallTime,
        next: impl Fn(Stage) -> Option<Stage>,
    ) -> bool {
        let server = self.servers.iter_mut().find(|server| server.request == request);
        let Some((server, stage)) =
            server.and_then(|server| next(server.stage).map(|stage| (server, stage)))
        else {
            return false;
        };
        (server.stage, server.since) = (stage, at);
        true
    }

    fn count_failure(&mut self, at: WallTime) {
        self.failures += 1;
        if self.failures >= FAILURES_MAX && self.paused.is_none() {
            self.note(at, ScaleChange::Paused, PAUSED_BY_FAILURES);
            self.paused = Some(PAUSED_BY_FAILURES.to_owned());
        }
    }

    fn note(&mut self, at: WallTime, change: ScaleChange, why: &str) {
        self.events.push(ScaleEvent { at, change, why: cut(why) });
        let excess = self.events.len().saturating_sub(EVENTS_MAX);
        self.events.drain(..excess);
    }
}

impl Stage {
    /// Returns the server's node index while it is a cluster member.
    pub fn node(self) -> Option<NodeIndex> {
        match self {
            Self::Joined(node) | Self::Leaving(node) => Some(node),
            Self::Ordered | Self::Unwanted => None,
        }
    }

    fn leaving(self) -> Option<Self> {
        match self {
            Self::Joined(node) => Some(Self::Leaving(node)),
            _ => None,
        }
    }
}

fn count(servers: usize) -> u16 {
    u16::try_from(servers).unwrap_or(u16::MAX)
}

/// Truncates `text` to the maximum length of a reason.
fn cut(text: &str) -> String {
    text.get(..text.floor_char_boundary(REASON_BYTES_MAX)).unwrap_or_default().to_owned()
}

#[cfg(test)]
mod tests;
