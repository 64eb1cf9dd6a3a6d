//! I57: judges what the clients of an overload have measured.

use std::ops::Range;
use std::time::Duration;

use atoll_protocol::time::MonoTime;

use crate::plan::Overload;
use crate::record::Recorder;
use crate::run::load::{Load, Tally};

/// After 2 s of overload, successes reach 0.8 of the capacity at twice the load and 0.6 above that,
/// and under 1% of the puts have an unknown outcome. At half the capacity all succeed; 5 s after
/// the overload, with at most 1.5 times the earlier latency.
const AT_CAPACITY: &str = "I57 an overloaded cluster works at its capacity";
/// After the first 2 s of an overload, 95% of a light client's puts succeed.
const SPARED: &str = "I57 an overload spares a light client";

/// The periods that are judged.
pub(super) struct Periods {
    /// The period before the overload, with a load of half the capacity.
    pub(super) before: Range<MonoTime>,
    /// The overload, excluding its first seconds, in which requests may time out.
    pub(super) during: Range<MonoTime>,
    /// The period after the cluster has had time to recover, again with a load of half the capacity.
    pub(super) after: Range<MonoTime>,
}

/// Records the figures of the heavy and the light client, and any violation.
pub(super) fn check(recorder: &Recorder, overload: Overload, loads: &[Load; 2], periods: &Periods) {
    let [heavy, light] = loads;
    let [before, during, after]: [Tally; 3] =
        [&periods.before, &periods.during, &periods.after].map(|period| heavy.tally(period));
    let spared: Tally = light.tally(&periods.during);
    let seconds = periods.during.end.since(periods.during.start).as_secs_f64();
    let throughput =
        f64::from(during.acked + spared.acked) / seconds / overload.bottleneck.capacity() as f64;
    let throughput_min: f64 = if overload.multiple <= 2 { 0.8 } else { 0.6 };
    let is_normal = |tally: Tally| {
        tally.sent > 0 && tally.acked == tally.sent && tally.latency() <= before.latency() * 3 / 2
    };
    let rows = [
        (AT_CAPACITY, is_normal(before), format!("before: {before}")),
        (
            AT_CAPACITY,
            throughput >= throughput_min,
            format!("throughput: {throughput:.2} of capacity"),
        ),
        (AT_CAPACITY, during.unknown * 100 < during.sent, format!("overload: {during}")),
        (SPARED, spared.acked * 100 >= spared.sent * 95, format!("light client: {spared}")),
        (AT_CAPACITY, is_normal(after), format!("after recovery: {after}")),
    ];
    note_seconds(recorder, loads, periods);
    for (invariant, holds, figure) in rows {
        if !holds {
            recorder.find(invariant, format!("{figure}; {overload}"));
        }
        recorder.state().history.figures.push(figure);
    }
}

/// One line for each second from the start of the overload.
fn note_seconds(recorder: &Recorder, [heavy, light]: &[Load; 2], periods: &Periods) {
    let at = |second| periods.before.end.after(Duration::from_secs(second));
    for second in (0..).take_while(|second| at(second + 1) <= periods.after.end) {
        let [heavy, light] = [heavy, light].map(|load| load.tally(&(at(second)..at(second + 1))));
        let line = format!("{second:>2} s: {heavy}; light client {}/{}", light.acked, light.sent);
        recorder.state().history.figures.push(line);
    }
}
