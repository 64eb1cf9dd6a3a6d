//! A known stall gives the calculated percentiles, for every operation of every driver.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures_util::future::join_all;

use super::execute::Executor;
use super::timeline::Timeline;
use crate::clock;
use crate::draws::Draws;
use crate::driver::Driver;
use crate::driver::tests::{Script, Server};
use crate::measure::Wait;
use crate::plan::{Check, Plan};
use crate::workload::mix::Op;

const MILLI: u64 = 1_000_000;

/// A plan for one process and one client, without a warm-up.
pub(super) fn plan_of(mix: &str) -> Plan {
    let mut plan = Plan { processes: 1, warmup_seconds: 0.0, ..crate::plan::tests::plan() };
    plan.workload.mix = mix.parse().unwrap();
    plan.target.dcs.truncate(1);
    plan.target.deadline_seconds = Some(60.0);
    plan
}

/// An executor whose time is `now`.
pub(super) fn executor(
    plan: Plan,
    driver: Arc<dyn Driver>,
    now: &'static AtomicU64,
) -> Arc<Executor> {
    let timeline = Timeline::new(&plan, clock::now()).scripted(now);
    Arc::new(Executor::new(&Arc::new(plan), 0, vec![driver], timeline, 1))
}

/// A request is due every 10 ms for a second, and the server stalls from 300 ms to 600 ms. So 70 requests take no time, and the
/// others 10, 20, … 300 ms. The last ten of those also begin late.
async fn percentiles_around_a_stall(server: Server, op: Op) -> [u64; 5] {
    let mut plan = plan_of(&format!("{}=1", op.name()));
    // With so many keys, no put finds a cached context.
    (plan.workload.keys, plan.workload.check) = (1 << 30, Check::Nothing);
    let script: &'static Script = Box::leak(Box::default());
    let mut draws = Draws::new(&plan, 0);
    let driver = server.connect(&plan, script).await;
    let executor = executor(plan, driver, &script.now);
    let mut send = |due: u64, begun: u64| {
        executor.run(draws.next(0), (due * MILLI, Wait::NotQueued), begun * MILLI)
    };
    for due in (0..=300).chain(600..1_000).filter(|due| due % 10 == 0) {
        script.now.store(due * MILLI, Ordering::SeqCst);
        if due == 300 {
            script.stalled_until.store(600 * MILLI, Ordering::SeqCst);
            join_all(
                (300..600).step_by(10).map(|due| send(due, if due < 500 { due } else { 595 })),
            )
            .await;
        } else {
            send(due, due).await;
        }
    }
    let tally = executor.shards.take().1.sum(Some(op));
    assert_eq!((tally.latency.len(), &tally.first_error), (100, &None), "{server:?} {op:?}");
    [0.7, 0.75, 0.9, 0.99, 1.0].map(|quantile| tally.ranked(quantile, 0).unwrap() / MILLI)
}

#[tokio::test]
async fn a_stall_gives_the_calculated_percentiles() {
    for server in [Server::Native, Server::Redis, Server::Http] {
        let lacks =
            |op: &Op| server == Server::Redis && matches!(op, Op::Scan | Op::Query | Op::Patch);
        for op in Op::ALL.into_iter().filter(|op| !lacks(op)) {
            let found = percentiles_around_a_stall(server, op).await;
            assert_eq!(found, [0, 50, 200, 290, 300], "{server:?} {op:?}");
        }
    }
}
