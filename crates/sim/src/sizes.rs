//! Commands about large clusters: `large` and `scripted`.

use atoll_sim::check::account;
use atoll_sim::plan::Plan;
use atoll_sim::run::{Measurement, Report, run_large, run_scripted};

use crate::args::{Error, LargeArgs, ScriptedArgs, Verdict, say};

/// The maximum number of violations printed per invariant, since one bug can cause a violation at every node.
const SHOWN_MAX: usize = 3;

/// Runs each size, and compares it with the one before.
pub(crate) fn large(arguments: &LargeArgs) -> Result<Verdict, Error> {
    if !arguments.nodes.is_sorted_by(|a, b| a < b) {
        return Err(Error::Usage("`--nodes` must be ascending, such as 64,128,256".to_owned()));
    }
    let (mut verdict, mut smaller) = (Verdict::Kept, None::<Measurement>);
    for &nodes in &arguments.nodes {
        let plan = Plan::large(arguments.seed, nodes, arguments.partitions_per_node);
        let (report, measurement) =
            run_large(&plan, &mut |line| eprintln!("{nodes} nodes: {line}"));
        if print(&plan, &report, &measurement) == Verdict::Violated {
            verdict = Verdict::Violated;
        }
        if let Some(smaller) = &smaller {
            let growth = smaller.growth_to(&measurement);
            say(&format!("{growth}\n"));
            if !growth.is_within_limit() {
                verdict = Verdict::Violated;
            }
        }
        smaller = Some(measurement);
    }
    Ok(verdict)
}

/// Runs one real node among scripted peers.
pub(crate) fn scripted(arguments: &ScriptedArgs) -> Verdict {
    let plan = Plan::large(arguments.seed, arguments.nodes, arguments.partitions_per_node);
    let (report, measurement) = run_scripted(&plan, &mut |line| eprintln!("{line}"));
    print(&plan, &report, &measurement)
}

fn print(plan: &Plan, report: &Report, measurement: &Measurement) -> Verdict {
    say(&format!("{} nodes: {}\n{measurement}", plan.shape.nodes(), plan.shape));
    let mut violations: Vec<_> = report.violations.iter().collect();
    violations.sort_by_key(|violation| violation.invariant);
    for alike in violations.chunk_by(|a, b| a.invariant == b.invariant) {
        for violation in alike.iter().take(SHOWN_MAX) {
            say(&format!("VIOLATION {}\n", account(&report.history, violation)));
        }
    }
    for (outcome, count) in &report.operations {
        say(&format!("{outcome} {count}, "));
    }
    say(&format!("{:.1?} simulated, {} violations\n\n", report.simulated, violations.len()));
    if violations.is_empty() { Verdict::Kept } else { Verdict::Violated }
}
