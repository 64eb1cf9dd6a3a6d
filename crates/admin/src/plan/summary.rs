//! Describes a plan in a few sentences.

use std::time::Duration;

use atoll_format::size;

use super::estimate::{FaultTolerance, Plan};
use super::rows::Survives;
use crate::text::span;

impl Plan {
    /// One line each on volume, duration, cost and fault tolerance. `price` is per GiB between datacenters.
    pub fn summary(&self, price: Option<f64>) -> Vec<String> {
        let Self { moves, moves_least, replicas, bytes, bytes_between_dcs, .. } = self;
        let mut lines = vec![format!(
            "{moves} of {replicas} replicas of partitions move, about {}; the least possible is {moves_least}",
            size(*bytes)
        )];
        lines.extend(self.down_nodes.iter().map(|node| {
            format!(
                "{node} is down, and the move waits for it; start it, or if its machine is permanently gone, run `atoll topology remove {node} --lost`"
            )
        }));
        if *moves > 0 && self.down_nodes.is_empty() {
            let took = span(Duration::from_secs(self.seconds));
            lines.push(if self.speed_is_known {
                format!("it takes about {took}, if nodes copy as fast as they did before")
            } else {
                format!("it takes about {took}, by a guess: no node has copied any data yet")
            });
        }
        if *bytes_between_dcs > 0 {
            let mut line = format!("{} of it go between datacenters", size(*bytes_between_dcs));
            if let Some(price) = price {
                #[expect(clippy::cast_precision_loss, reason = "it is an estimate")]
                let gib = *bytes_between_dcs as f64 / f64::from(1_u32 << 30);
                line += &format!(", which costs about {:.2}", gib * price);
            }
            lines.push(line);
        }
        lines.extend(self.survives.iter().filter_map(survival_line));
        lines
    }
}

/// What `LOCAL_QUORUM` survives in a datacenter; nothing where there are never any replicas.
fn survival_line(of: &FaultTolerance) -> Option<String> {
    let many = |count, what: &str| match count {
        1 => format!("1 {what}"),
        _ => format!("{count} {what}s"),
    };
    let words = |survives: Option<Survives>| match survives {
        None => "has no replicas".to_owned(),
        Some(Survives { nodes, racks }) => {
            format!("survives the loss of {} or {}", many(nodes, "node"), many(racks, "rack"))
        }
    };
    let dc = &of.dc;
    match (of.now, of.after) {
        (None, None) => None,
        (now, after) if now == after => {
            Some(format!("LOCAL_QUORUM in {dc} {}, as now", words(now)))
        }
        (now, after) => Some(format!(
            "LOCAL_QUORUM in {dc} {} now, and {} afterwards",
            words(now),
            words(after)
        )),
    }
}
