//! What a cluster has agreed on about scaling: rules, announced traffic, the servers that were asked for, and why.
//!
//! It is a part of the topology, so that the node that scales next neither forgets a server nor asks for it twice.
//!
//! ```text
//! Ordered ─▶ Joined ─▶ Leaving ─▶ Unwanted ─▶ (forgotten)
//!    └─────────never came───────────▲
//! ```
//!
//! Invariants
//! - Requests ascend, and each number is given once: a provider may be told the same thing again by a node whose topology is old.
//! - The stage of a server only advances.
//! - A server is unwanted only once its node is no part of the cluster.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::rules::{Peak, Rules};
use crate::ids::{Name, NodeIndex};
use crate::mutants::{Mutant, seeded_bug};
use crate::time::WallTime;

/// Events that are kept for each datacenter.
const EVENTS_MAX: usize = 32;

/// Announcements that are kept for each datacenter.
const PEAKS_MAX: usize = 32;

/// Longest reason, in bytes.
const REASON_BYTES_MAX: usize = 200;

/// Servers in a row that never joined, after which none is asked for any more.
const FAILURES_MAX: u32 = 3;

/// What was agreed, by datacenter. One that is not here does not scale by itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Scaling {
    pub(crate) dcs: BTreeMap<Name, DcScaling>,
}

/// What was agreed for one datacenter.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DcScaling {
    /// What its operator wants.
    pub rules: Rules,
    /// Why no server comes or leaves now, if that is so.
    pub paused: Option<String>,
    /// Traffic that was announced, by its beginning.
    pub peaks: Vec<Peak>,
    /// How many servers were asked for since the beginning: the number of the last request.
    pub ordered: u64,
    /// Servers in a row that never joined.
    pub failures: u32,
    /// Servers that were asked for and have not ended, in the order of their requests.
    pub servers: Vec<ElasticServer>,
    /// The last changes, the latest last.
    pub events: Vec<ScaleEvent>,
}

/// A server that comes and goes with the traffic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ElasticServer {
    /// The number of the request for it.
    pub request: u64,
    /// Its rack.
    pub rack: Name,
    /// Where it is in its life.
    pub stage: Stage,
    /// Since when.
    pub since: WallTime,
}

/// Where an elastic server is in its life.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Stage {
    /// It was asked for.
    Ordered,
    /// It belongs to the cluster as this node.
    Joined(NodeIndex),
    /// This node hands its data over.
    Leaving(NodeIndex),
    /// It is no part of the cluster, and can be ended.
    Unwanted,
}

/// Something that has changed, and why.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScaleEvent {
    /// When.
    pub at: WallTime,
    /// What.
    pub change: ScaleChange,
    /// Why.
    pub why: String,
}

/// What has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ScaleChange {
    /// So many servers were asked for.
    Out(u16),
    /// So many servers leave.
    In(u16),
    /// A server that was asked for never joined.
    Failed,
    /// No server comes or leaves until somebody resumes that.
    Paused,
}

/// A change of what was agreed for one datacenter. One that is repeated changes nothing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ScaleEdit {
    /// Has the datacenter scale by these rules.
    Rules(Rules),
    /// Has no server come or leave; the text says why.
    Pause(String),
    /// Has servers come and leave again.
    Resume,
    /// Announces traffic. It replaces an announcement for the same beginning.
    Announce(Peak),
    /// Takes all announcements back.
    Withdraw,
    /// Asks for a server in each of these racks, if no other was asked for meanwhile.
    Order {
        /// The number of the last request that the sender knows.
        seen: u64,
        /// A rack for each server.
        racks: Vec<Name>,
        /// When.
        at: WallTime,
        /// Why.
        why: String,
    },
    /// The server of a request is the node of this name, which belongs to the cluster.
    Join {
        /// The request.
        request: u64,
        /// The node.
        node: Name,
        /// When.
        at: WallTime,
    },
    /// These servers begin to hand their data over.
    Leave {
        /// Their requests.
        requests: Vec<u64>,
        /// When.
        at: WallTime,
        /// Why.
        why: String,
    },
    /// The server of a request never joined. After a few of them none is asked for any more.
    GiveUp {
        /// The request.
        request: u64,
        /// When.
        at: WallTime,
        /// Why.
        why: String,
    },
    /// The server of a request is no part of the cluster any more.
    Release {
        /// The request.
        request: u64,
        /// When.
        at: WallTime,
    },
    /// The server of a request has ended.
    Forget {
        /// The request.
        request: u64,
    },
}

impl Scaling {
    /// Every datacenter that scales by itself.
    pub fn dcs(&self) -> impl Iterator<Item = (&Name, &DcScaling)> {
        self.dcs.iter()
    }

    /// What was agreed for the datacenter `dc`; `None` if it does not scale by itself.
    pub fn of(&self, dc: &Name) -> Option<&DcScaling> {
        self.dcs.get(dc)
    }

    /// Whether numbers and rules are as they must be.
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

    /// The server that `node` is, if it came by itself.
    pub fn server_of(&self, node: NodeIndex) -> Option<&ElasticServer> {
        self.servers.iter().find(|server| server.stage.node() == Some(node))
    }

    /// Makes `edit`; `node_called` tells the numbers of nodes that belong to the cluster.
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
                let is_it =
                    |of: &ElasticServer| of.request == *request && of.stage == Stage::Unwanted;
                self.servers.retain(|server| !is_it(server));
            }
        }
        assert!(self.events.len() <= EVENTS_MAX, "old events are forgotten");
        assert!(self.servers.iter().all(|of| of.request <= self.ordered), "requests are counted");
    }

    fn announce(&mut self, peak: Peak) {
        self.peaks.retain(|of| of.from != peak.from);
        self.peaks.push(peak);
        self.peaks.sort_by_key(|peak| peak.from);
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

    /// Brings the server of `request` to the stage that `next` says, if any; whether it is there now and was not before.
    fn advance(
        &mut self,
        request: u64,
        at: WallTime,
        next: impl Fn(Stage) -> Option<Stage>,
    ) -> bool {
        let server = self.servers.iter_mut().find(|server| server.request == request);
        let Some((server, stage)) = server.and_then(|of| next(of.stage).map(|stage| (of, stage)))
        else {
            return false;
        };
        (server.stage, server.since) = (stage, at);
        true
    }

    fn count_failure(&mut self, at: WallTime) {
        self.failures += 1;
        if self.failures >= FAILURES_MAX && self.paused.is_none() {
            let why = format!(
                "{FAILURES_MAX} servers in a row never joined. Look at the command that starts them, then resume"
            );
            self.note(at, ScaleChange::Paused, &why);
            self.paused = Some(why);
        }
    }

    fn note(&mut self, at: WallTime, change: ScaleChange, why: &str) {
        self.events.push(ScaleEvent { at, change, why: cut(why) });
        let excess = self.events.len().saturating_sub(EVENTS_MAX);
        self.events.drain(..excess);
    }
}

impl Stage {
    /// The node that the server is.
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

/// `text`, or as much of it as is kept.
fn cut(text: &str) -> String {
    text.get(..text.floor_char_boundary(REASON_BYTES_MAX)).unwrap_or_default().to_owned()
}

#[cfg(test)]
mod tests;
