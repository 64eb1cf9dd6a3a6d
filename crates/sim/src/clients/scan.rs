//! How a client scans: in small pages, each from another node.
//!
//! Each item is recorded as a get that spans its page's request, so that all get checkers apply (I22). The keys that a complete
//! scan missed are also recorded (I21). A group's keys must come in ascending order, or descending in a reverse scan (I22).

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use atoll_prng::Prng;
use atoll_protocol::ids::{DcIndex, Name};
use atoll_protocol::quorum::Level;
use atoll_protocol::scan::{KeyFilter, Order, Segment};
use atoll_protocol::version::Context;
use atoll_protocol::wire::{
    Extensions, Failure, Invalid, Pace, Reply, Request, ScanRequest, Wanted,
};
use bytes::Bytes;

use super::answers::{internal, read_cells};
use super::{Client, Control, Draw};
use crate::check::promise;
use crate::history::{KeyId, Op, OpKind, Outcome, Scan};

/// The maximum number of items in a scan page. It is small, so that a scan takes many pages.
const SCAN_ITEMS_MAX: u32 = 2;

/// The delay before a page request is retried.
const SCAN_AGAIN_AFTER: Duration = Duration::from_millis(200);

/// Retries of one page before a scan under faults is abandoned. The SDK also counts attempts per page.
const FAILURES_MAX: u32 = 3;

/// The state of a scan between its pages.
struct Progress {
    order: Order,
    /// The keys of the workload that it has asked for, and has not found yet.
    unseen: BTreeMap<Bytes, KeyId>,
    last: Option<Bytes>,
}

impl Progress {
    /// Notes that the scan for `keys` has returned `key`. An error describes why it should not have.
    fn note(&mut self, keys: &KeyFilter, key: &Bytes) -> Result<KeyId, String> {
        let Some(id) = self.unseen.remove(key) else {
            return Err(format!("{key:?} was not asked for, or comes twice"));
        };
        match self.last.replace(key.clone()).filter(|_| !keys.prefix.is_empty()) {
            Some(last) if (last < *key) != (self.order == Order::Forward) => {
                Err(format!("{key:?} follows {last:?} in the order {:?}", self.order))
            }
            _ => Ok(id),
        }
    }
}

/// Runs the workload's scans on `client`, spread over `span`.
pub fn start_scanner(mut client: Client, control: Control, draw: Draw, span: Duration, seed: u64) {
    control.running.fetch_add(1, Ordering::Relaxed);
    let (env, scans) = (client.env.clone(), draw.workload.data.scans);
    // A separate stream, so that the choice of a direction does not shift the other draws.
    let mut orders: Prng = Prng::stream(seed, "scanner/order");
    let work = async move {
        for _ in 0..scans {
            if control.stopped.load(Ordering::Relaxed) {
                break;
            }
            client.env.sleep(client.env.jitter(span / (scans + 1))).await;
            let is_reverse = orders.per_mille(draw.workload.data.reverse_per_mille);
            let order: Order = if is_reverse { Order::Reverse } else { Order::Forward };
            client.draw_scan(&draw, order, &control).await;
        }
        control.running.fetch_sub(1, Ordering::Relaxed);
    };
    env.spawn("scanner", Box::pin(work));
}

impl Client {
    /// Scans a keyspace at `ALL` in small pages from different nodes, retrying until complete. `None` if the keyspace is unknown.
    pub async fn scan(&mut self, keyspace: &Name) -> Option<Vec<Bytes>> {
        let (mut found, mut cursor) = (Vec::new(), None);
        loop {
            let request = Request::Scan(ScanRequest {
                keyspace: keyspace.clone(),
                keys: KeyFilter::default(),
                segment: Segment::default(),
                pace: Pace::Resting,
                level: Level::All,
                cursor: cursor.clone(),
                items_max: SCAN_ITEMS_MAX,
                wanted: Wanted::Keys,
            });
            let node = self.prng.index(self.nodes.len());
            match self.ask(node, &request, Bytes::new()).await {
                Some((Reply::Page { items, cursor: next, .. }, _)) => {
                    found.extend(items.into_iter().map(|item| item.key));
                    if next.is_none() {
                        return Some(found);
                    }
                    cursor = next;
                }
                Some((Reply::Failed(Failure::Invalid(Invalid::UnknownKeyspace { .. })), _)) => {
                    return None;
                }
                _ => self.env.sleep(SCAN_AGAIN_AFTER).await,
            }
        }
    }

    /// Scans the keyspace of a random key, or its group in `order`; `None` if the scan is abandoned.
    async fn draw_scan(&mut self, draw: &Draw, order: Order, control: &Control) -> Option<()> {
        let sample = self.draw_key(draw)?;
        let (keyspace, key, _) = self.names(sample)?;
        let group = key.iter().position(|byte| *byte == b'/').filter(|_| self.prng.per_mille(500));
        let prefix = group.map(|end| key.slice(..=end)).unwrap_or_default();
        let is_asked = |id: &KeyId| {
            let (name, key, _) = self.names(*id)?;
            (name == keyspace && key.starts_with(&prefix)).then_some((key, *id))
        };
        let mut progress = Progress {
            order: if group.is_some() { order } else { Order::Forward },
            unseen: draw.keys.iter().filter_map(is_asked).collect(),
            last: None,
        };
        let (level, local) = (self.draw_level(draw), self.prng.pick(&self.nodes)?.1);
        let mut request = ScanRequest {
            keyspace,
            keys: KeyFilter { prefix, ..KeyFilter::default() },
            segment: Segment::default(),
            pace: Pace::Resting,
            level,
            cursor: None,
            items_max: *self.prng.pick(&[1, 2, 3, 100])?,
            wanted: if self.prng.per_mille(200) { Wanted::Keys } else { Wanted::Values },
        };
        let (start, mut failures) = (self.exec.now(), 0);
        loop {
            if failures > FAILURES_MAX || control.stopped.load(Ordering::Relaxed) {
                return None;
            }
            match self.page(&request, local, sample, &mut progress).await {
                Some(None) => break,
                Some(cursor) => {
                    request.cursor = cursor;
                    failures = 0;
                }
                None => failures += 1,
            }
        }
        let (end, missing) = (self.exec.now(), progress.unseen.into_values().collect());
        self.recorder.state().history.scans.push(Scan {
            asked: (level, local),
            start,
            end,
            missing,
        });
        self.recorder
            .reach(group.map_or("keyspace scanned under faults", |_| "group scanned under faults"));
        if progress.order == Order::Reverse {
            self.recorder.reach("group scanned in reverse");
        }
        Some(())
    }

    /// Requests a page from a node in datacenter `local`, and returns its cursor; `None` on failure. `sample` is a key of the
    /// keyspace.
    async fn page(
        &mut self,
        request: &ScanRequest,
        local: DcIndex,
        sample: KeyId,
        progress: &mut Progress,
    ) -> Option<Option<Bytes>> {
        let near: Vec<_> =
            self.nodes.iter().enumerate().filter(|(_, (_, dc))| *dc == local).collect();
        let &(node, &(index, _)) = self.prng.pick(&near)?;
        let (start, before) = (self.exec.now(), self.recorder.wall(index));
        let mut extensions = Extensions::NONE;
        extensions.order = progress.order;
        let answer =
            self.ask_with(node, &Request::Scan(request.clone()), extensions, Bytes::new()).await;
        // A cluster that is not finalized refuses a reverse scan. Scan forward instead.
        if request.cursor.is_none()
            && matches!(answer, Some((Reply::Failed(Failure::Invalid(_)), _)))
        {
            progress.order = Order::Forward;
        }
        let Some((Reply::Page { items, cursor, .. }, mut values)) = answer else {
            let outcome = match answer {
                Some((Reply::Failed(failure), _)) => Outcome::Failed(failure),
                _ => Outcome::NoAnswer,
            };
            let (client, level, end) = (self.number, request.level, Some(self.exec.now()));
            let kind = OpKind::Get;
            let page = Op {
                client,
                node: index,
                local,
                key: sample,
                kind,
                level,
                in_session: false,
                start,
                end,
                outcome,
            };
            self.recorder.state().history.failed_pages.push(page);
            return None;
        };
        let wall = self.recorder.wall_since(index, start, before);
        for item in items {
            let noted: Result<KeyId, String> = progress.note(&request.keys, &item.key);
            let key: KeyId =
                noted.map_err(|detail| self.recorder.find(promise::ITEM, detail)).ok()?;
            if request.wanted == Wanted::Keys {
                continue;
            }
            let own = values.split_to(values.len().min(item.value_bytes as usize));
            let cells = read_cells(&item.cells, &own);
            let outcome = match Context::decode(&item.context, self.names(key)?.2) {
                Ok(_) if cells.is_empty() => internal("an item has no value"),
                Ok(context) => Outcome::Got { context, cells, answered: 0, wall },
                Err(error) => internal(&error.to_string()),
            };
            let op = self.invoke(node, key, request.level, OpKind::Get);
            self.recorder.complete(op, outcome);
            let history = &mut self.recorder.state().history;
            history.items.insert(op);
            history.ops.get_mut(op.0)?.start = start;
        }
        Some(cursor)
    }
}
