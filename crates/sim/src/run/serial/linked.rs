//! The keyspaces that transactions link: that of the serial workload, and up to two with other replicas.
//!
//! With several datacenters, the second one is resident, and the disks abroad are searched for its keys, for its values and results,
//! and for the digests of programs that use it (I82).

use std::collections::BTreeSet;
use std::time::Duration;

use atoll_protocol::codec::encode_payload;
use atoll_protocol::ids::{DcIndex, Name};
use atoll_protocol::serial::{Action, Addition, Change};
use atoll_protocol::topology::ClusterVersion;
use atoll_protocol::transaction::{KeyWrite, Program, Transaction};
use atoll_protocol::types::RequestId;
use atoll_protocol::wire::methods::CreateKeyspace;
use atoll_protocol::wire::{Call, Reply, Request};
use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_128;

use super::client::{SerialClient, keyspace};
use crate::plan::{FaultKind, Incident, Plan};
use crate::run::recovery::await_version;
use crate::run::residency::{STAYS_HOME, create};
use crate::world::{Search, World};

/// The start of every key of the resident keyspace.
const KEY_MARKER: &str = "linked@home/";

/// The value of a resident counter. Neither its digits nor its bytes occur by chance.
const SECRET: i64 = 0x1A57_C3E9_6B2D_4F10;

/// The transactions that use that counter.
const PLANTINGS: u32 = 12;

/// The keyspaces of the workload's transactions.
#[derive(Clone)]
pub(in crate::run) struct Linked {
    pub(in crate::run) names: Vec<Name>,
    /// The datacenter of the second one, if that is resident.
    pub(in crate::run) home: Option<(DcIndex, Name)>,
}

impl Default for Linked {
    fn default() -> Self {
        Self { names: vec![keyspace()], home: None }
    }
}

impl Linked {
    /// Creates all but the first. One that the plan's losses could leave without a majority gets the default replicas instead.
    pub(in crate::run) fn create(world: &mut World) -> Self {
        let (mut linked, plan) = (Self::default(), world.plan().clone());
        let count = plan.workload.data.linked_keyspaces();
        if count < 2 || plan.knobs.founding_version() < ClusterVersion::V7 {
            return linked;
        }
        await_version(world, ClusterVersion::V7);
        let topology = world.topology.clone();
        let mut dcs: Vec<_> = topology.dc_indices().zip(topology.dcs()).collect();
        dcs.sort_by_key(|(_, dc)| u8::MAX - dc.replication_factor);
        for (number, (index, dc)) in (1..count).zip(dcs.iter().cycle()) {
            let name = Name::new(&format!("linked-{number}")).expect("it is a name");
            let mut request = CreateKeyspace::new(name.clone());
            request.serial = true;
            let factor = match (dcs.len(), number) {
                (1, 1) => (dc.replication_factor - 1).max(1),
                _ => dc.replication_factor,
            };
            if keeps_majority(&plan, factor) {
                let only_there = |other: &Name| if *other == dc.name { factor } else { 0 };
                let factors = dcs.iter().map(|(_, dc)| (dc.name.clone(), only_there(&dc.name)));
                if number == 1 && dcs.len() > 1 {
                    request.settings.residency = Some([dc.name.clone()].into());
                    linked.home = Some((*index, dc.name.clone()));
                } else {
                    request.replication_factor = factors.collect();
                }
            }
            create(world, request);
            linked.names.push(name);
        }
        linked
    }

    /// The keyspace and the name of a key. Odd groups stay in the first keyspace. Keys of different keyspaces may have one name.
    pub(super) fn place(&self, group: usize, key: usize) -> (Name, String) {
        let count = if group.is_multiple_of(2) { self.names.len() } else { 1 };
        let index = (group / 2 + key) % count;
        let marker = if index == 1 && self.home.is_some() { KEY_MARKER } else { "" };
        let keyspace = self.names.get(index).expect("it is below their number");
        (keyspace.clone(), format!("{marker}group-{group}-{}", key / count))
    }

    /// Starts a client that sends the [planted programs](planted) in turn, if a keyspace is resident.
    pub(super) fn plant(&self, world: &World, span: Duration) {
        let Some(keyspaces) = self.home.as_ref().and(self.names.first_chunk::<2>()).cloned() else {
            return;
        };
        SerialClient::spawn(world, |mut client| async move {
            let began = client.admin.env.mono();
            for (beat, program) in (0..PLANTINGS).zip(planted().into_iter().cycle()) {
                if client.await_beat(began.after(span * beat / PLANTINGS), span).await {
                    let (request, payload) = request_of(client.new_id(), program, &keyspaces);
                    if let Some((Reply::Call(_), _)) = client.ask(&request, payload).await {
                        client.recorder.reach("transaction in a resident and a global keyspace");
                    }
                }
            }
        });
    }

    /// Searches the disks outside the datacenter of the resident keyspace.
    pub(in crate::run) fn search(&self, world: &World, search: Search) {
        let Some((home, _)) = self.home else { return };
        let (result, digits) = (encoded_sum(), (SECRET / 100).to_string());
        let digests = planted()
            .map(|program| xxh3_128(&encode_payload(&program).expect("it is small")).to_le_bytes());
        let mut markers = vec![KEY_MARKER.as_bytes(), digits.as_bytes(), &result];
        markers.extend(digests.iter().map(|digest| &digest[..]));
        if let Some(found) = world.find_abroad(home, &markers, search, |_| true) {
            world.recorder.find(STAYS_HOME, found);
        }
        // No datacenter has this index. Results that have another encoding would be searched in vain.
        if search == Search::Decoded
            && world.find_abroad(DcIndex(u8::MAX), &[&result], Search::Bytes, |_| true).is_some()
        {
            world.recorder.reach("resident result found at home");
        }
    }
}

/// The request and the payload that run `program`. `keyspaces` has the keyspace of each operation.
pub(in crate::run) fn request_of(
    id: RequestId,
    program: Program,
    keyspaces: &[Name],
) -> (Request, Bytes) {
    let mut seen = BTreeSet::new();
    let names: Vec<_> = keyspaces.iter().filter(|name| seen.insert(*name)).cloned().collect();
    let place = |name| (0..).zip(&names).find_map(|(place, own)| (own == name).then_some(place));
    let places = keyspaces.iter().filter_map(place).collect();
    let transaction = Transaction::across(id, program, places).expect("the program is valid");
    let call = match names.as_slice() {
        [only] => Call::new(&transaction.call(only.clone())),
        _ => Call::new(&transaction.call_across(names)),
    };
    (Request::Call(call), transaction.payload)
}

/// Programs that write a global key, and set the resident counter, increment it, or fail at its bound.
fn planted() -> [Program; 3] {
    let bounded = Addition { max: 0, ..Addition::of(1) };
    [Action::Put(None), Action::Add(Addition::of(1)), Action::Add(bounded)].map(|action| {
        let value = if action == Action::Put(None) { SECRET.to_string() } else { String::new() };
        Program::Writes(vec![
            KeyWrite::new("planted".into(), Change::always(Action::Put(None)), "1".into()),
            KeyWrite::new(format!("{KEY_MARKER}sum").into(), Change::always(action), value.into()),
        ])
    })
}

/// What all results of the counter contain. They differ only in their first byte.
fn encoded_sum() -> Bytes {
    encode_payload(&SECRET).expect("it is a number").slice(1..)
}

/// Whether most of so many `replicas` keep their data, whichever nodes they are.
fn keeps_majority(plan: &Plan, replicas: u8) -> bool {
    let harms =
        |kind: &&FaultKind| kind.loses_data() || matches!(kind, FaultKind::DiskErrors { .. });
    let kinds = plan.faults.iter().map(|fault| &fault.kind).filter(harms);
    let disks: BTreeSet<_> = kinds.flat_map(FaultKind::nodes).collect();
    2 * (disks.len() + plan.workload.lost_machines as usize) < usize::from(replicas)
        && plan.knobs.periodic_ms.is_none()
        && !matches!(plan.workload.incident, Some(Incident::LostNode | Incident::LostDc))
}
