//! The settings of a plan as text, for pages and for the differences between runs.

use atoll_protocol::units::format_span;

use super::{Answers, Check, Pace, Plan, Writes};
use crate::units::{floor, grouped};

impl Plan {
    pub(crate) fn describe_pace(&self) -> String {
        match (self.pace, &self.traffic) {
            (Pace::Closed { callers }, _) => format!("CLOSED LOOP of {callers}"),
            (Pace::Open { rate, spacing }, None) => {
                format!("rate {}/s open loop, {spacing}", grouped(floor(rate)))
            }
            (Pace::Open { rate, spacing }, Some(traffic)) => {
                let (mean, peak) = (grouped(floor(rate)), grouped(floor(traffic.peak())));
                format!("changing rate (mean {mean}/s, peak {peak}/s) open loop, {spacing}")
            }
        }
    }

    /// The settings that affect the results, by name. Every plan lists the same names; `None` means that one does not apply.
    pub(crate) fn settings(&self) -> Vec<(&'static str, Option<String>)> {
        let Self { workload, target, .. } = self;
        let store = match &target.endpoints[..] {
            _ if target.answers == Answers::Generator => "no cluster".to_owned(),
            [] => "Atoll's SDK".to_owned(),
            endpoints => endpoints.iter().map(ToString::to_string).collect::<Vec<_>>().join(" "),
        };
        let checks = if workload.verify { "--verify" } else { "--validate" };
        vec![
            ("pace", Some(self.describe_pace())),
            ("target", Some(store)),
            ("keyspace", target.has_levels().then(|| target.keyspace.clone())),
            ("level", target.has_levels().then(|| workload.levels.describe(&workload.mix))),
            ("deadline", Some(format_span(target.deadline()))),
            ("mix", Some(workload.mix.to_string())),
            ("batch", workload.has_batches().then(|| format!("{} keys", workload.batch))),
            ("keys", Some(grouped(workload.keys))),
            (
                "key format",
                Some(format!(
                    "{} bytes, prefix {:?}",
                    workload.key_format.bytes, workload.key_format.prefix
                )),
            ),
            ("popularity", Some(workload.distribution.to_string())),
            ("values", Some(workload.lengths.to_string())),
            ("TTL", workload.ttl().map(format_span)),
            ("writes", (workload.writes == Writes::Blind).then(|| "blind".to_owned())),
            ("checks", (workload.check == Check::Values).then(|| checks.to_owned())),
            ("clients", target.endpoints.is_empty().then(|| target.dcs.join(","))),
            ("connections", target.protocol().map(|_| format!("at most {}", target.connections))),
            ("processes", Some(self.processes.to_string())),
            ("shard", self.shard.map(|shard| shard.to_string())),
        ]
    }

    /// The settings that differ from those of `other`, with both values.
    pub(crate) fn differences(&self, other: &Self) -> Vec<(&'static str, [String; 2])> {
        let pairs = self.settings().into_iter().zip(other.settings());
        let text = |value: Option<String>| value.unwrap_or_else(|| "none".to_owned());
        pairs
            .filter(|(own, theirs)| own != theirs)
            .map(|((name, own), (_, theirs))| (name, [own, theirs].map(text)))
            .collect()
    }
}
