//! Caches the commit of each node, which changes only at a restart.

use std::collections::BTreeMap;

use atoll_admin::report::{Liveness, NodeHealth};
use atoll_client::{Client, Name};

use super::sample::{Sample, TIMEOUT};

/// The commit of each process, by node name and boot id.
#[derive(Default)]
pub(super) struct Commits(BTreeMap<(Name, u64), Option<String>>);

impl Commits {
    /// Adds the commits to `sample`. The nodes are queried only if one of them has a new process.
    pub(super) async fn add_to(&mut self, sample: &mut Sample, client: &Client) {
        let process = |node: &NodeHealth| Some((node.name.clone(), sample.summary(node)?.boot));
        let processes: Vec<_> = sample.report.nodes.iter().map(process).collect();
        let has_new = processes.iter().flatten().any(|process| !self.0.contains_key(process));
        // A silent node would delay the sample a second time.
        let has_silent = sample.report.nodes.iter().any(|node| node.liveness == Liveness::Silent);
        if has_new
            && !has_silent
            && let Ok(Ok(builds)) = tokio::time::timeout(TIMEOUT, client.builds()).await
        {
            let commit = |node: &Name| builds.get(node)?.commit.clone();
            self.0 = processes
                .iter()
                .flatten()
                .map(|(node, boot)| ((node.clone(), *boot), commit(node)))
                .collect();
        }
        for (node, process) in sample.report.nodes.iter_mut().zip(processes) {
            node.commit = process.and_then(|process| self.0.get(&process)?.clone());
        }
    }
}
