use std::time::Duration;

use atoll_admin::report::Answers;
use atoll_client::admin::{ClusterView, NodeReport, NodeState, StorageReport, StorageStatus};
use atoll_protocol::ids::{DirectoryId, Epoch, Incarnation, Name};
use atoll_protocol::keyspace::{Keyspace, KeyspaceMap};
use atoll_protocol::topology::{
    Addresses, ClusterVersion, DirectoryVersion, Edit, Topology, TopologyFile,
};
use atoll_protocol::wire::methods::{ReplicationLink, UpgradeStatus};
use atoll_protocol::wire::{
    CacheUsageStatus, FilesStatus, NodeStatus, PeerStatus, SpeculationStatus, SuspicionState,
    SuspicionStatus, SyncKind, SyncSpans, SyncStatus, WorkStatus,
};

use super::*;
use crate::cli::output::Mark;

fn name(text: &str) -> Name {
    Name::new(text).unwrap()
}

fn view() -> ClusterView {
    let text = include_str!("../../../topology/two-dcs.toml");
    let topology: Topology = TopologyFile::parse(text).unwrap().check(Addresses::Optional).unwrap();
    let keyspaces = KeyspaceMap::new(&topology);
    ClusterView { topology, keyspaces, answered_by: name("eu-2") }
}

fn up(node: &str, others: &[&str]) -> NodeStatus {
    let peer = |other: &&str| PeerStatus {
        node: name(other),
        rtt: Some(Duration::from_micros(1_250)),
        since: Duration::from_secs(5),
        path: None,
    };
    let peers = others.iter().filter(|other| **other != node).map(peer);
    NodeStatus {
        version: "0.1.0".into(),
        pid: 7,
        uptime: Duration::from_secs(75),
        epoch: Epoch(1),
        incarnation: Incarnation(1),
        data_bytes: 2_048,
        tables: 2,
        clients: 1,
        peers: peers.collect(),
        suspicions: Vec::new(),
        operations: 0,
        puts: 10,
        gets: 20,
        missed: 0,
        repaired: 1,
        lww_dropped: 0,
        speculation: SpeculationStatus { sent: 3, replaced: 2, won: 4, refused: 1 },
    }
}

/// The status of a cluster in which the nodes in `down` do not answer.
fn status(down: &[&str]) -> Status {
    status_of(&view(), down)
}

fn status_of(view: &ClusterView, down: &[&str]) -> Status {
    let names: Vec<String> =
        view.topology.nodes().iter().map(|node| node.name.to_string()).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let report = |node: &atoll_protocol::topology::Node| NodeReport {
        node: node.name.clone(),
        dc: view.topology.dc(node.dc).unwrap().name.clone(),
        rack: node.rack.clone(),
        address: "127.0.0.1:1".into(),
        owns_per_mille: 1_000,
        state: if down.contains(&node.name.as_str()) {
            let silent_for = Some(Duration::from_secs(252));
            NodeState::Down { silent_for, reason: "timed out".into() }
        } else {
            NodeState::Up(up(node.name.as_str(), &names))
        },
    };
    let reports: Vec<NodeReport> = view.topology.nodes().iter().map(report).collect();
    Status::new(view, &view.topology, Answers { statuses: reports, ..Answers::default() })
}

fn evaluate(answers: Answers) -> Status {
    let view = view();
    Status::new(&view, &view.topology, answers)
}

#[test]
fn an_ignored_code_hides_no_other_problem() {
    let expired = atoll_client::admin::Condition {
        code: "certificate-ended".to_owned(),
        severity: atoll_client::admin::Severity::Degraded,
        detail: "renew the gateway's certificate".to_owned(),
        since: Duration::ZERO,
    };
    let ignored = [expired.code.clone()];
    for down in [&[][..], &["eu-1"]] {
        let conditions = [(name("eu-2"), vec![expired.clone()])].into();
        let both = evaluate(Answers { conditions, ..status(down).answers });
        assert_eq!(both.degraded().len(), down.len() + 1);
        assert_eq!(both.degraded_except(&ignored), status(down).degraded());
    }
}

#[test]
fn what_a_node_says_is_wrong_is_a_problem_unless_it_is_a_notice() {
    use atoll_client::admin::{Condition, Severity};
    let whole = status(&[]);
    let condition = |code: &str, severity| Condition {
        code: code.to_owned(),
        severity,
        detail: "free some space".to_owned(),
        since: Duration::from_secs(252),
    };
    let told = vec![
        condition("disk-full", Severity::Degraded),
        condition("keyspace-defined-twice", Severity::Notice),
    ];
    let status = evaluate(Answers { conditions: [(name("eu-2"), told)].into(), ..whole.answers });
    let line = "eu-2: disk-full for 4m12s: free some space";
    assert_eq!(status.degraded(), [line]);
    let lines = nodes::lines(&status);
    assert_eq!(lines.len() - lines.iter().position(|(_, text)| text == line).unwrap(), 3);
    let document = serde_json::to_value(status.document()).unwrap();
    assert_eq!(document["health"], "degraded");
    assert_eq!(document["conditions"][0]["since_ms"], 252_000);
    assert_eq!(document["conditions"][1]["severity"], "notice");
}

#[test]
fn a_full_keyspace_is_in_the_verdict_but_does_not_degrade_the_cluster() {
    use atoll_client::admin::{Condition, Severity};
    let with_notice = |code: &str, base: Status| {
        let notice = Condition {
            code: code.to_owned(),
            severity: Severity::Notice,
            detail: "raise the quota".to_owned(),
            since: Duration::from_secs(5),
        };
        evaluate(Answers { conditions: [(name("eu-2"), vec![notice])].into(), ..base.answers })
    };
    for (code, verdict) in
        [("quota-full", "OK (a full keyspace refuses writes)"), ("dead-records-exceed-quota", "OK")]
    {
        let shown = with_notice(code, status(&[]));
        assert_eq!(shown.verdict(), verdict);
        assert!(shown.degraded().is_empty());
        assert!(nodes::lines(&shown).iter().any(|(_, line)| line.contains(code)));
        assert_eq!(serde_json::to_value(shown.document()).unwrap()["health"], "ok");
    }
    assert_eq!(
        with_notice("quota-full", status(&["us-2"])).verdict(),
        "DEGRADED (1 node down, quorum intact everywhere, a full keyspace refuses writes)"
    );
}

#[test]
fn a_whole_cluster_is_ok() {
    let status = status(&[]);
    assert_eq!(status.verdict(), "OK");
    assert!(status.degraded().is_empty());
    let dcs: Vec<(usize, u32, u32)> =
        status.dcs.iter().map(|dc| (dc.up, dc.without_quorum, dc.without_all)).collect();
    assert_eq!(dcs, [(3, 0, 0), (3, 0, 0)]);
}

#[test]
fn one_node_down_leaves_the_quorum() {
    let status = status(&["us-2"]);
    assert_eq!(status.verdict(), "DEGRADED (1 node down, quorum intact everywhere)");
    assert_eq!(status.degraded(), ["node us-2 of us is down, silent for 4m12s: timed out"]);
    assert_eq!((status.dcs[1].without_quorum, status.dcs[1].without_all), (0, 256));
}

#[test]
fn two_nodes_down_lose_it() {
    let status = status(&["us-2", "us-1"]);
    assert_eq!(status.verdict(), "DEGRADED (2 nodes down, quorum lost in us)");
    let expected =
        "256 of 256 partitions have no LOCAL_QUORUM in us for keyspace `default` with rf 3";
    assert_eq!(status.degraded().last().unwrap(), expected);
}

#[test]
fn the_table_is_grouped_by_datacenter() {
    let lines = nodes::lines(&status(&["us-2"]));
    let expected = [
        "cluster demo   epoch 1   2 DCs  6 nodes   rtt to eu-2",
        "health DEGRADED (1 node down, quorum intact everywhere)",
        "",
        "DC eu   3/3 up   rf 3   LOCAL_QUORUM ok   ALL 0/256 partitions",
        "  ST  NODE  RACK  ADDRESS      VERSION  UPTIME    OWNS     DATA    RTT",
        "  UN  eu-1  a     127.0.0.1:1  0.1.0     1m15s  100.0%  2.0 KiB  1.3ms",
    ];
    let texts: Vec<&str> = lines.iter().map(|(_, line)| line.as_str()).collect();
    assert_eq!(texts[..6], expected);
    assert_eq!(
        texts[8..10],
        ["", "DC us   2/3 up   rf 3   LOCAL_QUORUM ok   ALL 0/256 partitions"]
    );
    assert_eq!(texts[12], "  DN  us-2  b     127.0.0.1:1  -             -  100.0%        -      -");
    let advice = "The first change of a cluster needs all voters, so nodes, keyspaces, grants and passwords cannot be changed yet. \
                  Restore us-2. Use `atoll topology force` only for voters that are permanently gone.";
    assert_eq!(texts[14..], ["", "node us-2 of us is down, silent for 4m12s: timed out", advice]);
    let bad: Vec<usize> = (0..lines.len()).filter(|line| lines[*line].0 == Mark::Bad).collect();
    assert_eq!(bad, [1, 9, 12, 15]);
}

#[test]
fn cut_links_are_problems() {
    let cut = |pairs: &[(&str, &str)]| {
        let mut reports = status(&["us-3"]).answers.statuses;
        for report in &mut reports {
            let NodeState::Up(status) = &mut report.state else { continue };
            for peer in &mut status.peers {
                let is_cut = |(a, b): &(&str, &str)| {
                    report.node.as_str().starts_with(a) && peer.node.as_str().starts_with(b)
                };
                if pairs.iter().any(is_cut) {
                    peer.rtt = None;
                }
            }
        }
        let mut lines = evaluate(Answers { statuses: reports, ..Answers::default() }).degraded();
        assert!(lines.remove(0).starts_with("node us-3 of us is down"));
        lines
    };
    assert!(cut(&[]).is_empty());
    assert!(cut(&[("eu", "us-3")]).is_empty(), "the node is down, which is another problem");
    assert_eq!(cut(&[("eu-1", "eu-2"), ("eu-2", "eu-1")]), ["no link between eu-1 and eu-2"]);
    assert_eq!(cut(&[("us", "eu")]), ["no link between the datacenters eu and us"]);
    assert_eq!(cut(&[("us-1", "eu")]).len(), 3);
}

#[test]
fn round_trips_are_to_a_node_that_is_up() {
    let asked = |status: &Status| nodes::reference(status).unwrap().node.to_string();
    assert_eq!(asked(&status(&[])), "eu-2");
    assert_eq!(asked(&status(&["eu-2"])), "eu-1");
}

#[test]
fn the_document_has_units_in_its_names() {
    let status = status(&["us-2"]);
    let document = serde_json::to_value(status.document()).unwrap();
    assert_eq!(document["health"], "degraded");
    assert_eq!(document["problems"][0], "node us-2 of us is down, silent for 4m12s: timed out");
    assert_eq!(document["dcs"][1]["partitions_without_all"], 256);
    let up = &document["nodes"][0];
    assert_eq!(
        (&up["state"], &up["uptime_ms"], &up["data_bytes"]),
        (&"up".into(), &75_000.into(), &2_048.into())
    );
    assert_eq!(up["peers"][0]["rtt_us"], 1_250);
    let down =
        document["nodes"].as_array().unwrap().iter().find(|node| node["node"] == "us-2").unwrap();
    assert_eq!((&down["state"], &down["silent_for_ms"]), (&"down".into(), &252_000.into()));
}

fn storage_reports() -> Vec<StorageReport> {
    let files = |files, bytes| FilesStatus { files, bytes };
    let work = |units, bytes| WorkStatus { units, bytes };
    let spans = SyncSpans { count: 40, p50_us: 350, p99_us: 2_100, max_us: 80_000 };
    let idle = SyncSpans::default();
    let log = SyncStatus { kind: SyncKind::Log, since_start: spans, last_minute: idle };
    let status = StorageStatus {
        levels: vec![files(3, 1_024), files(12, 1_024), files(0, 0), files(0, 0)],
        value_files: files(2, 4_096),
        value_live_bytes: 3_072,
        memtable_bytes: 2_048,
        memtables_sealed: 1,
        entries: 70,
        written_bytes: 10_240,
        flushes: work(3, 1_024),
        write_amplification_per_mille: 2_346,
        space_amplification_per_mille: 1_204,
        damaged_values: 2,
        removals_pending: 1,
        cache_bytes: 512,
        cache_blocks: CacheUsageStatus { hits: 2, misses: 1 },
        syncs: vec![SyncStatus { kind: SyncKind::Table, ..log }, log],
        ..StorageStatus::default()
    };
    let report = |node, told| StorageReport { node: name(node), dc: name("eu"), told };
    vec![report("eu-1", Ok(status)), report("eu-2", Err("timed out".to_owned()))]
}

#[test]
fn storage_is_three_tables_with_a_line_per_node() {
    let lines = storage::lines(&storage_reports(), &[], &[]);
    let words = |line: usize| lines[line].split_whitespace().collect::<Vec<_>>().join(" ");
    assert_eq!(words(0), "what it holds");
    assert_eq!(
        words(1),
        "NODE DC LEVELS TABLES VALUES GARBAGE MEMTABLES SEALED LOG CACHE SPACE AMP COMPRESSION UNSORTED NOTE"
    );
    let holds = "eu-1 eu 3/12 2.0 KiB 4.0 KiB 1.0 KiB 2.0 KiB 1 0 B 512 B 1.20 - - 2 damaged value(s), 1 file(s) to remove";
    assert_eq!(words(2), holds);
    assert_eq!(words(3), "eu-2 eu - - - - - - - - - - - timed out");
    assert_eq!(
        words(6),
        "NODE ENTRIES WRITTEN GROUPS FLUSHES COMPACTIONS RELOCATIONS WRITE AMP STALLS"
    );
    assert_eq!(words(7), "eu-1 70 10.0 KiB 0 3, 1.0 KiB 0, 0 B 0, 0 B 2.35 0");
    assert_eq!(words(10), "NODE BLOCK HITS VALUE HITS SYNCS P50 P99 MAX LAST MINUTE P50 P99 MAX");
    assert_eq!(words(11), "eu-1 66.6% - 40 350µs 2.1ms 80.0ms 0 - - -");
    assert_eq!(lines.len(), 12, "{lines:#?}");
}

#[test]
fn storage_as_a_document_has_every_fact() {
    let reports = storage_reports();
    let document = serde_json::to_value(documents::storage::document(&reports, &[], &[])).unwrap();
    let [up, silent] = &document["nodes"].as_array().unwrap()[..] else { panic!("{document}") };
    assert_eq!((&up["node"], &up["state"]), (&"eu-1".into(), &"up".into()));
    assert_eq!(
        (&up["levels"][1]["files"], &up["value_files"]["bytes"]),
        (&12.into(), &4_096.into())
    );
    assert_eq!((&up["flushes"]["units"], &up["flushes"]["bytes"]), (&3.into(), &1_024.into()));
    assert_eq!((&up["cache"]["block_hits"], &up["cache"]["bytes"]), (&2.into(), &512.into()));
    let log = &up["syncs"][1];
    assert_eq!((&log["kind"], &log["since_start"]["p99_us"]), (&"log".into(), &2_100.into()));
    assert_eq!(log["last_minute"]["count"], 0);
    // What the wire has, the document has: as many numbers, under whatever names.
    fn numbers(value: &serde_json::Value) -> usize {
        match value {
            serde_json::Value::Array(all) => all.iter().map(numbers).sum(),
            serde_json::Value::Object(all) => all.values().map(numbers).sum(),
            serde_json::Value::Number(_) => 1,
            _ => 0,
        }
    }
    let on_wire = serde_json::to_value(reports[0].told.as_ref().unwrap()).unwrap();
    assert_eq!(numbers(up), numbers(&on_wire));
    let expected = serde_json::json!({
        "node": "eu-2", "dc": "eu", "state": "silent", "reason": "timed out"
    });
    assert_eq!(*silent, expected);
}

#[test]
fn suspicions_are_told_with_their_observers() {
    let mut status = status(&[]);
    let suspicion = |node: &str, state, observers: &[&str]| SuspicionStatus {
        node: name(node),
        state,
        since: Duration::from_secs(12),
        observers: observers.iter().map(|observer| name(observer)).collect(),
    };
    let NodeState::Up(first) = &mut status.answers.statuses[0].state else { panic!("it is up") };
    first.suspicions = vec![
        suspicion("eu-2", SuspicionState::Suspect, &[]),
        suspicion("us-1", SuspicionState::Convicted, &["eu-1", "eu-2"]),
    ];
    let told = "suspects eu-2 (12s), finds us-1 down (12s, not heard by eu-1 eu-2)";
    let lines = nodes::lines(&status);
    assert!(lines.iter().any(|(_, line)| line.contains(told)), "{lines:#?}");
    let document = serde_json::to_value(status.document()).unwrap();
    let expected = serde_json::json!([
        {
            "node": "eu-2", "state": "suspect", "health": "suspect", "since_ms": 12_000, "observers": [],
        },
        {
            "node": "us-1", "state": "convicted", "health": "down", "since_ms": 12_000,
            "observers": ["eu-1", "eu-2"],
        },
    ]);
    assert_eq!(document["nodes"][0]["suspicions"], expected);
}

#[test]
fn a_commit_is_shown_where_it_is_known() {
    let commits = [(name("eu-1"), "0123abcd".to_owned())].into();
    let status = evaluate(Answers { commits, ..status(&[]).answers });
    let lines = nodes::lines(&status);
    let versions = [5, 6].map(|row| lines[row].1.split_whitespace().nth(4).unwrap());
    assert_eq!(versions, ["0.1.0+0123abcd", "0.1.0"]);
    let document = serde_json::to_value(status.document()).unwrap();
    assert_eq!(document["nodes"][0]["version"], "0.1.0");
    assert_eq!(document["nodes"][0]["commit"], "0123abcd");
    assert!(document["nodes"][1]["commit"].is_null());
}

/// The status in which eu-1 and eu-2 report their links to us.
fn replicating(down: &[&str], change: impl Fn(&mut [ReplicationLink; 2])) -> Status {
    let mut links = [(); 2].map(|()| ReplicationLink::new(name("us")));
    change(&mut links);
    let replication =
        ["eu-1", "eu-2"].map(name).into_iter().zip(links.map(|link| vec![link])).collect();
    evaluate(Answers { replication, ..status(down).answers })
}

#[test]
fn replication_is_summed_up_and_names_unknown_shares() {
    let status = replicating(&[], |links| {
        for (link, seconds) in links.iter_mut().zip([20, 36]) {
            link.lag = Duration::from_secs(seconds);
            link.catch_up = Some(link.lag * 2);
            link.backlog_hints = 100;
            link.bytes_per_second = 93_750;
            link.detour = Some(name("ap"));
        }
    });
    assert_eq!(
        status.degraded(),
        ["Datacenter us lags 36s behind eu. It should catch up in 1m12s."]
    );
    let lines = replication::lines(&status.report.replication());
    let words = |line: usize| lines[line].split_whitespace().collect::<Vec<_>>().join(" ");
    assert_eq!(words(3), "eu us 36s 200 0 B 0 B 1.5 Mbit/s - 1m12s ap");
    assert_eq!(words(4), "us eu unknown - - - - - - -");
    assert!(words(5).starts_with("the share of eu-3, us-1, us-2, us-3 is unknown"));
}

#[test]
fn the_total_backlog_counts_while_one_sender_falls_behind() {
    for (growth, expected) in [(100, Some(60_000)), (300, None), (400, None)] {
        let status = replicating(&[], |[fast, slow]| {
            fast.backlog_hints = 100;
            fast.backlog_trend = -300;
            fast.catch_up = Some(Duration::from_secs(20));
            slow.backlog_hints = 100;
            slow.backlog_trend = growth;
        });
        assert_eq!(status.report.replication()[0].catch_up_ms, expected);
    }
}

#[test]
fn an_upper_bound_is_a_notice_unless_writes_are_known_to_wait() {
    for (hints, other_lag, degraded) in [(0, 30, 0), (1, 0, 1), (0, 31, 1)] {
        let status = replicating(&[], |[bounded, other]| {
            bounded.lag = Duration::MAX;
            bounded.is_upper_bound = true;
            bounded.backlog_hints = hints;
            other.lag = Duration::from_secs(other_lag);
        });
        // With two datacenters, there is also a notice about the voters.
        assert_eq!((status.degraded().len(), status.notices().len()), (degraded, 2 - degraded));
        assert_eq!(status.report.replication()[0].catch_up_ms.is_none(), hints > 0);
    }
}

#[test]
fn nodes_that_others_hear_keep_their_quorum() {
    let verdict = |down: &[&str], heard: &[&str]| {
        replicating(down, |[link, _]| {
            link.reachable_elsewhere = heard.iter().copied().map(name).collect()
        })
        .verdict()
    };
    let us = ["us-1", "us-2", "us-3"];
    assert_eq!(verdict(&us, &us), "DEGRADED (0 nodes down, us unreachable from eu-2)");
    assert_eq!(verdict(&us[1..], &us), "DEGRADED (0 nodes down, us partly unreachable from eu-2)");
    assert_eq!(verdict(&us, &us[2..]), "DEGRADED (2 nodes down, quorum lost in us)");
    assert_eq!(verdict(&us, &[]), "DEGRADED (3 nodes down, us down or unreachable from eu-2)");
}

#[test]
fn late_answers_do_not_lose_a_quorum() {
    let mut answers = status(&[]).answers;
    for report in &mut answers.statuses[3..] {
        report.state =
            NodeState::Down { silent_for: None, reason: "no reply before the deadline".into() };
    }
    let status = evaluate(answers);
    assert_eq!(
        status.verdict(),
        "DEGRADED (0 nodes down, 3 slow to answer, quorum intact everywhere)"
    );
    assert_eq!(status.degraded().len(), 3);
}

/// A cluster with the nodes `n0`, `n1`, … in `places`, which are written as `DC/RACK`.
fn view_of(places: &str) -> ClusterView {
    let places: Vec<_> = places.split(' ').map(|place| place.split_once('/').unwrap()).collect();
    let mut text = "cluster = 'demo'\npartitions = 16\n".to_owned();
    for dc in places.chunk_by(|a, b| a.0 == b.0) {
        text += &format!("[[dc]]\nname = '{}'\nreplication_factor = 1\n", dc[0].0);
    }
    for (index, (dc, rack)) in places.iter().enumerate() {
        text += &format!("[[node]]\nid = 'n{index}'\ndc = '{dc}'\nrack = '{rack}'\n");
    }
    let topology = TopologyFile::parse(&text).unwrap().check(Addresses::Optional).unwrap();
    ClusterView { keyspaces: KeyspaceMap::new(&topology), topology, answered_by: name("n0") }
}

/// `view` after the first change, which records the data directories.
fn decided(view: ClusterView) -> ClusterView {
    let directory = DirectoryVersion { id: DirectoryId(1), generation: 0 };
    let directories = view.topology.node_indices().map(|node| (node, directory)).collect();
    ClusterView {
        topology: view.topology.after(&[Edit::Directories(directories)]).unwrap(),
        ..view
    }
}

/// One member of each problem with this code.
fn listed(status: &Status, code: &str, member: &str) -> Vec<String> {
    let document = serde_json::to_value(status.document()).unwrap();
    let problems = document["problem_details"].as_array().unwrap().iter();
    problems
        .filter(|problem| problem["code"] == code)
        .map(|problem| problem[member].as_str().unwrap().to_owned())
        .collect()
}

#[test]
fn the_smallest_loss_that_would_stop_administration_is_a_notice() {
    for (places, down, expected) in [
        ("eu/a", None, None),
        ("eu/a eu/b", None, Some("node n0")),
        ("eu/a eu/a eu/a", None, None),
        ("eu/a eu/a eu/b", None, Some("rack a of eu")),
        ("eu/a eu/b eu/c", None, None),
        ("eu/a eu/b eu/c", Some("n2"), Some("node n0 or node n1")),
        ("eu/a eu/b us/a", None, Some("datacenter eu")),
        ("eu/a eu/a us/a", None, Some("datacenter eu")),
        ("eu/a us/a ap/a", None, None),
    ] {
        let status = status_of(&decided(view_of(places)), down.as_slice());
        let details = listed(&status, "voters-at-risk", "detail").concat();
        let named = details.strip_prefix("Losing ").and_then(|rest| rest.split(" would").next());
        assert_eq!(named, expected, "{places}");
        assert_eq!(status.degraded().is_empty(), down.is_none(), "{places}");
    }
}

#[test]
fn a_missing_majority_of_voters_is_degraded_unless_others_hear_them() {
    let down = ["eu-1", "us-1", "us-2"];
    assert_eq!(listed(&status(&down), "no-voter-majority", "severity"), ["degraded"]);
    assert!(status(&down).degraded().last().unwrap().contains("Restore eu-1, us-1, us-2."));
    assert!(status(&down).verdict().contains("no majority of voters"));
    let heard = replicating(&down, |[_, link]| link.reachable_elsewhere = [name("us-1")].into());
    assert!(listed(&heard, "no-voter-majority", "severity").is_empty());
}

#[test]
fn keyspaces_with_few_or_unreachable_replicas_are_named() {
    let mut view = view();
    for (keyspace, eu, us) in [("carts", 3, 3), ("logs", 0, 3), ("mail", 0, 3), ("orders", 1, 3)] {
        let mut keyspace =
            Keyspace { name: name(keyspace), ..Keyspace::default_for(&view.topology) };
        keyspace.replication_factor = [(name("eu"), eu), (name("us"), us)].into();
        keyspace.id = keyspace.derive_id();
        view.keyspaces.insert_new(keyspace).unwrap();
    }
    let healthy = status_of(&view, &[]);
    assert!(healthy.degraded().is_empty());
    assert_eq!(listed(&healthy, "fewer-replicas", "subject"), ["orders", "logs"]);
    assert!(healthy.notices().concat().contains("`atoll topology factor orders eu=3`"));
    // While some node still hears them, only the observer is cut off.
    let mut outage = status_of(&view, &["us-1", "us-2", "us-3"]);
    assert!(listed(&outage, "keyspace-unavailable", "detail").is_empty());
    for report in &mut outage.answers.statuses {
        if let NodeState::Up(node) = &mut report.state {
            let remote = node.peers.iter_mut().filter(|peer| peer.node.as_str().starts_with("us"));
            remote.for_each(|peer| peer.rtt = None);
        }
    }
    let outage = Status::new(&view, &view.topology, outage.answers);
    assert_eq!(
        listed(&outage, "keyspace-unavailable", "detail"),
        ["Keys of keyspaces `logs`, `mail` have no replica that is reachable from eu."]
    );
    let quorums = listed(&status_of(&view, &["eu-1"]), "no-quorum", "detail").concat();
    assert!(quorums.ends_with("in eu for keyspace `orders`."), "{quorums}");
}

#[test]
fn a_pending_finalization_is_a_notice_except_in_a_new_cluster() {
    let (old, new) = (ClusterVersion::V1, ClusterVersion::LATEST);
    for (version, supported, is_founding, expected) in [
        (old, old, false, "Upgrade or start eu-1"),
        (old, new, false, "When you no longer need to roll back"),
        (old, new, true, ""),
        (new, new, false, ""),
    ] {
        let mut status = status(&[]);
        let mut upgrade =
            UpgradeStatus::new(&view().topology, [(name("eu-1"), Some(supported))].into_iter());
        (upgrade.version, upgrade.is_founding) = (version, is_founding);
        status.set_upgrade(upgrade);
        let remedy = listed(&status, "upgrade-not-finalized", "remedy").concat();
        assert_eq!(remedy.split(',').next(), Some(expected));
        assert!(status.degraded().is_empty());
    }
}

#[test]
fn a_peer_that_many_nodes_refuse_is_named_once() {
    let condition = |code: &str, detail: &str| atoll_client::admin::Condition {
        code: code.to_owned(),
        severity: atoll_client::admin::Severity::Degraded,
        detail: detail.to_owned(),
        since: Duration::ZERO,
    };
    let conditions = ["eu-1", "eu-2"].map(|node| {
        let reported = vec![
            condition("release-too-old", "node us-1 runs a release that is too old"),
            condition("release-too-old", "this node's release cannot read the topology"),
            condition(
                "other-cluster",
                &format!("nodes us-9 and {node} belong to different clusters"),
            ),
        ];
        (name(node), reported)
    });
    let status = evaluate(Answers { conditions: conditions.into(), ..status(&["us-1"]).answers });
    assert_eq!(listed(&status, "release-too-old", "subject"), ["us-1", "eu-1", "eu-2"]);
    assert_eq!(listed(&status, "other-cluster", "subject"), ["us-9"]);
}

#[test]
fn a_large_cluster_is_summarized_with_its_problems_first() {
    let mut text = "cluster = 'large'\npartitions = 64\n".to_owned();
    for dc in ["eu", "us"] {
        text += &format!("[[dc]]\nname = '{dc}'\nreplication_factor = 3\n");
        let node = |n| format!("[[node]]\nid = '{dc}-{n}'\ndc = '{dc}'\nrack = 'r{}'\n", n / 12);
        text.extend((0..36).map(node));
    }
    let topology = TopologyFile::parse(&text).unwrap().check(Addresses::Optional).unwrap();
    let view = ClusterView { keyspaces: KeyspaceMap::new(&topology), topology, ..view() };
    let down: Vec<_> = (12..24).map(|n| format!("us-{n}")).chain(["eu-7".to_owned()]).collect();
    let status = status_of(&view, &down.iter().map(String::as_str).collect::<Vec<_>>());
    let words = |(_, line): (Mark, String)| line.split_whitespace().collect::<Vec<_>>().join(" ");
    let lines: Vec<_> = large::nodes(&status).into_iter().map(words).collect();
    assert_eq!(lines[3], "node-down (13 nodes): Unreachable: all 12 nodes in rack us/r1, eu-7.");
    assert!(lines[4].ends_with("`atoll topology lost NODE`."), "{lines:#?}");
    let first = lines.iter().position(|line| line.starts_with("DC ")).unwrap();
    assert!(lines[first].starts_with("DC us 24/36 up"), "{lines:#?}");
    assert_eq!(lines[first + 3], "r1 - 0/12 - - -");
    assert!(lines.len() < 30, "{lines:#?}");
    assert_eq!(status.degraded().len(), 13, "JSON and --all name every node");
}

/// The status in which the nodes in `down` do not answer, and others report one condition each.
fn reporting(down: &[&str], codes: &[(&str, &str)]) -> Status {
    let condition = |code: &str| atoll_client::admin::Condition {
        code: code.to_owned(),
        severity: atoll_client::admin::Severity::Degraded,
        detail: String::new(),
        since: Duration::ZERO,
    };
    let conditions = codes.iter().map(|(node, code)| (name(node), vec![condition(code)])).collect();
    evaluate(Answers { conditions, ..status(down).answers })
}

#[test]
fn a_quorum_needs_replicas_that_serve_reads_and_accept_writes() {
    for (code, refused) in [
        ("filling", "Reads"),
        ("disk-full", "Writes"),
        ("disk-stalled", "Reads"),
        ("files-damaged", "Reads of damaged keys"),
    ] {
        let status = reporting(&["us-2"], &[("us-1", code)]);
        assert_eq!(status.verdict(), "DEGRADED (1 node down, quorum lost in us)");
        assert!(nodes::heading(&status.dcs[1]).contains("2/3 up   rf 3   LOCAL_QUORUM 0/256"));
        let remedy = listed(&status, "no-quorum", "remedy").concat();
        assert!(remedy.starts_with(&format!("{refused} are refused by us-1.")), "{remedy}");
    }
    let status = reporting(&[], &[("us-1", "filling"), ("us-2", "disk-full")]);
    assert_eq!(status.verdict(), "DEGRADED (0 nodes down, quorum lost in us)");
    assert_eq!((status.dcs[1].without_all, status.dcs[1].all_share), (256, Some(0.0)));
}

#[test]
fn only_voters_that_may_vote_make_a_majority() {
    for (code, is_lost) in [
        ("filling", true),
        ("cannot-vote", true),
        ("disk-stalled", true),
        ("disk-full", false),
        ("files-damaged", false),
    ] {
        let status = reporting(&["eu-1", "us-1"], &[("us-2", code)]);
        let remedy = listed(&status, "no-voter-majority", "remedy").concat();
        let expected = if is_lost { "Restore eu-1, us-1, the vote of us-2" } else { "" };
        assert_eq!(remedy.split('.').next(), Some(expected), "{code}");
    }
}

#[test]
fn the_first_change_needs_all_voters() {
    let remedy = |status: Status| listed(&status, "first-change-blocked", "remedy").concat();
    assert!(remedy(status(&["us-1"])).starts_with("Restore us-1."));
    assert_eq!(remedy(status(&[])), "");
    let advice = "Losing datacenter eu would leave no majority of the voters, and stop administration. \
                  Restore us-2 before you stop another voter.";
    assert_eq!(status_of(&decided(view()), &["us-2"]).notices(), [advice]);
}

#[test]
fn local_reads_are_summed_by_datacenter_and_shown_only_with_the_option() {
    use atoll_protocol::wire::NodeReply;
    use atoll_protocol::wire::methods::LocalReads;
    let mut status = status(&[]);
    let text = |status: &Status| {
        let lines = nodes::lines(status).into_iter().map(|(_, line)| line);
        lines.map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect::<Vec<_>>()
    };
    assert!(!text(&status).contains(&"Local reads".to_owned()));
    assert!(serde_json::to_value(status.document()).unwrap().get("local_reads").is_none());

    let reply = |node: &str, result| NodeReply::new(name(node), name(&node[..2]), result);
    let holder = |node, local_gets, quorum_gets| {
        let mut report = LocalReads::new(name("prices"));
        (report.partitions, report.local_gets, report.quorum_gets) = (8, local_gets, quorum_gets);
        (report.leases_from, report.left_out) = (vec![name("us-2")], vec![name("us-1")]);
        reply(node, Ok(vec![report]))
    };
    status.local_reads = atoll_admin::status::DcLocalReads::sum(&[
        holder("eu-1", 90, 10),
        holder("eu-2", 60, 40),
        reply("us-1", Err("down".to_owned())),
        reply("us-2", Ok(vec![LocalReads::new(name("prices"))])),
    ]);
    let none = crate::cli::output::NOTHING;
    let rows = [
        format!("prices eu 200 75.0% 2 eu-1, eu-2 {none}"),
        format!("prices us 0 {none} 0 {none} us-1"),
    ];
    assert!(text(&status).windows(2).any(|pair| pair == rows), "{:?}", text(&status));
    let document = serde_json::to_value(status.document()).unwrap();
    assert_eq!(document["local_reads"][0]["local_share"], 0.75);
    assert_eq!(document["local_reads"][0]["holders"][1]["leases_from"][0], "us-2");
    assert!(document["local_reads"][1]["local_share"].is_null());
}
