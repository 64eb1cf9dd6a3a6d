//! Reads a feed from its beginning, and keeps the last state of each key.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use atoll_protocol::feed::{FeedPage, FeedStart, FeedState, ReadFeed};
use atoll_protocol::ids::{DcIndex, Name, NodeIndex};
use atoll_protocol::quorum::Level;
use atoll_protocol::time::MonoTime;
use atoll_protocol::topology::Topology;
use atoll_protocol::wire::{Call, ErrorCode, Failure, Invalid, Reply, Request};
use bytes::Bytes;

use super::rollback::{ONE_HISTORY, is_rolled_back};
use crate::check::promise;
use crate::exec::{Exec, Owner};
use crate::record::Recorder;
use crate::run::admin::Admin;
use crate::run::serial::Serial;
use crate::world::World;

/// The pause after a failure, and between passes once the faults are over.
pub(super) const PAUSE: Duration = Duration::from_millis(400);

/// The longest absence of a consumer, in milliseconds. Deletions are purged meanwhile.
const ABSENCE_MS_MAX: u64 = 9_000;

pub(super) struct Consumer {
    pub(super) admin: Admin,
    pub(super) recorder: Recorder,
    pub(super) exec: Exec,
    pub(super) topology: Arc<Topology>,
    pub(super) serial: Serial,
    /// The consumer's client number in the history.
    pub(super) number: usize,
    pub(super) nodes: Vec<(NodeIndex, DcIndex)>,
    /// The index of the current coordinator in `nodes`.
    pub(super) node: usize,
    pub(super) level: Level,
    pub(super) request: ReadFeed,
    pub(super) copy: BTreeMap<Bytes, FeedState>,
    /// When the first page of the pass in progress was requested.
    pub(super) pass_began: Option<MonoTime>,
}

impl Consumer {
    pub(super) fn new(world: &World, keyspace: Name, serial: Serial) -> Option<(Self, Owner)> {
        let number = world.count_clients();
        let (mut admin, owner) = Admin::new(world)?;
        let nodes = world.members();
        let consumer = Self {
            node: admin.prng.index(nodes.len()),
            level: *admin.prng.pick(&[
                Level::LocalQuorum,
                Level::LocalQuorum,
                Level::Quorum,
                Level::Quorum,
                Level::EachQuorum,
            ])?,
            admin,
            recorder: world.recorder.clone(),
            exec: world.exec.clone(),
            topology: world.topology.clone(),
            serial,
            number,
            nodes,
            request: ReadFeed::new(keyspace, FeedStart::Beginning),
            copy: BTreeMap::new(),
            pass_began: None,
        };
        Some((consumer, owner))
    }

    /// Reads the feed with random pauses, page sizes and nodes for `span`, and then steadily until `is_at_rest` is set.
    pub(super) async fn follow(&mut self, span: Duration, is_at_rest: &AtomicBool) {
        let env = self.admin.env.clone();
        let end = env.mono().after(span);
        while env.mono() < end {
            let prng = &mut self.admin.prng;
            self.request.states_max = prng.pick(&[1, 2, 5, 0, 0]).copied().unwrap_or(0);
            self.request.wait = Duration::from_millis(prng.below(3) * 400);
            let longest = if prng.per_mille(25) { ABSENCE_MS_MAX } else { 1 << prng.below(10) };
            env.sleep(Duration::from_millis(prng.below(longest))).await;
            if prng.per_mille(200) {
                self.change_node();
            }
            let stored = (self.request.start.clone(), self.pass_began);
            // Sometimes rewind the cursor, as if the consumer had crashed after applying a page but before storing its cursor.
            if self.read_page().await.is_some()
                && stored.0 != FeedStart::Beginning
                && self.admin.prng.per_mille(50)
            {
                (self.request.start, self.pass_began) = stored;
            }
        }
        self.request.states_max = 0;
        self.request.wait = Duration::ZERO;
        while !is_at_rest.load(Ordering::Relaxed) {
            self.read_page().await;
            env.sleep(2 * PAUSE).await;
        }
    }

    /// Applies one page, and returns whether it completed a pass; `None` if it failed.
    pub(super) async fn read_page(&mut self) -> Option<bool> {
        self.request.level = Some(self.level);
        let sent = self.exec.now();
        let request = Request::Call(Call::new(&self.request));
        let page = match self.admin.ask(self.node, &request, Bytes::new()).await {
            Some((Reply::Call(json), states)) => {
                FeedPage::decode(&json, &states).expect("a node encoded it")
            }
            other => {
                if let Some((Reply::Failed(failure), _)) = other {
                    self.handle(&failure);
                }
                self.change_node();
                self.admin.env.sleep(PAUSE).await;
                return None;
            }
        };
        let began = *self.pass_began.get_or_insert(sent);
        for state in page.states {
            self.observe_state(&state, sent, page.now);
            self.copy.insert(state.key.clone(), state);
        }
        self.request.start = FeedStart::Cursor(page.cursor);
        if let Some(mark) = &page.mark {
            self.observe_mark(mark, began);
            self.pass_began = None;
        }
        Some(page.mark.is_some())
    }

    /// Discards the consumer's copy of the keyspace, and restarts the feed at `level`.
    pub(super) fn restart(&mut self, level: Level) {
        self.level = level;
        self.request.start = FeedStart::Beginning;
        self.pass_began = None;
        self.copy.clear();
    }

    /// The current coordinator, and the datacenter to which `LOCAL` levels refer.
    pub(super) fn coordinator(&self) -> (NodeIndex, DcIndex) {
        *self.nodes.get(self.node).expect("it was drawn from them")
    }

    fn handle(&mut self, failure: &Failure) {
        match (failure.code(), failure) {
            (Some(ErrorCode::CursorExpired), _) => {
                self.recorder.reach("feed cursor expired");
                if is_rolled_back(failure) && self.recorder.state().history.forgettings.is_empty() {
                    self.recorder.find(ONE_HISTORY, format!("no disk lost data, but: {failure}"));
                }
                self.restart(self.level);
            }
            // The coordinator's datacenter no longer has replicas, so start over at a level that does not need any there.
            (_, Failure::Invalid(Invalid::Level { .. })) => self.restart(Level::Quorum),
            // This is a timeout, which is retried like those without a code.
            (Some(ErrorCode::Locked), _) => self.recorder.reach("feed timed out at a lock"),
            (Some(_), _) | (_, Failure::Internal { .. }) => {
                self.recorder.find(promise::FEED, failure.to_string())
            }
            _ => {}
        }
    }

    fn change_node(&mut self) {
        let (_, local) = self.coordinator();
        let usable = self
            .nodes
            .iter()
            .enumerate()
            .filter(|(_, (_, dc))| !self.level.is_local() || *dc == local);
        let usable: Vec<usize> = usable.map(|(index, _)| index).collect();
        self.node = self.admin.prng.pick(&usable).copied().unwrap_or(self.node);
    }
}
