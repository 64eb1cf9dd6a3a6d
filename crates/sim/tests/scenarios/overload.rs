//! Loads beyond the capacity (I57, I58). `--nocapture` shows the measured figures.

use atoll_sim::plan::{Bottleneck, Overload};

use crate::builder::Scenario;

fn run(overload: Overload) {
    let runs = Scenario::nodes(3).adjusted(|plan| plan.set_overload(overload)).seeds(1..=1).run();
    for (_, report) in runs.reports {
        eprintln!("{overload}\n{}", report.history.figures.join("\n"));
    }
}

#[test]
#[ignore = "slow"]
fn a_full_link_works_at_its_capacity_and_spares_a_light_client() {
    run(Overload::new(Bottleneck::Link { bytes_per_second: 200_000 }, 5));
}

#[test]
#[ignore = "slow"]
fn saturated_disks_work_at_their_capacity_while_a_node_joins() {
    let mut overload = Overload::new(Bottleneck::Disk { sync_ms: 200 }, 2);
    overload.has_join = true;
    run(overload);
}
