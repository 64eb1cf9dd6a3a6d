//! Groups the nodes of a large cluster for tables and warnings. JSON always has every node.

use std::collections::BTreeMap;

use atoll_admin::documents::audit::NodeProblem;
use atoll_admin::text::listed;
use atoll_client::Name;
use atoll_protocol::wire::large::is_large;
use clap::Args;

use super::output::counted;

/// A datacenter with more racks gets a single row.
const RACKS_MAX: usize = 12;

/// The most rows in a list of the worst nodes or links.
pub(super) const WORST_MAX: usize = 10;

/// Up to this many warnings are printed individually.
const WARNINGS_MAX: usize = 10;

/// The last line of a summary.
pub(super) const HINT: &str = "this is a summary; --all lists every node";

/// Whether a large cluster is summarized.
#[derive(Clone, Copy, Debug, Default, Args)]
pub(super) struct AllArg {
    /// List every node; by default, tables of more than 64 nodes are summarized
    #[arg(long)]
    all: bool,
}

/// The nodes of one rack, or of a datacenter with many racks.
pub(super) struct Rack<'a, T> {
    pub(super) dc: &'a Name,
    pub(super) label: String,
    pub(super) nodes: Vec<&'a T>,
}

impl AllArg {
    pub(super) fn summarizes(self, nodes: usize) -> bool {
        !self.all && is_large(nodes)
    }
}

/// Groups `items` by `key`, in the order of the keys.
pub(super) fn group_by<K: Ord, T: Copy>(
    items: impl IntoIterator<Item = T>,
    key: impl Fn(T) -> K,
) -> BTreeMap<K, Vec<T>> {
    let mut groups = BTreeMap::<K, Vec<T>>::new();
    items.into_iter().for_each(|item| groups.entry(key(item)).or_default().push(item));
    groups
}

/// Groups `nodes` by the datacenter and rack that `place` returns.
pub(super) fn by_rack<T>(nodes: &[T], place: fn(&T) -> (&Name, &Name)) -> Vec<Rack<'_, T>> {
    let mut rows = Vec::new();
    for (dc, nodes) in group_by(nodes, |node| place(node).0) {
        let racks = group_by(nodes.iter().copied(), |node| place(node).1);
        if racks.len() > RACKS_MAX {
            rows.push(Rack { dc, label: format!("({} racks)", racks.len()), nodes });
        } else {
            let racks = racks.into_iter();
            rows.extend(racks.map(|(rack, nodes)| Rack { dc, label: rack.to_string(), nodes }));
        }
    }
    rows
}

/// A line for each distinct remark, with the nodes that it applies to. The most common come first.
pub(super) fn remarks<'a>(all: impl Iterator<Item = (&'a Name, String)>) -> Vec<String> {
    let all: Vec<_> = all.into_iter().collect();
    let mut groups: Vec<_> = group_by(&all, |(_, remark)| remark).into_iter().collect();
    groups.sort_by_key(|(_, nodes)| std::cmp::Reverse(nodes.len()));
    let lines = groups
        .iter()
        .take(WORST_MAX)
        .map(|(remark, nodes)| format!("{}: {remark}", listed(nodes.iter().map(|(node, _)| node))));
    let more: usize = groups.iter().skip(WORST_MAX).map(|(_, nodes)| nodes.len()).sum();
    lines.chain((more > 0).then(|| format!("and {}", counted(more, "more remark")))).collect()
}

/// The nodes and the cause for each warning. Many warnings are combined by cause.
pub(super) fn warnings(problems: &[NodeProblem]) -> Vec<(String, &String)> {
    if problems.len() <= WARNINGS_MAX {
        return problems.iter().map(|problem| (problem.node.clone(), &problem.detail)).collect();
    }
    let groups = group_by(problems, |problem| &problem.detail).into_iter();
    groups.map(|(detail, all)| (listed(all.iter().map(|report| &report.node)), detail)).collect()
}
