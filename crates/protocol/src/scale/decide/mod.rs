//! Decides whether to scale out, scale in or do nothing.
//!
//! When the projected load nears half of the capacity, enough servers are added to bring it down to a third. Servers are removed
//! in steps of up to an eighth of each rack, if they are unlikely to be needed within hours. The gap between the thresholds
//! absorbs daily fluctuations.
//!
//! The constants are tuned so that simulated datacenters (`cargo xtask sim scale`) handle a tenfold traffic increase within half
//! an hour.

use std::fmt::{self, Display, Formatter};
use std::time::Duration;

use super::SERVER;
use super::group::{Group, Kind, Server};
use super::history::History;
use super::rules::{Peak, Rules};
use crate::ids::Name;
use crate::mutants::{Mutant, seeded_bug};
use crate::time::{MonoTime, WallTime};

/// The load above which servers are added, in thousandths.
const SCALE_OUT_LOAD: u64 = 450;

/// The target load after a scale-out, in thousandths. It is below the threshold, so that another scale-out does not follow at
/// once.
const TARGET_LOAD: u64 = 330;

/// The maximum projected load of the remaining servers after a scale-in, in thousandths.
const SCALE_IN_LOAD_MAX: u64 = 360;

const _: () = assert!(TARGET_LOAD < SCALE_OUT_LOAD, "servers that came are enough for a while");
const _: () =
    assert!(SCALE_IN_LOAD_MAX < SCALE_OUT_LOAD, "servers that left are not needed at once");

/// How long high load must persist to trigger a scale-out.
pub(super) const SUSTAINED_WINDOW: Duration = Duration::from_secs(30);

/// The averaging window for the current demand.
const MEAN_WINDOW: Duration = Duration::from_mins(1);

/// A scale-in requires the peak demand of this window to fit the remaining servers.
const SCALE_IN_WINDOW: Duration = Duration::from_hours(2);

/// The scale-in cool-down after a scale-out.
const COOLDOWN_AFTER_OUT: Duration = Duration::from_hours(2);

/// The cool-down between scale-ins.
const COOLDOWN_AFTER_IN: Duration = Duration::from_mins(30);

/// A scale-in removes up to one in this many servers of a rack, and at least one. Six steps halve a large datacenter.
const SCALE_IN_DIVISOR: usize = 8;

/// The maximum number of scale-outs per hour. A steep rise in traffic needs three in its first minutes, before its trend is
/// clear.
const OUTS_MAX: usize = 6;

/// The cap on extrapolated demand, as a percentage of current demand. Traffic that grows linearly to tenfold in half an hour
/// reaches 400% after ten minutes.
const TREND_PERCENT_MAX: u64 = 400;

/// The maximum projected disk usage after a scale-in, in thousandths.
const SCALE_IN_DISK_MAX: u64 = 600;

/// A server with this load, in thousandths, is assumed to have a hot key if the average load is at most half as high.
const HOT_KEY_LOAD: u64 = 900;

/// A scaling decision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    /// Add servers to every rack.
    Out {
        /// The number of servers to add per rack.
        per_rack: u16,
        /// The reason.
        why: Why,
    },
    /// Remove servers.
    In {
        /// The newest servers of the racks with the most autoscaled servers.
        servers: Vec<Name>,
        /// The reason.
        why: Why,
    },
    /// Make no change.
    Stay(Why),
}

/// The reason for a decision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Why {
    /// No server reports its load.
    Silent,
    /// The current or projected demand, in thousandths of the capacity.
    Needed(u64, Cause),
    /// The recent peak demand, in thousandths of the capacity that remains after the scale-in.
    Enough(u64),
    /// The maximum number of servers has been reached.
    AtMost,
    /// No server can be removed, for the given reason.
    AtLeast(&'static str),
    /// The hourly limit on scale-outs has been reached.
    TooOften,
    /// This server has a hot key, so more servers would not help.
    Hot(Name),
    /// A temporary condition blocks scale-in.
    Unrest(String),
    /// The demand history is too short.
    Young,
    /// At least this many servers are needed to move data in time for a scale-out.
    Floor(usize),
    /// The rules require at least this many servers per rack.
    Fewest(u16),
    /// If one server failed, the others would be too busy.
    Spare,
}

/// The source of a demand estimate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The current demand.
    Present,
    /// An extrapolation of rising demand.
    Trend,
    /// An announced peak.
    Announced,
    /// The demand at this time yesterday.
    Yesterday,
}

impl Display for Why {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let percent = |share: &u64| share / 10;
        match self {
            Self::Silent => write!(f, "no server says how busy it is"),
            Self::Needed(share, cause) => {
                let cause = match cause {
                    Cause::Present => "now",
                    Cause::Trend => "soon, if it goes on like this",
                    Cause::Announced => "soon, as announced",
                    Cause::Yesterday => "soon, if it is as yesterday",
                };
                write!(f, "{}% of the capacity are needed {cause}", percent(share))
            }
            Self::Enough(share) => {
                write!(
                    f,
                    "at most {}% of the capacity that is left were needed lately",
                    percent(share)
                )
            }
            Self::AtMost => {
                write!(f, "more servers are needed, and there are as many as the rules allow")
            }
            Self::AtLeast(what) => write!(f, "no server can leave: {what}"),
            Self::TooOften => write!(f, "servers came {OUTS_MAX} times within an hour"),
            Self::Hot(server) => {
                write!(
                    f,
                    "`{server}` alone is busy: a few keys are wanted by all, and more servers do not help"
                )
            }
            Self::Unrest(what) => write!(f, "no server leaves now: {what}"),
            Self::Fewest(per_rack) => write!(f, "the rules want at least {per_rack} in each rack"),
            Self::Spare => {
                write!(f, "if a server failed, too much of the capacity would be needed")
            }
            Self::Young => write!(f, "no server leaves before the traffic is known for two hours"),
            Self::Floor(servers) => {
                write!(
                    f,
                    "with fewer than {servers} servers, data could not move in time if traffic grew"
                )
            }
        }
    }
}

/// The time-dependent inputs of a decision.
#[derive(Clone, Copy, Debug)]
pub struct Moment<'a> {
    /// The monotonic time.
    pub now: MonoTime,
    /// The wall-clock time.
    pub wall: WallTime,
    /// The demand history.
    pub history: &'a History,
    /// The announced peaks of this datacenter.
    pub peaks: &'a [Peak],
    /// The times of recent scale-outs.
    pub outs: &'a [MonoTime],
    /// The times of recent scale-ins.
    pub ins: &'a [MonoTime],
}

impl Moment<'_> {
    /// How many of `changes` were within the last `span`.
    fn within(&self, rules: &Rules, changes: &[MonoTime], span: Duration) -> usize {
        let span = rules.hastened(span);
        changes.iter().filter(|at| self.now.since(**at) < span).count()
    }

    /// The demand expected within the lead time, from announced peaks and yesterday's traffic only.
    fn known_ahead(&self, rules: &Rules) -> (u64, Cause) {
        let lead = rules.hastened(rules.lead);
        let soon = self.wall.after(lead);
        let peaks = self.peaks.iter().filter(|peak| peak.from <= soon && peak.to > self.wall);
        let announced = peaks.map(|peak| peak.demand).max().unwrap_or(0);
        let yesterday = self.history.yesterday(self.now, lead);
        if announced >= yesterday {
            (announced, Cause::Announced)
        } else {
            (yesterday, Cause::Yesterday)
        }
    }

    /// The highest demand estimate, and its source.
    fn needed(&self, rules: &Rules, capacity: u64) -> (u64, Cause) {
        let Self { now, history, .. } = *self;
        let present = history.mean(now, MEAN_WINDOW);
        let trend = history.trend(now, rules.hastened(rules.lead) * 2);
        let trend = if history.covers(now, SUSTAINED_WINDOW) {
            trend.min(present * TREND_PERCENT_MAX / 100)
        } else {
            0
        };
        let is_lasting = history.least(now, SUSTAINED_WINDOW) * 1_000 > capacity * SCALE_OUT_LOAD;
        let lasting = if is_lasting { present } else { 0 };
        let now = if trend > lasting { (trend, Cause::Trend) } else { (lasting, Cause::Present) };
        let ahead = self.known_ahead(rules);
        if ahead.0 > now.0 { ahead } else { now }
    }
}

/// Decides how to scale `group`.
pub fn decide(rules: &Rules, group: &Group, moment: &Moment<'_>) -> Decision {
    let capacity = group.capacity();
    let Some(demand) = group.demand() else { return Decision::Stay(Why::Silent) };
    let (needed, cause) = moment.needed(rules, capacity);
    let share = needed * 1_000 / capacity.max(1);
    let is_small =
        group.racks.values().any(|servers| servers.len() < usize::from(rules.per_rack_min));
    let fewest = if is_small { group.racks.len() * usize::from(rules.per_rack_min) } else { 0 };
    let mean = demand * 1_000 / (group.serving().count() as u64 * SERVER).max(1);
    let is_hot = |server: &&Server| server.told.is_some_and(|(load, _)| load >= HOT_KEY_LOAD);
    let hot = group.serving().find(is_hot).filter(|_| mean <= SCALE_OUT_LOAD);
    let with_spare =
        if hot.is_some() { 0 } else { group.with_spare(needed.div_ceil(SCALE_OUT_LOAD)) };
    let floor = group.floor(rules).max(with_spare);
    let is_short = group.servers().count() < floor;
    if share > SCALE_OUT_LOAD || is_small || is_short {
        let why = match share {
            _ if share > SCALE_OUT_LOAD => Why::Needed(share, cause),
            _ if !is_short => Why::Fewest(rules.per_rack_min),
            _ if floor == with_spare => Why::Spare,
            _ => Why::Floor(floor),
        };
        let needed = needed.max(floor.max(fewest) as u64 * TARGET_LOAD);
        return match servers_to_add(rules, group, needed) {
            0 => Decision::Stay(Why::AtMost),
            _ if moment.within(rules, moment.outs, Duration::from_hours(1)) >= OUTS_MAX => {
                Decision::Stay(Why::TooOften)
            }
            per_rack => Decision::Out { per_rack, why },
        };
    }
    match hot {
        Some(hot) => Decision::Stay(Why::Hot(hot.name.clone())),
        None => decide_scale_in(rules, group, moment),
    }
}

/// The rack of each server that [`Decision::Out`] orders. For the minimum per rack, only the racks below it get any: otherwise
/// each retry for a zone without machines would grow the others.
pub fn racks_to_order(rules: &Rules, group: &Group, per_rack: u16, why: &Why) -> Vec<Name> {
    let limit = if let Why::Fewest(fewest) = why { *fewest } else { rules.per_rack_max };
    let orders = group.racks.iter().flat_map(|(rack, servers)| {
        let room = usize::from(limit).saturating_sub(servers.len());
        vec![rack.clone(); room.min(per_rack.into())]
    });
    orders.collect()
}

/// The servers per rack for a sustained `demand`, within the limits of the rules.
pub fn per_rack_for(rules: &Rules, racks: usize, demand: u64) -> u16 {
    let servers = (demand * 1_000).div_ceil(TARGET_LOAD * SERVER);
    let per_rack = servers.div_ceil(racks.max(1) as u64);
    assert!(rules.per_rack_min <= rules.per_rack_max, "rules make sense");
    u16::try_from(per_rack).unwrap_or(u16::MAX).clamp(rules.per_rack_min, rules.per_rack_max)
}

/// The servers to add per rack for the demand `needed`. Aims for 25% to 100% growth, subject to the rack limit.
fn servers_to_add(rules: &Rules, group: &Group, needed: u64) -> u16 {
    let racks = group.racks.len().max(1) as u64;
    let servers = group.capacity() / SERVER;
    let wanted = (needed * 1_000).div_ceil(TARGET_LOAD * SERVER);
    let wanted = wanted.clamp((servers * 5).div_ceil(4), servers * 2);
    assert!(wanted >= servers, "more servers are not fewer");
    let per_rack = (wanted - servers).div_ceil(racks);
    // Limit the step by the room left in the smallest rack. Larger racks get fewer servers if they reach `per_rack_max`.
    let smallest = group.racks.values().map(Vec::len).min().unwrap_or(0) as u64;
    let per_rack = per_rack.min(u64::from(rules.per_rack_max).saturating_sub(smallest));
    u16::try_from(per_rack).unwrap_or(u16::MAX)
}

/// Removes as many servers as the safety checks allow. Racks left uneven by failed or lost servers are evened out first.
///
/// A rack with an unresponsive server keeps its size, because that server would have to take over data.
fn decide_scale_in(rules: &Rules, group: &Group, moment: &Moment<'_>) -> Decision {
    let stay = |what| Decision::Stay(Why::AtLeast(what));
    if group.servers().all(|server| server.kind != Kind::Elastic) {
        return stay("none came by itself");
    }
    let kept = group.degraded_rack();
    let racks = group.racks.iter().filter(|(name, servers)| {
        Some(*name) != kept && servers.len() > usize::from(rules.per_rack_min)
    });
    let racks: Vec<&[Server]> = racks.map(|(_, servers)| servers.as_slice()).collect();
    let (most, size) = racks
        .iter()
        .map(|servers| (elastic(servers).count(), servers.len()))
        .max()
        .unwrap_or((0, 0));
    if most == 0 {
        return stay("racks have as few as the rules allow");
    }
    let kept = kept.and_then(|name| group.racks.get(name)).map_or(&[][..], Vec::as_slice);
    // Keep at least half as many autoscaled servers as the rack that cannot shrink. Each rack gets the same traffic, so at that
    // ratio the smaller racks are already 60% busy when the average load triggers a scale-out.
    let lowest =
        most.saturating_sub((size / SCALE_IN_DIVISOR).max(1)).max(elastic(kept).count() / 2);
    let mut refusal = Why::Unrest(
        "a rack with an unresponsive server is twice as large as the others".to_owned(),
    );
    for level in lowest..most {
        let leaving = racks.iter().flat_map(|rack| surplus(rules, rack, level));
        let unused = leaving.clone().count() + surplus(rules, kept, level).count();
        match check_scale_in(rules, group, moment, group.serving().count().saturating_sub(unused)) {
            Ok(why) => {
                let servers: Vec<Name> = leaving.map(|server| server.name.clone()).collect();
                assert!(!servers.is_empty(), "the largest rack loses a server");
                return Decision::In { servers, why };
            }
            Err(why) => refusal = why,
        }
    }
    Decision::Stay(refusal)
}

/// The autoscaled servers of `rack`, newest first.
fn elastic(rack: &[Server]) -> impl Iterator<Item = &Server> + Clone {
    rack.iter().rev().filter(|server| server.kind == Kind::Elastic)
}

/// The servers to remove so that `rack` is left with `level` autoscaled ones, without going below its minimum size.
fn surplus<'a>(
    rules: &Rules,
    rack: &'a [Server],
    level: usize,
) -> impl Iterator<Item = &'a Server> + Clone {
    let above_minimum = rack.len().saturating_sub(rules.per_rack_min.into());
    elastic(rack).take(elastic(rack).count().saturating_sub(level).min(above_minimum))
}

/// Checks whether the datacenter can shrink to `left` servers now. Both `Ok` and `Err` carry the reason.
fn check_scale_in(
    rules: &Rules,
    group: &Group,
    moment: &Moment<'_>,
    left: usize,
) -> Result<Why, Why> {
    if left < group.replicas.max(1) && !seeded_bug(Mutant::ShrinksBelowFactor) {
        return Err(Why::AtLeast("the replicas need them"));
    }
    if left < group.floor(rules) {
        return Err(Why::Floor(group.floor(rules)));
    }
    if let Some(what) = &group.unrest {
        return Err(Why::Unrest(what.clone()));
    }
    if group.servers().any(|server| server.told.is_none()) && group.degraded_rack().is_none() {
        return Err(Why::Unrest("a server does not say how busy it is".to_owned()));
    }
    if !moment.history.covers(moment.now, SCALE_IN_WINDOW) {
        return Err(Why::Young);
    }
    let came = moment.within(rules, moment.outs, COOLDOWN_AFTER_OUT);
    if came + moment.within(rules, moment.ins, COOLDOWN_AFTER_IN) > 0 {
        return Err(Why::Unrest("servers came or left lately".to_owned()));
    }
    let capacity = left as u64 * SERVER;
    let most = moment.history.most(moment.now, SCALE_IN_WINDOW).max(moment.known_ahead(rules).0);
    let share = most * 1_000 / capacity;
    if share > SCALE_IN_LOAD_MAX {
        return Err(Why::Needed(most * 1_000 / group.capacity(), Cause::Present));
    }
    if left < group.with_spare(most.div_ceil(SCALE_IN_LOAD_MAX)) {
        return Err(Why::Spare);
    }
    let fullest = group.serving().filter_map(|server| server.told).map(|(_, disk)| disk).max();
    let servers = group.serving().count() as u64;
    if fullest.unwrap_or(0) * servers > SCALE_IN_DISK_MAX * left as u64 {
        return Err(Why::AtLeast("the disks of the others would be too full"));
    }
    assert!(left >= group.replicas, "a datacenter keeps as many servers as replicas");
    Ok(Why::Enough(share))
}

#[cfg(test)]
mod tests;
