//! Three admission controllers (gates) in front of one FIFO server, which also serves requests that have timed out.

use std::collections::BTreeMap;

use super::hot_keys::HotKeys;
use super::*;

#[derive(Clone, Copy, Debug)]
struct Server {
    /// Serves `batch` requests every `every_ms`.
    batch: u64,
    every_ms: u64,
    delay_ms: u64,
}

const DISK: Server = Server { batch: 128, every_ms: 200, delay_ms: 200 };
const LINK: Server = Server { batch: 1, every_ms: 4, delay_ms: 80 };
const NARROW_LINK: Server = Server { batch: 1, every_ms: 20, delay_ms: 150 };
const CPU: Server = Server { batch: 1, every_ms: 1, delay_ms: 1 };

#[derive(Clone, Copy, Debug)]
struct Flow {
    /// The request rate, as a multiple of the server's capacity.
    load: f64,
    priority: Priority,
    keys: u64,
    timeout_ms: u64,
}

fn flow(load: f64) -> Flow {
    Flow { load, priority: Priority::Normal, keys: u64::MAX, timeout_ms: 1_000 }
}

/// The rates of served, refused and late requests, as multiples of the server's capacity.
#[derive(Clone, Copy, Debug, Default)]
struct Rates {
    served: f64,
    refused: f64,
    late: f64,
}

#[derive(Default)]
struct Model {
    gates: [Gate; 3],
    now_ms: u64,
    sent: u64,
    /// The tail of the server's queue, as a slot number. Each batch serves `Server::batch` consecutive slots.
    place: u64,
    ends: BTreeMap<u64, Vec<(usize, Ticket, Outcome)>>,
}

fn at(ms: u64) -> MonoTime {
    MonoTime::from_nanos(ms * 1_000_000)
}

impl Model {
    fn run<const N: usize>(
        &mut self,
        server: Server,
        seconds: u64,
        flows: [Flow; N],
    ) -> [Rates; N] {
        let per_ms = server.batch as f64 / server.every_ms as f64;
        let weight = 1.0 / (per_ms * 1_000.0 * seconds as f64);
        let (mut rates, mut due) = ([Rates::default(); N], [0.0; N]);
        for _ in 0..seconds * 1_000 {
            self.now_ms += 1;
            for (gate, ticket, outcome) in self.ends.remove(&self.now_ms).unwrap_or_default() {
                self.gates[gate].finish(ticket, outcome, at(self.now_ms));
            }
            for (index, flow) in flows.iter().enumerate() {
                due[index] += flow.load * per_ms;
                while due[index] >= 1.0 {
                    due[index] -= 1.0;
                    match self.send(server, flow) {
                        None => rates[index].refused += weight,
                        Some(Outcome::Served) => rates[index].served += weight,
                        Some(_) => rates[index].late += weight,
                    }
                }
            }
        }
        rates
    }

    fn send(&mut self, server: Server, flow: &Flow) -> Option<Outcome> {
        self.sent += 1;
        let gate = usize::from(HotKeys::bucket(&self.sent.to_be_bytes()).unwrap()) % 3;
        let (key, deadline) =
            ((self.sent % flow.keys).to_le_bytes(), self.now_ms + flow.timeout_ms);
        let ticket =
            self.gates[gate].admit(at(self.now_ms), at(deadline), 1, &key, || flow.priority)?;
        let front = self.now_ms.div_ceil(server.every_ms) * server.batch;
        let [queued, width] = [self.place.saturating_sub(front), server.batch]
            .map(|count| usize::try_from(count).unwrap());
        // A server that works in batches models a disk, which also refuses requests when its own queue is too long.
        if width > 1
            && !fits_queue(queued, width, Duration::from_millis(server.every_ms), ticket.timeout())
        {
            self.gates[gate].finish(ticket, Outcome::Refused, at(self.now_ms));
            return None;
        }
        self.place = (self.place + 1).max(front);
        let end = self.place / server.batch * server.every_ms + server.delay_ms;
        let outcome = if end < deadline { Outcome::Served } else { Outcome::TimedOut };
        self.ends.entry(end.min(deadline)).or_default().push((gate, ticket, outcome));
        Some(outcome)
    }
}

#[test]
fn throughput_stays_at_the_capacity_and_recovers() {
    for server in [DISK, LINK, NARROW_LINK, CPU] {
        for (load, onset, least) in [(1.03, 35, 0.9), (2.0, 2, 0.9), (5.0, 2, 0.6)] {
            let mut model = Model::default();
            let [before] = model.run(server, 2, [flow(0.5)]);
            model.run(server, onset, [flow(load)]);
            let [during] = model.run(server, 10, [flow(load)]);
            model.run(server, 1, [flow(0.5)]);
            let [after] = model.run(server, 3, [flow(0.5)]);
            let case = format!("{server:?} at {load}: {during:.3?}, then {after:.3?}");
            assert!(during.served > least && during.late < 0.01 * load, "{case}");
            assert!(before.refused + after.refused + after.late == 0.0, "{case}");
        }
    }
}

#[test]
fn slow_is_not_overloaded() {
    for delay_ms in [450, 900] {
        let (mut model, slow) = (Model::default(), Server { delay_ms, ..CPU });
        for (server, load) in
            [(slow, 0.05), (slow, 0.9), (Server { delay_ms: 20, ..CPU }, 0.5), (slow, 0.5)]
        {
            let [rates] = model.run(server, 3, [flow(load)]);
            assert!(rates.refused + rates.late == 0.0, "{server:?} at {load}: {rates:.3?}");
        }
    }
}

#[test]
fn callers_that_wait_and_meet_their_deadlines_are_not_refused() {
    for (server, callers) in [(DISK, 380), (LINK, 200), (NARROW_LINK, 40), (CPU, 850)] {
        let mut model = Model::default();
        let mut idle = callers;
        while model.now_ms < 20_000 {
            for _ in 0..std::mem::take(&mut idle) {
                let outcome = model.send(server, &flow(1.0));
                assert_eq!(outcome, Some(Outcome::Served), "{server:?} at {} ms", model.now_ms);
            }
            model.now_ms += 1;
            for (gate, ticket, outcome) in model.ends.remove(&model.now_ms).unwrap_or_default() {
                model.gates[gate].finish(ticket, outcome, at(model.now_ms));
                idle += 1;
            }
        }
    }
}

#[test]
fn late_hedges_are_no_overload() {
    let mut model = Model::default();
    model.run(Server { delay_ms: 100, ..CPU }, 1, [flow(0.5)]);
    let flows = [flow(0.5), Flow { timeout_ms: 600, ..flow(0.05) }];
    let [rates, _] = model.run(Server { delay_ms: 700, ..CPU }, 5, flows);
    assert!(rates.refused + rates.late == 0.0, "{rates:.3?}");
}

#[test]
fn a_burst_that_fits_its_deadline_runs() {
    for (load, timeout_ms) in [(1.7, 1_000), (8.0, 10_000)] {
        let [rates] = Model::default().run(CPU, 1, [Flow { timeout_ms, ..flow(load) }]);
        assert!(rates.refused + rates.late == 0.0, "{load}: {rates:.3?}");
    }
}

#[test]
fn a_path_that_slows_down_during_an_overload_is_used_again() {
    for (fast, delay_ms) in [(CPU, 750), (Server { delay_ms: 1, ..DISK }, 550)] {
        let (mut model, slow) = (Model::default(), Server { delay_ms, ..fast });
        model.run(fast, 4, [flow(2.0)]);
        model.run(slow, 10, [flow(0.5)]);
        let [rates] = model.run(slow, 2, [flow(0.5)]);
        assert!(rates.refused + rates.late == 0.0, "{slow:?}: {rates:.3?}");
    }
}

#[test]
fn a_slow_disk_is_used_again_soon_after_a_stall() {
    let disk = |delay_ms| Server { delay_ms, ..DISK };
    let mut model = Model::default();
    for (delay_ms, seconds) in [(1, 3), (900, 3), (500, 5)] {
        model.run(disk(delay_ms), seconds, [flow(0.5)]);
    }
    let [rates] = model.run(disk(500), 5, [flow(0.5)]);
    assert!(rates.refused + rates.late == 0.0, "{rates:.3?}");
}

#[test]
fn a_short_outage_is_no_overload() {
    let mut model = Model::default();
    for server in [CPU, Server { delay_ms: 5_000, ..CPU }, CPU] {
        let [rates] = model.run(server, 2, [flow(0.5)]);
        assert!(rates.refused == 0.0, "{server:?}: {rates:.3?}");
    }
}

#[test]
fn only_the_cause_of_an_overload_is_refused() {
    let light = Flow { priority: Priority::Light, ..flow(0.1) };
    for server in [DISK, LINK, CPU] {
        for flows in [
            [flow(3.0), light],
            [Flow { timeout_ms: 30_000, ..flow(3.0) }, light],
            [flow(3.0), Flow { priority: Priority::Exempt, ..flow(0.1) }],
            [Flow { keys: 1, ..flow(3.0) }, flow(0.1)],
        ] {
            let mut model = Model::default();
            model.run(server, 4, flows);
            let [cause, other] = model.run(server, 4, flows);
            assert!(
                cause.served > 0.7 && other.served > 0.098,
                "{server:?}, {flows:?}: {cause:.3?}, {other:.3?}"
            );
        }
    }
}

#[test]
fn a_queue_refuses_only_what_it_cannot_serve_in_time() {
    let (round, left) = (Duration::from_millis(200), Duration::from_secs(1));
    assert!(fits_queue(767, 256, round, left));
    assert!(!fits_queue(1_024, 256, round, left));
    assert!(fits_queue(255, 256, left * 9, left));
}
