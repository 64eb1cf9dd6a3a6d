//! Overviews of made-up samples.

use std::time::Duration;

use atoll_admin::report::{ClusterReport, NodeHealth};
use atoll_client::admin::{Condition, Severity, Topology};
use atoll_client::{Level, Name};
use atoll_protocol::report::{Availability, ClusterAvailability, SummaryAnswer};
use atoll_protocol::time::WallTime;
use atoll_protocol::topology::{Addresses, TopologyFile};
use atoll_protocol::wire::{DcLinks, NodeSummary, RequestCounts};
use serde_json::{Value, json};

use super::document;
use super::rates::Rates;
use super::sample::Sample;

const DCS: [&str; 3] = ["eu", "us", "ap"];

fn name(text: &str) -> Name {
    Name::new(text).unwrap()
}

/// Each second has 90 reads below 50 µs, 10 below 100 µs, and one that fails.
fn summary(seconds: u64) -> NodeSummary {
    let link = |dc| DcLinks {
        dc: name(dc),
        reachable: 100,
        rtt: None,
        lag: None,
        sent_bytes: 7 * seconds,
    };
    NodeSummary {
        uptime: Duration::from_secs(seconds),
        reads: RequestCounts { by_latency: vec![90 * seconds, 10 * seconds], failed: seconds },
        links: DCS.map(link).into(),
        ..NodeSummary::default()
    }
}

/// 100 nodes in each datacenter.
fn topology() -> Topology {
    let mut text = "cluster = 'large'\npartitions = 4096\n".to_owned();
    text.extend(DCS.map(|dc| format!("[[dc]]\nname = '{dc}'\nreplication_factor = 1\n")));
    text.extend((0..300).map(|index| {
        format!("[[node]]\nid = 'n{index}'\ndc = '{}'\nrack = 'a'\n", DCS[index / 100])
    }));
    TopologyFile::parse(&text).unwrap().check(Addresses::Optional).unwrap()
}

/// The overview of 300 nodes, after `change` was applied to each.
fn overview(change: impl Fn(usize, &mut SummaryAnswer)) -> Value {
    let topology = topology();
    let answers = |seconds| {
        (0..300)
            .map(|index| {
                let mut answer = SummaryAnswer::Summary(summary(seconds).into());
                change(index, &mut answer);
                (name(&format!("n{index}")), answer)
            })
            .collect::<Vec<_>>()
    };
    let nodes: Vec<_> = answers(12)
        .iter()
        .map(|(node, answer)| NodeHealth::from_summary(&topology, node, answer).unwrap())
        .collect();
    let available = |dc: &[NodeHealth]| Availability {
        dc: dc[0].dc.clone(),
        level: Level::LocalQuorum,
        share: Some(dc.iter().any(|node| node.connections.is_some()).into()),
    };
    let levels = nodes.chunks(100).map(available).collect();
    let availability = ClusterAvailability { levels, ..ClusterAvailability::default() };
    let report = ClusterReport::new(topology.into(), name("n0"), nodes, |_| availability);
    let first = Sample::new(WallTime::default(), report.clone(), answers(10), None);
    let sample = Sample::new(WallTime::default(), report, answers(12), Some(&first));
    json!(document::of(&sample, &sample.report))
}

#[test]
fn a_large_cluster_is_summed_up_by_datacenter() {
    let all = overview(|_, _| {});
    assert!(all.to_string().len() < 50_000);
    assert_eq!((&all["health"], &all["interval_ms"]), (&json!("ok"), &json!(6_000)));
    let reads = json!({"per_second": 30_300.0, "errors_per_second": 300.0, "p50_us": 28.0, "p95_us": 75.0, "p99_us": 95.0});
    assert_eq!(all["requests"]["reads"], reads);
    assert_eq!(all["requests"]["writes"]["p50_us"], Value::Null);
    assert_eq!(all["links"].as_array().unwrap().len(), 6);
    assert_eq!(all["links"][0]["bytes_per_second"], 700.0);
}

fn notice(code: &str) -> Condition {
    Condition {
        code: code.to_owned(),
        severity: Severity::Notice,
        detail: String::new(),
        since: Duration::ZERO,
    }
}

/// The overview while each node reports one notice. `code` maps the node's index to it.
fn overview_with_notices(code: impl Fn(usize) -> &'static str) -> Value {
    overview(|index, answer| {
        if let SummaryAnswer::Summary(summary) = answer {
            summary.conditions.push(notice(code(index)));
        }
    })
}

#[test]
fn a_full_keyspace_is_in_the_summary_even_among_many_problems() {
    let all =
        overview_with_notices(|index| if index == 199 { "quota-full" } else { "certificate-ends" });
    assert_eq!((&all["health"], &all["quotas"]), (&json!("ok"), &json!("full")));
    assert_eq!(
        all["summary"],
        "All 300 nodes in 3 datacenters are up. A keyspace is full and refuses writes that add data."
    );
}

#[test]
fn other_quota_notices_do_not_change_the_summary() {
    for code in ["quota-nearly-full", "dead-records-exceed-quota"] {
        let all = overview_with_notices(|_| code);
        assert_eq!(all["quotas"], "ok");
        assert!(all["summary"].as_str().unwrap().ends_with("every key can be read and written."));
    }
}

#[test]
fn problems_are_bounded_and_the_worst_come_first() {
    let all = overview(|index, answer| match (index, answer) {
        (1..60, SummaryAnswer::Summary(summary)) => {
            summary.conditions.push(notice("certificate-ends"))
        }
        (100, SummaryAnswer::Summary(summary)) => summary.links[0].reachable = 1,
        (101, answer) => *answer = SummaryAnswer::Silent,
        (199.., answer) => *answer = SummaryAnswer::Down(None),
        _ => {}
    });
    let codes = [0, 1, 2, 3, 4].map(|index| all["problems"][index]["code"].as_str().unwrap());
    assert_eq!(codes, ["dc-cut-off", "link-down", "node-silent", "node-down", "certificate-ends"]);
    assert_eq!(all["problems_omitted"], 13);
    let groups = all["problem_groups"].as_array().unwrap();
    assert_eq!(
        groups.iter().map(|group| group["code"].as_str().unwrap()).collect::<Vec<_>>(),
        codes
    );
    assert_eq!(groups[4]["subject"], "59 nodes");
    assert!(groups[4]["detail"].as_str().unwrap().contains("59 of 100 nodes in rack eu/a"));
}

#[test]
fn a_datacenter_that_others_reach_is_not_reported_as_failed() {
    for (reachable, expected) in [(100, "n0 cannot reach ap"), (0, "LOCAL_QUORUM fails in ap")] {
        let all = overview(|index, answer| match (index, answer) {
            (..200, SummaryAnswer::Summary(summary)) => summary.links[2].reachable = reachable,
            (_, answer) => *answer = SummaryAnswer::Down(None),
        });
        assert!(all["summary"].as_str().unwrap().contains(expected), "{}", all["summary"]);
        assert_eq!(
            [0, 1, 2].map(|dc| all["dcs"][dc]["cut_off"] == true),
            [reachable > 0, false, false]
        );
    }
}

#[test]
fn a_removed_node_names_another_instead_of_an_outage() {
    let all = overview(|index, answer| match (index, answer) {
        (0, SummaryAnswer::Summary(summary)) => summary.conditions.push(notice("removed")),
        (_, answer) => *answer = SummaryAnswer::Down(None),
    });
    assert_eq!((&all["health"], &all["problems"]), (&json!("unknown"), &json!([])));
    assert!(all["summary"].as_str().unwrap().ends_with("`atoll console --node n1`."));
}

#[test]
fn there_is_no_rate_across_a_restart_or_a_long_pause() {
    for after in [NodeSummary { boot: 1, ..summary(11) }, summary(10), summary(1_000)] {
        assert!(Rates::between(&summary(10), &after).is_none());
    }
}
