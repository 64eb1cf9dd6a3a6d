//! The backup programs that read the feeds of serial keyspaces. A driver names them in its decisions, which then keep their keys longer.
//!
//! Any node can be a driver, so the coordinator of a reader's page tells all live nodes. Safety does not depend on that: a decision
//! that does not name a reader only makes it skip a point.
//!
//! Invariant: the readers that were heard of over the longest time come first, so a program that restarts often displaces no other.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use atoll_protocol::collections::{VecMap, sort};
use atoll_protocol::feed::READER_LIFETIME;
use atoll_protocol::ids::{KeyspaceId, NodeIndex, ReaderId};
use atoll_protocol::limits::KEYSPACES_MAX;
use atoll_protocol::put::Liveness;
use atoll_protocol::time::MonoTime;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use super::KeyChanges;
use crate::cluster::net::PeerMethod;
use crate::runtime::join::join_all;

/// The most readers that a decision names.
const NAMED_MAX: usize = 8;

/// The most readers that are remembered for a keyspace. A new one must stay until it is heard of again, to outrank those that have ended.
const REMEMBERED_MAX: usize = 64;

/// How often a node is told of a reader: several calls can be lost within its lifetime.
const TELL_EVERY: Duration = Duration::from_secs(3);

/// The pause before a node that was not reached is told again: a few dials.
const RETRY_AFTER: Duration = Duration::from_millis(500);

/// The timeout of the call, which the first page of a reader waits for: several round trips between any two regions.
const TELL_TIMEOUT: Duration = Duration::from_secs(1);

/// Tells a node that a reader has asked for a page. It needs cluster version 8.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct NoteReader {
    keyspace: KeyspaceId,
    reader: ReaderId,
}

/// The readers of each keyspace.
#[derive(Default)]
pub(super) struct Readers(Mutex<BTreeMap<KeyspaceId, Vec<Reader>>>);

struct Reader {
    id: ReaderId,
    first_heard: MonoTime,
    last_heard: MonoTime,
    /// The peers that this node has told, each with its boot ID and the time of the next call. `None` before the first page here.
    told: Option<VecMap<NodeIndex, Told>>,
}

#[derive(Clone, Copy)]
struct Told {
    boot: Option<u64>,
    again: MonoTime,
}

/// The calls that a page causes.
#[derive(Debug, Default, PartialEq, Eq)]
struct Calls {
    nodes: Vec<NodeIndex>,
    is_first_page: bool,
}

impl PeerMethod for NoteReader {
    const NAME: &'static str = "feed.reader";
    type Reply = ();
}

impl Reader {
    fn is_live(&self, now: MonoTime) -> bool {
        now.since(self.last_heard) < READER_LIFETIME
    }
}

impl Readers {
    /// The readers that a decision in `keyspace` names, in ascending order.
    pub(super) fn of(&self, keyspace: KeyspaceId, now: MonoTime) -> Vec<ReaderId> {
        let all = self.0.lock();
        let live = all.get(&keyspace).into_iter().flatten().filter(|reader| reader.is_live(now));
        let mut named: Vec<_> = live.take(NAMED_MAX).map(|reader| reader.id).collect();
        sort::ascending(&mut named);
        named
    }

    fn hear(&self, NoteReader { keyspace, reader: id }: NoteReader, now: MonoTime) {
        let mut all = self.0.lock();
        all.retain(|_, readers| {
            readers.retain(|reader| reader.is_live(now));
            !readers.is_empty()
        });
        if all.len() >= KEYSPACES_MAX && !all.contains_key(&keyspace) {
            return;
        }
        let readers = all.entry(keyspace).or_default();
        if let Some(known) = readers.iter_mut().find(|reader| reader.id == id) {
            known.last_heard = now;
        } else {
            readers.truncate(REMEMBERED_MAX - 1);
            readers.push(Reader { id, first_heard: now, last_heard: now, told: None });
        }
        sort::by_key(readers, |reader| {
            Reverse((reader.last_heard.since(reader.first_heard), reader.last_heard))
        });
    }

    /// Notes a page. Returns which of the `live` peers, each with its boot ID, must be told now.
    fn on_page(&self, note: NoteReader, live: &[(NodeIndex, Option<u64>)], now: MonoTime) -> Calls {
        self.hear(note, now);
        let mut calls = Calls::default();
        self.update(note, &mut |reader| {
            calls.is_first_page = reader.told.is_none();
            let told = reader.told.get_or_insert_default();
            for &(node, boot) in live {
                if told.get(&node).is_none_or(|told| told.boot != boot || told.again <= now) {
                    told.insert(node, Told { boot, again: now.after(TELL_EVERY) });
                    calls.nodes.push(node);
                }
            }
        });
        calls
    }

    fn on_unreached(&self, note: NoteReader, node: NodeIndex, now: MonoTime) {
        self.update(note, &mut |reader| {
            if let Some(told) = reader.told.as_mut().and_then(|told| told.get_mut(&node)) {
                told.again = now.after(RETRY_AFTER);
            }
        });
    }

    fn update(&self, note: NoteReader, update: &mut dyn FnMut(&mut Reader)) {
        let mut all = self.0.lock();
        let mut readers = all.get_mut(&note.keyspace).into_iter().flatten();
        if let Some(reader) = readers.find(|reader| reader.id == note.reader) {
            update(reader);
        }
    }
}

impl KeyChanges {
    /// Notes the reader of a peer.
    pub(crate) fn note_reader(&self, note: NoteReader) {
        self.readers.hear(note, self.env.mono());
    }

    /// Tells all live nodes that `reader` asks for a page. Its first page here waits for them, for a part of the time until `deadline`.
    pub(crate) async fn announce_reader(
        &self,
        keyspace: KeyspaceId,
        reader: ReaderId,
        deadline: MonoTime,
    ) {
        let (note, now) = (NoteReader { keyspace, reader }, self.env.mono());
        let live =
            self.cluster.others().filter(|node| self.peers.liveness(*node) != Liveness::Down);
        let live: Vec<_> = live.map(|node| (node, self.peers.boot(node))).collect();
        let Calls { nodes, is_first_page } = self.readers.on_page(note, &live, now);
        if nodes.is_empty() {
            return;
        }
        let (this, (done, told)) = (self.clone(), oneshot::channel::<()>());
        self.tasks.spawn_until_stopped("announce-reader", async move {
            join_all(nodes.into_iter().map(|node| this.tell(node, note))).await;
            drop(done);
        });
        if is_first_page {
            self.env.until(now.after(deadline.since(now) / 4), told).await;
        }
    }

    async fn tell(&self, node: NodeIndex, note: NoteReader) {
        if self.peers.invoke(node, &note, self.env.mono().after(TELL_TIMEOUT)).await.is_err() {
            self.readers.on_unreached(note, node, self.env.mono());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEYSPACE: KeyspaceId = KeyspaceId(7);

    fn note(reader: u64) -> NoteReader {
        NoteReader { keyspace: KEYSPACE, reader: ReaderId(reader) }
    }

    fn at(millis: u64) -> MonoTime {
        MonoTime::default().after(Duration::from_millis(millis))
    }

    #[test]
    fn a_reader_is_named_in_its_keyspace_until_it_has_been_silent_for_its_lifetime() {
        let readers = Readers::default();
        readers.hear(note(2), at(0));
        readers.hear(note(1), at(0));
        readers.hear(note(2), at(3_000));
        assert_eq!(readers.of(KEYSPACE, at(14_999)), [ReaderId(1), ReaderId(2)]);
        assert_eq!(readers.of(KEYSPACE, at(15_000)), [ReaderId(2)]);
        assert_eq!(readers.of(KEYSPACE, at(18_000)), []);
        assert_eq!(readers.of(KeyspaceId(8), at(3_000)), []);
    }

    #[test]
    fn a_program_that_restarts_often_neither_keeps_out_nor_evicts_a_live_reader() {
        let readers = Readers::default();
        for millis in (100..60_000).step_by(100) {
            readers.hear(note(millis), at(millis));
            if millis >= 21_000 && millis % 3_000 == 0 {
                readers.hear(note(1), at(millis));
            }
            let named = readers.of(KEYSPACE, at(millis));
            assert!(
                named.len() <= NAMED_MAX && readers.0.lock()[&KEYSPACE].len() <= REMEMBERED_MAX
            );
            assert!(millis < 24_000 || named.contains(&ReaderId(1)), "at {millis} ms");
        }
    }

    #[test]
    fn a_node_is_told_again_early_only_if_it_has_restarted_or_was_not_reached() {
        let (readers, [one, two]) = (Readers::default(), [1, 2].map(NodeIndex));
        let page = |boot, millis| {
            readers.on_page(note(1), &[(one, Some(1)), (two, Some(boot))], at(millis))
        };
        let later = |nodes: &[NodeIndex]| Calls { nodes: nodes.to_vec(), is_first_page: false };
        readers.hear(note(1), at(0));
        assert_eq!(page(1, 0), Calls { nodes: vec![one, two], is_first_page: true });
        readers.on_unreached(note(1), one, at(0));
        assert_eq!(page(1, 100), later(&[]));
        assert_eq!(page(2, 200), later(&[two]));
        assert_eq!(page(2, 500), later(&[one]));
        assert_eq!(page(2, 3_100), later(&[]));
        assert_eq!(page(2, 3_500), later(&[one, two]));
    }
}
