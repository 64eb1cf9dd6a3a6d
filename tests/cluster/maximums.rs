//! The maximums of `docs/reference/limits.md` pass through the metadata store, a running node, the wire and the reports.

use std::ops::Range;

use atoll_node::store::meta::Meta;
use atoll_protocol::ids::{DirectoryId, KeyspaceId, Name, NodeIndex};
use atoll_protocol::keyspace::{Keyspace, KeyspaceMap};
use atoll_protocol::limits::{
    DCS_MAX, GRANTS_MAX, KEYSPACES_MAX, NODE_NUMBERS_MAX, NODES_MAX, PARTITIONS_MAX, PASSWORDS_MAX,
    RATE_LIMITS_MAX,
};
use atoll_protocol::topology::{
    ClusterVersion, DirectoryVersion, Edit, InternalEdit, KeyspaceEdit, PasswordEdit, PasswordHash,
    Refusal, Right, SectionEdit, TableEdit, Topology, TopologyFile, difference,
};

use crate::harness::{
    CLUSTER, Folder, Seats, Start, free_address, name, now, spawn_node, started, until,
};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_node_serves_the_most_nodes_datacenters_keyspaces_and_clients() {
    let _seat = Seats::one().await;
    let folder = Folder::create(&[("eu", 1)]);
    let mut topology = founded(&folder, 256);
    let keyspaces = most_keyspaces(&topology);
    let members = NODE_NUMBERS_MAX - NODES_MAX + 1..NODE_NUMBERS_MAX;
    for first in (1..members.start).step_by(3_000) {
        let numbers = first..members.start.min(first + 3_000);
        let cycle = |n| [add(n, 0, 0, 1), Edit::Remove { node: long("n", n) }];
        topology = decide(&topology, &numbers.flat_map(cycle).collect::<Vec<_>>()).unwrap();
    }
    topology = decide(&topology, &add_spread(members.clone(), DCS_MAX)).unwrap();
    for edits in most_clients(&keyspaces) {
        topology = decide(&topology, &edits[1..]).unwrap();
        assert!(decide(&topology, &edits[..1]).is_err(), "one more: {:?}", edits[0]);
    }
    assert_eq!(
        (topology.nodes().len(), topology.node_indices().count()),
        (NODE_NUMBERS_MAX, NODES_MAX)
    );
    for excess in [add(0, 0, 0, 1), Edit::AddDc { dc: name("more") }] {
        assert!(decide(&topology, &[excess]).unwrap_err().found.contains("limit"));
    }

    let revoke = ["password", "revoke", long("c", 1).as_str()].map(str::to_owned);
    serve(&folder, &topology, &keyspaces, async || {
        let cli = folder.cli();
        for list in ["keyspace", "password"] {
            assert!(cli.ok(&[list, "list"]).await.text().lines().count() >= KEYSPACES_MAX);
        }
        assert!(
            cli.ok(&["topology", "show", "-o", "json"])
                .await
                .text()
                .contains(long("n", members.start).as_str())
        );
        cli.run(&["keyspace", "create", "more"]).await.expect_code(2).expect_words(&["limit"]);
        assert!(cli.ok(&revoke).await.text().contains("revoked"));
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_node_serves_the_most_partitions_in_six_datacenters() {
    let _seat = Seats::one().await;
    let folder = Folder::create(&[("eu", 1)]);
    let first = founded(&folder, PARTITIONS_MAX);
    let refusal = decide(&first, &add_spread(1..7, 7)).unwrap_err();
    assert!(refusal.found.contains("65536 partitions in 7 datacenter"), "{refusal}");
    let declared = decide(&first, &add_spread(1..16, 6)).unwrap();
    let moving = decide(&declared, &add_spread(16..21, 6)).unwrap();
    assert!(moving.to_document().unwrap().len() > 8 << 20);
    serve(&folder, &moving, &KeyspaceMap::new(&first), async || {
        folder.cli().ok(&["password", "create", "web", "--deadline", "60s"]).await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_topology_of_a_thousand_nodes_is_small_and_a_password_is_a_small_difference() {
    let _seat = Seats::one().await;
    let mut file = format!(
        "cluster = '{CLUSTER}'\npartitions = 32768\ndc = [{{ name = 'd0' }}, {{ name = 'd1' }}, {{ name = 'd2' }}]\n"
    );
    for n in 0..1_003 {
        let (dc, rack, host) = (n % 3, n / 3 % 3, format!("10.0.{}.{}", n / 250, n % 250));
        file += &format!(
            "[[node]]\nid = 'node-{n}'\ndc = 'd{dc}'\nrack = 'r{rack}'\naddress = '{host}:7400'\n"
        );
    }
    let lost = || (0..3).map(|n| name(&format!("node-{n}")));
    let moving =
        decide(&finalized(&file), &lost().map(|node| Edit::Lose { node }).collect::<Vec<_>>())
            .unwrap();
    let places: Vec<_> = moving.moves().map(|(place, _)| place).collect();
    let joint = decide(&moving, &[Edit::Join(places.clone())]).unwrap();
    let mut edits =
        vec![Edit::Settle(places.into_iter().map(|place| (place, joint.epoch())).collect())];
    edits.extend(lost().map(|node| Edit::Remove { node }));
    let settled = decide(&joint, &edits).unwrap();
    assert_eq!(settled.node_indices().count(), 1_000);
    let [base, target] = [&settled, &decide(&settled, &[password(0)]).unwrap()]
        .map(|topology| topology.to_document().unwrap());
    let sizes = (base.len(), difference::encode(&base, &target).len());
    eprintln!("bytes of the topology and of the difference: {sizes:?}");
    assert!(sizes.0 <= 1_500_000 && sizes.1 <= 1_000, "{sizes:?}");
}

/// Applies `edits` with the checks of a proposer.
fn decide(before: &Topology, edits: &[Edit]) -> Result<Topology, Refusal> {
    let next = before.after_proposal(edits)?;
    next.check_size(before, edits).map(|()| next)
}

/// A new cluster of the folder's node.
fn founded(folder: &Folder, partitions: u32) -> Topology {
    let file = std::fs::read_to_string(folder.topology()).unwrap();
    let others: Vec<_> = file.lines().filter(|line| !line.starts_with("partitions")).collect();
    let file = format!("partitions = {partitions}\n{}", others.join("\n"));
    std::fs::write(folder.topology(), &file).unwrap();
    finalized(&file)
}

fn finalized(file: &str) -> Topology {
    let first = TopologyFile::read(file).unwrap();
    let ids = (1..).map(|id| DirectoryVersion { id: DirectoryId(id), generation: 0 });
    let edits = [
        Edit::Directories(first.node_indices().zip(ids).collect()),
        SectionEdit::Finalize { version: ClusterVersion::LATEST }.to_edit(),
        SectionEdit::Tables(TableEdit::DropClosed).to_edit(),
    ];
    decide(&first, &edits).unwrap()
}

/// Gives the folder's node this state, checks requests and reports, and runs `check`.
async fn serve(
    folder: &Folder,
    topology: &Topology,
    keyspaces: &KeyspaceMap,
    check: impl AsyncFnOnce(),
) {
    let cli = folder.cli();
    let start = async || {
        let mut node = spawn_node(&folder.config("eu-0"), &folder.log("eu-0"), &["--new-cluster"]);
        assert!(matches!(started(&mut node).await, Start::Serving));
        until("the node serves", async || {
            let set = cli.run(&["set", "key", "value"]).await;
            (set.code == Some(0)).then_some(()).ok_or_else(|| set.to_string())
        })
        .await;
        node
    };
    start().await.kill();
    let meta = Meta::open(&folder.path("eu-0/meta.redb")).unwrap();
    let own = meta.directory().unwrap().unwrap();
    let own = (NodeIndex(0), DirectoryVersion { id: own.id, generation: own.generation });
    let topology = topology.after(&[Edit::Directories(vec![own])]).unwrap();
    meta.store_topology(&topology).unwrap();
    meta.store_keyspaces(keyspaces).unwrap();
    assert!(meta.topology().unwrap() == Some(topology));
    drop(meta);

    let _node = start().await;
    cli.run(&["status", "--check", "--deadline", "60s"]).await.expect_code(8).expect_words(&["eu"]);
    assert!(cli.ok(&["scan"]).await.text().contains("key"));
    cli.ok(&["ring"]).await;
    check().await;
}

/// A name of the greatest length.
fn long(prefix: &str, number: usize) -> Name {
    name(&format!("{prefix}{number:047}"))
}

/// Datacenter 0 is `eu`. Nothing listens on the address.
fn add(number: usize, dc: usize, capacity: u32, port: u16) -> Edit {
    let dc = if dc == 0 { name("eu") } else { long("d", dc) };
    let address = format!("127.1.{}.{}:{port}", number / 256, number % 256);
    Edit::Add { node: long("n", number), dc, rack: long("r", number), address, capacity }
}

/// Adds nodes to the datacenters `1..dcs`.
fn add_spread(numbers: Range<usize>, dcs: usize) -> Vec<Edit> {
    let port = free_address().port();
    let nodes = numbers.map(|n| add(n, 1 + n % (dcs - 1), 100, port));
    (1..dcs).map(|dc| Edit::AddDc { dc: long("d", dc) }).chain(nodes).collect()
}

fn most_keyspaces(topology: &Topology) -> KeyspaceMap {
    let mut keyspaces = KeyspaceMap::new(topology);
    for number in 1..KEYSPACES_MAX {
        let mut keyspace = Keyspace { name: long("k", number), ..Keyspace::default_for(topology) };
        keyspace.id = keyspace.derive_id();
        keyspaces.check(&keyspace, topology).unwrap();
        keyspaces.insert_new(keyspace).unwrap();
    }
    keyspaces
}

/// Grants, passwords and rate limits: one more of each than the limit.
fn most_clients(keyspaces: &KeyspaceMap) -> [Vec<Edit>; 3] {
    let ids: Vec<KeyspaceId> = keyspaces.iter().skip(1).map(|keyspace| keyspace.id).collect();
    let grant = |n: usize| Edit::Keyspace {
        keyspace: ids[n % ids.len()],
        edit: KeyspaceEdit::Grant(long("c", n), Right::Write),
    };
    let limit = |n| {
        SectionEdit::RateLimit { client: long("c", n), requests_per_second: 100.try_into().ok() }
            .to_edit()
    };
    [
        (0..=GRANTS_MAX).map(grant).collect(),
        (0..=PASSWORDS_MAX).map(password).collect(),
        (0..=RATE_LIMITS_MAX).map(limit).collect(),
    ]
}

fn password(number: usize) -> Edit {
    let hash = PasswordHash(number.to_le_bytes().repeat(4).try_into().unwrap());
    Edit::Internal(InternalEdit::Password(PasswordEdit::Create {
        name: long("c", number),
        hash,
        created: now(),
    }))
}
