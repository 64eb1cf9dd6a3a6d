//! Tests of the runner on the real clock. No test waits for a timer to expire.

use tokio::sync::mpsc;

use super::*;
use crate::runtime::env::RealEnv;

/// Longer than any test runs.
const LONG: Duration = Duration::from_secs(3_600);

/// A worker that reports each step and follows a script.
struct Scripted<const ENDING: u8> {
    steps: mpsc::Sender<usize>,
    script: Vec<Next>,
    taken: usize,
    wake: mpsc::Receiver<()>,
}

impl<const ENDING: u8> Worker for Scripted<ENDING> {
    const ENDING: Ending = if ENDING == 0 { Ending::AtOnce } else { Ending::WhenIdle };

    async fn step(&mut self, report: &Report) -> Next {
        self.taken += 1;
        report.pending(7);
        report.error(format!("step {}", self.taken));
        self.steps.send(self.taken).await.unwrap();
        self.script.get(self.taken - 1).copied().unwrap_or(Next::Wait(LONG))
    }

    async fn woken(&mut self) -> Duration {
        self.wake.recv().await.unwrap();
        Duration::ZERO
    }
}

struct Bench {
    workers: Workers,
    tasks: Tasks,
    steps: mpsc::Receiver<usize>,
    wake: mpsc::Sender<()>,
}

impl Bench {
    fn new<const ENDING: u8>(script: &[Next]) -> Self {
        let env = RealEnv::create();
        let (workers, tasks) = (Workers::new(env.clone()), Tasks::new(env));
        let ((step_sender, steps), (wake, woken)) = (mpsc::channel(16), mpsc::channel(1));
        let script = script.to_vec();
        let worker = Scripted::<ENDING> { steps: step_sender, script, taken: 0, wake: woken };
        workers.start(&tasks, "scripted", worker);
        Self { workers, tasks, steps, wake }
    }

    fn status(&self) -> WorkerStatus {
        let [status] = &self.workers.list()[..] else { panic!("there is one kind") };
        status.clone()
    }
}

#[tokio::test]
async fn a_worker_goes_on_waits_and_is_woken() {
    let mut bench = Bench::new::<0>(&[Next::Step, Next::Rest(Duration::ZERO), Next::Wait(LONG)]);
    for step in 1..=3 {
        assert_eq!(bench.steps.recv().await, Some(step));
    }
    bench.wake.send(()).await.unwrap();
    assert_eq!(bench.steps.recv().await, Some(4), "it was woken");
    bench.tasks.stop().await;
    let status = bench.status();
    assert_eq!((status.name.as_str(), status.count, status.pending), ("scripted", 1, 7));
    assert_eq!((status.steps, status.errors), (4, 4));
    assert_eq!(status.last_error.map(|error| error.detail), Some("step 4".to_owned()));
}

#[tokio::test]
async fn a_worker_ends_when_it_says_so() {
    let mut bench = Bench::new::<0>(&[Next::End]);
    assert_eq!(bench.steps.recv().await, Some(1));
    assert_eq!(bench.steps.recv().await, None, "it is gone");
}

#[tokio::test]
async fn a_node_that_stops_waits_for_what_is_due_only_where_a_worker_asks_for_it() {
    let script = [Next::Rest(LONG); 3];
    let mut bench = Bench::new::<0>(&script);
    assert_eq!(bench.steps.recv().await, Some(1));
    bench.tasks.stop().await;
    assert_eq!(bench.steps.recv().await, None);

    let mut bench = Bench::new::<1>(&script);
    assert_eq!(bench.steps.recv().await, Some(1));
    bench.tasks.stop().await;
    for step in 2..=4 {
        assert_eq!(bench.steps.recv().await, Some(step), "until there is nothing to do");
    }
    assert_eq!(bench.steps.recv().await, None);
}

#[tokio::test]
async fn workers_of_one_kind_are_reported_together() {
    let bench = Bench::new::<0>(&[]);
    let ((steps, _step_receiver), (_wake, woken)) = (mpsc::channel(16), mpsc::channel(1));
    let worker = Scripted::<0> { steps, script: Vec::new(), taken: 0, wake: woken };
    bench.workers.start(&bench.tasks, "scripted", worker);
    assert_eq!(bench.status().count, 2);
    bench.tasks.stop().await;
}
