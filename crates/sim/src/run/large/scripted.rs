//! One real node among scripted peers, a third of which fall silent. It must suspect exactly those, with a bounded number of messages.

use std::time::Duration;

use atoll_protocol::ids::NodeIndex;

use super::measurement::Measurement;
use super::observer::Observer;
use crate::exec::ProcessId;
use crate::plan::{Healers, Plan};
use crate::run::{Report, Trace, run_with};
use crate::world::World;

/// The real node, which is not a voter.
const REAL: NodeIndex = NodeIndex(6);

/// The minimum length of each phase.
const PHASE: Duration = Duration::from_secs(15);

/// The time until the scripted peers report the silence.
const REPORT_DELAY: Duration = Duration::from_secs(3);

/// The maximum number of messages that the node may send per peer and second, in any phase. It allows one for gossip or a
/// heartbeat, and one for handshakes, probes and changed gossip.
const MESSAGE_RATE_MAX: f64 = 2.0;

/// Runs one node in the topology of [`Plan::large`], without its workload and faults.
pub fn run_scripted(plan: &Plan, progress: &mut dyn FnMut(&str)) -> (Report, Measurement) {
    let mut plan = plan.clone();
    // Disable anti-entropy and purges, because scripted peers have no data.
    (plan.knobs.healers, plan.knobs.purge_after_ms) = (Healers::Hints, None);
    let mut observer = Observer::new(1, process(REAL), progress);
    let report = run_with(&plan, Trace::Hash, |world| {
        execute(world, &mut observer);
        check_messages(world, &observer.measurement);
    });
    (report, observer.measurement)
}

fn execute(world: &mut World, observer: &mut Observer<'_>) -> Option<()> {
    let nodes = world.plan().shape.nodes();
    observer.begin(world, "start");
    let report = world.boot_among_scripted(REAL);
    observer.wait(world, "all peers are connected", |world| detects(world, &[]))?;
    observer.end(world, PHASE);
    hold(world, observer, "steady", &[]);

    observer.begin(world, "a third falls silent");
    let silent: Vec<NodeIndex> = (2..nodes).step_by(3).map(NodeIndex).collect();
    for node in &silent {
        // Disconnect before killing the process, so that its links go silent instead of closing.
        world.net.forget(process(*node));
        world.exec.kill(process(*node));
    }
    world.run_until(world.exec.now().after(REPORT_DELAY), |_| false);
    report.lock().clone_from(&silent);
    observer.end(world, PHASE);
    hold(world, observer, "a third stays silent", &silent);
    Some(())
}

/// A phase throughout which the node must suspect exactly the `silent` peers.
fn hold(world: &mut World, observer: &mut Observer<'_>, phase: &'static str, silent: &[NodeIndex]) {
    observer.begin(world, phase);
    if world.run_until(world.exec.now().after(PHASE), |world| !detects(world, silent)) {
        let (suspected, links) = (world.suspected_by(REAL), world.admitted_links(process(REAL)));
        let detail = format!("{phase}: the node has {links} links, and suspects {suspected:?}");
        world.recorder.find("I9 who is alive is believed to be", detail);
    }
    observer.end(world, PHASE);
}

/// Whether the node suspects exactly the `silent` peers, and has one link to each of the others.
fn detects(world: &World, silent: &[NodeIndex]) -> bool {
    let live = usize::from(world.plan().shape.nodes()) - 1 - silent.len();
    world.suspected_by(REAL) == silent && world.admitted_links(process(REAL)) == live
}

fn check_messages(world: &World, measurement: &Measurement) {
    let peers = f64::from(world.plan().shape.nodes() - 1);
    for phase in &measurement.phases {
        let rate = phase.total().messages as f64 / peers / phase.span.as_secs_f64();
        if rate > MESSAGE_RATE_MAX {
            let detail = format!("{}: {rate:.2} messages per peer and second", phase.name);
            world.recorder.find("I13/P9 boundedness", detail);
        }
    }
}

fn process(node: NodeIndex) -> ProcessId {
    ProcessId(node.0.into())
}
