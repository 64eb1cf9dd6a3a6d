//! Tests which requests the admission control of a connection refuses.

use std::collections::VecDeque;
use std::num::NonZeroU32;
use std::time::Duration;

use super::name;
use crate::admission::Outcome;
use crate::dispatch::{LinkGates, Pass};
use crate::quorum::Level;
use crate::time::MonoTime;
use crate::wire::{Extensions, GetRequest, Request};

const TIMEOUT: Duration = Duration::from_secs(1);

/// Offers two requests per millisecond and serves one, until the first refusal.
fn overload(gates: &mut LinkGates, request: &Request) -> MonoTime {
    let mut queue: VecDeque<Pass> = VecDeque::new();
    for step in 0..20_000 {
        let now = MonoTime::ZERO.after(Duration::from_micros(500 * step));
        let Ok(pass) = gates.admit(request, &Extensions::NONE, 0, now, TIMEOUT) else { return now };
        queue.extend(pass);
        if step % 2 == 1 {
            gates.finish(queue.pop_front().unwrap(), Outcome::Served, now);
        }
    }
    panic!("nothing was refused");
}

#[test]
fn queued_writes_stop_only_writes_and_the_reads_that_lead_to_one() {
    let get =
        GetRequest { keyspace: name("k"), key: "k".into(), level: Level::One, at_least: None };
    let (read, write) = (Request::Get(get.clone()), Request::Touch(get, TIMEOUT));
    let mut gates = LinkGates::default();
    let now: MonoTime = overload(&mut gates, &write);
    let mut admit =
        |request: &Request, with: Extensions| gates.admit(request, &with, 0, now, TIMEOUT);
    assert!(admit(&read, Extensions { is_step: true, ..Extensions::NONE }).is_err());
    assert!(admit(&Request::Status, Extensions::NONE).unwrap().is_none());
    assert_eq!(admit(&read, Extensions::NONE).unwrap().unwrap().shed, NonZeroU32::new(2));
    let renewal = admit(&write, Extensions { is_renewal: true, ..Extensions::NONE });
    assert_eq!(renewal.unwrap().unwrap().shed, None);
}

#[test]
fn a_queue_at_one_level_stops_no_other_level() {
    let read = |level: Level| {
        Request::Get(GetRequest { keyspace: name("k"), key: "k".into(), level, at_least: None })
    };
    let levels = [Level::One, Level::Two, Level::Quorum, Level::EachQuorum, Level::All];
    for queued in levels {
        let mut gates = LinkGates::default();
        let now: MonoTime = overload(&mut gates, &read(queued));
        for level in levels {
            let pass = gates.admit(&read(level), &Extensions::NONE, 0, now, TIMEOUT);
            assert_eq!(pass.is_err(), level == queued, "{level:?} beside {queued:?}");
        }
    }
}
