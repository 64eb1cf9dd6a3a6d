//! The anchor: the cluster's time, carried forward by this process's monotonic clock.
//!
//! A node uses its machine's clock only while that is close to the anchor, so a step has no effect until other nodes confirm it.
//!
//! The anchor also decides which peers' clocks to query ([`ClockAnchor::take_due`]). A query carries the sender's time, so the
//! queries of a node whose clock has stepped prompt every peer to read that clock again.
//!
//! Invariants
//! - I40: once the anchor is confirmed, it takes two clocks to move it.
//! - One stepped clock costs every other node one query.
//! - However many peers return from a silence, each second adds a bounded number of queries.

use std::collections::{BTreeSet, VecDeque};
use std::ops::RangeInclusive;
use std::time::Duration;

use super::{agree, agreed, are_close, base};
use crate::collections::VecMap;
use crate::ids::NodeIndex;
use crate::mutants::{Mutant, seeded_bug};
use crate::sharing::TokenBucket;
use crate::time::{MonoTime, WallTime};

/// How long a reading of a peer's clock can change the estimate of cluster time. All replies of one round arrive within it.
const FRESH_FOR: Duration = Duration::from_secs(2);

/// How long a peer's last clock reading still counts towards the majority: three rounds of queries, 30 s apart.
const COUNTED_FOR: Duration = Duration::from_secs(95);

/// Clock readings with a longer round trip are ignored once the estimate of cluster time is confirmed.
const ROUND_TRIP_MAX: Duration = Duration::from_secs(1);

/// How long to wait for a peer's reading after the local clock has stepped (jumped). The node refuses writes while it waits, so
/// the wait must end even if no peer answers.
const DOUBT_MAX: Duration = Duration::from_secs(3);

/// The pause between rounds of clock queries while the readings contradict the estimate of cluster time.
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// How many returned peers are queried per second. Under overload all peers fall silent again and again, so without a limit the
/// traffic would be quadratic. At 1,000 nodes, the periodic rounds cost about as much.
const RETURNS_PER_SECOND: u64 = 32;

/// The queries that returned peers can get at once, as the time to earn them: more than a small cluster has peers.
const RETURNS_BURST: Duration = Duration::from_secs(1);

/// One node's estimate of the cluster's time, and its readings of the peers' clocks.
#[derive(Debug)]
pub struct ClockAnchor {
    base: i64,
    status: Status,
    /// The machine's wall clock as an offset from the monotonic clock. It was recorded at `stepped_at`, after the last jump.
    machine: i64,
    stepped_at: MonoTime,
    /// The value of `machine` after the last clock jump that is no longer in doubt, because it was compared with a peer or
    /// because `DOUBT_MAX` has passed.
    checked: i64,
    readings: VecMap<NodeIndex, Reading>,
    /// The peers whose reading may be outdated.
    due: BTreeSet<NodeIndex>,
    /// The peers that are heard again after a silence and have not been queried yet, in the order of their return.
    returned: VecDeque<NodeIndex>,
    return_budget: TokenBucket,
    /// The peers whose request has triggered a clock query that has had no precise reply yet. On a slow link, queries would
    /// otherwise keep triggering each other.
    questioned: BTreeSet<NodeIndex>,
    /// The peers whose clock has jumped ahead of the estimated cluster time while they were running.
    jumped: BTreeSet<NodeIndex>,
    boots: VecMap<NodeIndex, u64>,
    /// The most clocks that have agreed with the estimated cluster time at once.
    support: usize,
    /// When all peers were last asked.
    round_at: MonoTime,
    /// When a reading last differed from the peer's previous one.
    peer_stepped_at: MonoTime,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Status {
    Unconfirmed,
    Disputed,
    Confirmed,
}

/// The earliest and latest possible value of a peer's clock, as offsets in microseconds from the local monotonic clock.
#[derive(Clone, Copy, Debug)]
struct Reading {
    earliest: i64,
    latest: i64,
    asked: MonoTime,
}

impl Reading {
    /// The value within this reading's bounds that is nearest to `expected`, so that a slow reply is not mistaken for clock skew.
    fn nearest(&self, expected: i64) -> i64 {
        expected.clamp(self.earliest, self.latest)
    }

    fn allows(&self, clock: i64) -> bool {
        are_close(self.nearest(clock), clock)
    }

    fn is_ahead_of(&self, clock: i64) -> bool {
        self.earliest > clock && !agree(self.earliest, clock)
    }

    fn is_precise(&self) -> bool {
        Duration::from_micros(self.latest.abs_diff(self.earliest)) < ROUND_TRIP_MAX
    }
}

impl ClockAnchor {
    /// An unconfirmed estimate of cluster time, taken from the `machine`'s clock.
    pub fn new(machine: i64) -> Self {
        Self {
            base: machine,
            status: Status::Unconfirmed,
            machine,
            stepped_at: MonoTime::ZERO,
            checked: machine,
            readings: VecMap::new(),
            due: BTreeSet::new(),
            returned: VecDeque::new(),
            return_budget: TokenBucket::default(),
            questioned: BTreeSet::new(),
            jumped: BTreeSet::new(),
            boots: VecMap::new(),
            support: 0,
            round_at: MonoTime::ZERO,
            peer_stepped_at: MonoTime::ZERO,
        }
    }

    /// The cluster's time, as a base (an offset from the monotonic clock).
    pub fn base(&self) -> i64 {
        self.base
    }

    /// Whether the cluster's time is unknown because, since this node started, half of the clocks have shown one time and half
    /// another. The node then uses the earlier time, so that no value expires too soon. It must not compute the expiry of a new
    /// write from that time.
    pub fn is_disputed(&self) -> bool {
        self.status == Status::Disputed
    }

    /// Whether the clocks of all `reachable` peers have jumped ahead, although they are too few to change this node's estimate of
    /// cluster time. Either this machine was frozen, or their clocks have stepped. In both cases their own estimates are correct,
    /// so they should compute expiries.
    pub fn may_be_behind(&self, reachable: impl Iterator<Item = NodeIndex>) -> bool {
        let mut reachable = reachable.peekable();
        !self.jumped.is_empty()
            && agree(self.machine, self.base)
            && reachable.peek().is_some()
            && reachable.all(|peer| self.jumped.contains(&peer))
    }

    /// Records that the latest message of `peer` is from the process `boot`. A new process has no estimate of cluster time from
    /// before its clock jumped.
    pub fn on_boot(&mut self, peer: NodeIndex, boot: u64) {
        if self.boots.insert(peer, boot) != Some(boot) {
            self.jumped.remove(&peer);
        }
    }

    /// The machine's clock as it was last compared with the peers. A clock that agrees with neither this nor the estimated
    /// cluster time is *in doubt*: either it is wrong, or the monotonic clock has stood still.
    pub fn checked(&self) -> i64 {
        self.checked
    }

    /// The earliest and the latest of the peers' clocks, unless most clocks agree with the estimated cluster time.
    pub fn spread(&self) -> Option<RangeInclusive<i64>> {
        if self.majority().is_some_and(|majority| agree(majority, self.base)) {
            return None;
        }
        Some(self.peer_clocks().min()?..=self.peer_clocks().max()?)
    }

    /// Whether every known clock agrees with the estimated cluster time.
    pub fn is_unanimous(&self) -> bool {
        self.clocks().all(|clock| agree(clock, self.base))
    }

    /// The peers' clocks that are known to within a second.
    pub fn precise_readings(&self) -> impl Iterator<Item = (NodeIndex, i64)> {
        let precise = self.readings.iter().filter(|(_, reading)| reading.is_precise());
        precise.map(|(peer, reading)| (*peer, reading.earliest))
    }

    /// Records that the clock of `peer` showed `wall` at some time between `asked` and `now`.
    pub fn on_reading(&mut self, peer: NodeIndex, wall: WallTime, asked: MonoTime, now: MonoTime) {
        assert!(asked <= now, "the clock is monotonic");
        let reading = Reading { earliest: base(wall, now), latest: base(wall, asked), asked };
        let previous = self.readings.get(&peer);
        if previous.is_some_and(|previous| previous.asked > asked) {
            return;
        }
        let has_stepped =
            previous.is_some_and(|previous| !previous.allows(reading.nearest(previous.earliest)));
        let had_agreed = previous.is_some_and(|previous| previous.allows(self.base));
        if reading.is_precise() {
            self.questioned.remove(&peer);
            if had_agreed && reading.is_ahead_of(self.base) {
                self.jumped.insert(peer);
            }
        }
        if self.status != Status::Confirmed || reading.is_precise() {
            self.readings.insert(peer, reading);
            if has_stepped {
                self.peer_stepped_at = now;
            }
        } else if has_stepped && self.questioned.insert(peer) {
            self.due.insert(peer);
        }
    }

    /// Handles the time `wall` in a request from `peer`. The request's delay is unknown, so it can only trigger a clock query.
    pub fn on_request(&mut self, peer: NodeIndex, wall: WallTime, now: MonoTime) {
        if self.readings.get(&peer).is_some_and(|reading| !reading.allows(base(wall, now)))
            && !seeded_bug(Mutant::PeerClockStepIgnored)
            && self.questioned.insert(peer)
        {
            self.due.insert(peer);
        }
    }

    /// Schedules a query to `peer`, which is heard again after a silence. If its machine was frozen, only a query tells it that
    /// time has passed.
    pub fn on_return(&mut self, peer: NodeIndex, now: MonoTime) {
        if self.readings.get(&peer).is_some_and(|reading| now.since(reading.asked) > FRESH_FOR)
            && !self.returned.contains(&peer)
        {
            self.returned.push_back(peer);
        }
    }

    /// Whether there is evidence that should not wait for the next periodic [`update`](Self::update).
    pub fn has_news(&self, now: MonoTime) -> bool {
        !self.due.is_empty() || self.checked != self.machine || self.peer_stepped_at >= now
    }

    /// Returns the `peers` whose clocks should be queried now. Unless a clock seems wrong, all are queried once per `period`.
    pub fn take_due(
        &mut self,
        peers: impl Iterator<Item = NodeIndex>,
        period: Duration,
        now: MonoTime,
    ) -> Vec<NodeIndex> {
        // While the readings contradict the estimated cluster time, query all peers more often. Only fresh readings can change
        // the estimate, and the peers' clocks may be corrected minutes apart.
        let is_contradicted = self.is_contradicted();
        let interval = if is_contradicted { RETRY_INTERVAL } else { period };
        let is_round = self.stepped_at > self.round_at
            || (is_contradicted && self.peer_stepped_at > self.round_at)
            || now.since(self.round_at) > interval;
        if is_round {
            self.round_at = now;
            self.questioned.clear();
            self.returned.clear();
        }
        while (self.return_budget.wait(now, RETURNS_PER_SECOND, RETURNS_BURST).is_zero()
            || seeded_bug(Mutant::ReturnsUnlimited))
            && let Some(peer) = self.returned.pop_front()
        {
            self.return_budget.charge(now, 1, RETURNS_PER_SECOND);
            self.due.insert(peer);
        }
        let due = std::mem::take(&mut self.due);
        peers.filter(|peer| is_round || due.contains(peer)).collect()
    }

    /// Forgets a node that has left the cluster. If that changes the majority, the other peers are queried at once, so that all
    /// nodes adopt the new time together.
    pub fn forget(&mut self, peer: NodeIndex) {
        if self.readings.remove(&peer).is_some() && self.is_contradicted() {
            self.due.extend(self.readings.keys());
        }
        self.boots.remove(&peer);
    }

    /// Adopts the `machine`'s clock, in a cluster that is too small to have a majority.
    pub fn follow(&mut self, machine: i64, now: MonoTime) {
        self.advance(machine, now);
        (self.base, self.checked, self.status) = (machine, self.machine, Status::Unconfirmed);
        self.jumped.clear();
    }

    /// Updates the estimate of cluster time from the `machine`'s clock and the readings of the peers' clocks.
    pub fn update(&mut self, machine: i64, now: MonoTime) {
        self.advance(machine, now);
        match self.tie_since_start() {
            Some(earlier) => (self.base, self.status) = (earlier, Status::Disputed),
            None => self.count_votes(machine, now),
        }
        let agreeing = self.clocks().filter(|clock| agree(*clock, self.base)).count();
        self.support = self.support.max(agreeing);
        self.jumped.retain(|peer| {
            self.readings.get(peer).is_some_and(|reading| reading.is_ahead_of(self.base))
        });
        let confirms = |reading: &Reading| {
            reading.asked >= self.stepped_at && agree(reading.nearest(self.base), self.base)
        };
        if now.since(self.stepped_at) >= DOUBT_MAX || self.readings.values().any(confirms) {
            self.checked = self.machine;
        }
    }

    fn advance(&mut self, machine: i64, now: MonoTime) {
        if !are_close(machine, self.machine) {
            self.machine = machine;
            self.stepped_at = now;
        }
        self.readings.retain(|_, reading| now.since(reading.asked) < COUNTED_FOR);
    }

    fn is_contradicted(&self) -> bool {
        self.is_disputed()
            || self.majority().is_some_and(|majority| !are_close(majority, self.base))
    }

    fn peer_clocks(&self) -> impl Iterator<Item = i64> {
        self.readings.values().map(|reading| reading.nearest(self.base))
    }

    fn clocks(&self) -> impl Iterator<Item = i64> {
        self.peer_clocks().chain([self.machine])
    }

    /// The earlier time, if four or more clocks are evenly split and most have never agreed with this node's estimate of cluster
    /// time. Nodes that ran before the split keep their estimates, and this one cannot tell which time that is.
    fn tie_since_start(&self) -> Option<i64> {
        let count = self.readings.len() + 1;
        if count < 4 || self.support * 2 > count {
            return None;
        }
        let (earliest, latest) = (self.clocks().min()?, self.clocks().max()?);
        let is_half = |time| self.clocks().filter(|clock| agree(*clock, time)).count() * 2 == count;
        (is_half(earliest) && is_half(latest)).then_some(earliest)
    }

    /// The time on which most clocks agree, according to each peer's latest reading, however old it is.
    fn majority(&self) -> Option<i64> {
        agreed(&self.clocks().collect::<Vec<_>>())
    }

    fn count_votes(&mut self, machine: i64, now: MonoTime) {
        let votes = self.readings.values().map(|reading| self.vote(reading, machine, now));
        let clocks: Vec<_> = votes.chain([machine]).collect();
        (self.base, self.status) = match (agreed(&clocks), &clocks[..]) {
            (Some(majority), _) => (majority, Status::Confirmed),
            (None, &[peer, _]) if are_close(peer, machine) => (peer, Status::Confirmed),
            (None, [_, _]) if seeded_bug(Mutant::OwnClockBreaksTie) => (machine, Status::Confirmed),
            (None, _) if self.status == Status::Confirmed => return,
            (None, [_]) => return,
            (None, &[peer, _]) if agree(peer, machine) => (peer.min(machine), Status::Unconfirmed),
            (None, &[peer, _]) => (peer.min(machine), Status::Disputed),
            // No majority of the three or more clocks agrees, so none is better than the local one. Use that.
            (None, _) => (machine, Status::Confirmed),
        };
    }

    fn vote(&self, reading: &Reading, machine: i64, now: MonoTime) -> i64 {
        debug_assert!(reading.earliest <= reading.latest, "a later moment gives an earlier base");
        let is_confirmed = self.status == Status::Confirmed;
        // A stale reading counts as a vote for the current estimate, because the peer's clock may have been corrected since.
        let is_stale = reading.asked < self.stepped_at || now.since(reading.asked) > FRESH_FOR;
        if is_confirmed && is_stale {
            return self.base;
        }
        let expected = if is_confirmed { self.base } else { machine };
        let nearest = reading.nearest(expected);
        if are_close(nearest, expected) { nearest } else { reading.earliest }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clocks::wall;

    const SECOND: i64 = 1_000_000;
    const RIGHT: i64 = 1_800_000_000 * SECOND;

    /// Simulates one round of clock queries at `second`. `own` and `peers` are the clocks' errors in seconds. Returns the error
    /// of the estimated cluster time.
    fn round(anchor: &mut ClockAnchor, second: u64, own: i64, peers: &[i64]) -> i64 {
        let now = MonoTime::ZERO.after(Duration::from_secs(second));
        anchor.update(RIGHT + own * SECOND, now);
        for (peer, error) in (1..).zip(peers) {
            anchor.on_reading(NodeIndex(peer), wall(RIGHT + error * SECOND, now), now, now);
            anchor.update(RIGHT + own * SECOND, now);
        }
        (anchor.base() - RIGHT) / SECOND
    }

    #[test]
    fn one_clock_never_moves_a_confirmed_anchor() {
        for error in [-7_200, -1, 1, 4, 7_200] {
            let anchor = &mut ClockAnchor::new(RIGHT);
            assert_eq!(round(anchor, 1, 0, &[error, 0]), 0);
            assert_eq!(round(anchor, 2, error, &[]), 0, "an older reading confirms no step");
            assert_eq!(round(anchor, 3, error, &[0, 0]), 0);
            assert_eq!(round(anchor, 200, error, &[0]), 0);
            assert_eq!(round(anchor, 400, error, &[]), 0);
            assert_eq!(round(anchor, 401, 0, &[error]), 0);
            assert!(!anchor.is_disputed());
        }
    }

    #[test]
    fn a_step_of_most_clocks_is_followed() {
        let anchor = &mut ClockAnchor::new(RIGHT);
        round(anchor, 1, 0, &[0; 4]);
        assert_eq!(round(anchor, 10, 600, &[600]), 0);
        assert_eq!(round(anchor, 11, 600, &[600, 600]), 600);
    }

    #[test]
    fn two_clocks_that_disagree_at_the_start_need_a_third() {
        for (own, peer) in [(7_200, 0), (0, 7_200), (-7_200, 0)] {
            let anchor = &mut ClockAnchor::new(RIGHT + own * SECOND);
            assert_eq!(round(anchor, 1, own, &[peer]), own.min(peer));
            assert!(anchor.is_disputed());
            assert_eq!(round(anchor, 30, own, &[peer, 0]), 0);
            assert!(!anchor.is_disputed());
        }
    }

    #[test]
    fn slow_replies_do_not_move_it() {
        let mut anchor = ClockAnchor::new(RIGHT);
        let now = MonoTime::ZERO.after(Duration::from_millis(900));
        for peer in 1..3 {
            anchor.on_reading(NodeIndex(peer), wall(RIGHT, MonoTime::ZERO), MonoTime::ZERO, now);
        }
        anchor.update(RIGHT, now);
        assert_eq!(anchor.base(), RIGHT);
    }

    fn at(second: u64) -> MonoTime {
        MonoTime::ZERO.after(Duration::from_secs(second))
    }

    /// The number of clock queries at `second`, with four peers.
    fn questions(anchor: &mut ClockAnchor, second: u64) -> usize {
        anchor.take_due((1..=4).map(NodeIndex), Duration::from_secs(90), at(second)).len()
    }

    #[test]
    fn all_are_asked_only_once_most_clocks_have_been_corrected() {
        let anchor = &mut ClockAnchor::new(RIGHT);
        round(anchor, 1, 0, &[0; 4]);
        for (peer, second, further) in [(1, 10, 0), (2, 20, 0), (3, 30, 4)] {
            let (peer, now) = (NodeIndex(peer), at(second));
            anchor.on_request(peer, wall(RIGHT, now), now);
            assert_eq!(questions(anchor, second), 0);
            let corrected = wall(RIGHT + 600 * SECOND, now);
            anchor.on_request(peer, corrected, now);
            assert_eq!(questions(anchor, second), 1);
            anchor.on_reading(peer, corrected, now, now);
            anchor.update(RIGHT, now);
            assert_eq!(questions(anchor, second), further);
        }
        assert!(anchor.spread().is_some());
        assert_eq!(round(anchor, 31, 0, &[600, 600, 600, 0]), 600);
        assert_eq!((questions(anchor, 40), anchor.spread()), (0, None));
    }

    #[test]
    fn a_step_is_in_doubt_until_a_peer_confirms_the_anchor_or_none_answers() {
        for (second, peers, is_checked) in [
            (11, &[][..], false),
            (11, &[600], false),
            (11, &[0], true),
            (11, &[600, 600], true),
            (13, &[], true),
        ] {
            let anchor = &mut ClockAnchor::new(RIGHT);
            round(anchor, 9, 0, &[0; 4]);
            round(anchor, 10, 600, &[]);
            round(anchor, second, 600, peers);
            assert_eq!(anchor.checked() != RIGHT, is_checked, "{peers:?} at {second}");
        }
    }

    #[test]
    fn a_tie_is_disputed_only_by_a_node_that_started_during_it() {
        for peers in [[600, 0, 0], [0, 600, 0], [0, 0, 600]] {
            let restarted = &mut ClockAnchor::new(RIGHT + 600 * SECOND);
            assert_eq!(round(restarted, 1, 600, &peers), 0);
            assert!(restarted.is_disputed());
            assert_eq!(round(restarted, 5, 600, &[600, 600, 0]), 600);
            assert!(!restarted.is_disputed());

            let running = &mut ClockAnchor::new(RIGHT);
            round(running, 1, 0, &[0; 3]);
            assert_eq!(round(running, 5, 600, &peers), 0);
            assert!(!running.is_disputed());
        }
    }

    #[test]
    fn late_requests_cause_one_question_per_round() {
        let anchor = &mut ClockAnchor::new(RIGHT);
        round(anchor, 1, 0, &[0; 4]);
        for (second, expected) in [(10, 1), (12, 0), (14, 0), (91, 4), (93, 1)] {
            anchor.on_request(NodeIndex(1), wall(RIGHT, at(second - 1)), at(second));
            assert_eq!(questions(anchor, second), expected);
            anchor.on_reading(
                NodeIndex(1),
                wall(RIGHT, at(second + 1)),
                at(second),
                at(second + 2),
            );
        }
    }

    #[test]
    fn returned_peers_are_asked_in_turn_at_a_limited_rate() {
        let anchor = &mut ClockAnchor::new(RIGHT);
        round(anchor, 1, 0, &[0; 100]);
        let mut asked_after = |returned: &[u16], second: u64| -> Vec<u16> {
            for peer in returned {
                anchor.on_return(NodeIndex(*peer), at(second));
            }
            let due = anchor.take_due((1..=100).map(NodeIndex), Duration::MAX, at(second));
            due.into_iter().map(|peer| peer.0).collect()
        };
        let range = |first: u16, last: u16| -> Vec<u16> { (first..=last).collect() };
        assert_eq!(asked_after(&[7], 2), [0_u16; 0], "its clock was just read");
        assert_eq!(asked_after(&[7], 5), [7]);
        assert_eq!(asked_after(&range(31, 100), 10), range(31, 62));
        assert_eq!(asked_after(&[1, 100], 10), [0_u16; 0]);
        assert_eq!(asked_after(&[], 11), range(63, 94));
        assert_eq!(asked_after(&[], 12), [1, 95, 96, 97, 98, 99, 100]);
        assert_eq!(asked_after(&[], 13), [0_u16; 0]);
    }

    #[test]
    fn a_frozen_node_defers_to_its_only_peer_unless_that_has_restarted() {
        let is_behind =
            |anchor: &ClockAnchor, peers| anchor.may_be_behind((1..=peers).map(NodeIndex));
        let anchor = &mut ClockAnchor::new(RIGHT);
        anchor.on_boot(NodeIndex(1), 7);
        round(anchor, 1, 0, &[0, 0]);
        round(anchor, 10, 0, &[-600]);
        assert!(!is_behind(anchor, 1), "the peer of a frozen node serves");
        round(anchor, 20, 0, &[0]);
        round(anchor, 30, 0, &[600]);
        anchor.on_boot(NodeIndex(1), 7);
        assert_eq!([0, 1, 2].map(|peers| is_behind(anchor, peers)), [false, true, false]);
        anchor.on_boot(NodeIndex(1), 8);
        round(anchor, 40, 0, &[600]);
        assert!(!is_behind(anchor, 1));
    }

    #[test]
    fn a_removal_that_changes_the_majority_triggers_queries() {
        let due = |anchor: &mut ClockAnchor| {
            anchor.take_due([1, 2].map(NodeIndex).into_iter(), Duration::MAX, at(11)).len()
        };
        let anchor = &mut ClockAnchor::new(RIGHT);
        round(anchor, 1, 0, &[0, 0, 0, 0]);
        round(anchor, 10, 0, &[-600, -600, 0, 0]);
        anchor.round_at = at(11);
        anchor.forget(NodeIndex(4));
        assert_eq!((due(anchor), anchor.is_unanimous()), (0, false));
        anchor.forget(NodeIndex(3));
        assert_eq!(due(anchor), 2);
    }

    #[test]
    fn losing_peers_is_no_doubt() {
        let anchor = &mut ClockAnchor::new(RIGHT);
        round(anchor, 1, 0, &[0, 0]);
        round(anchor, 500, 0, &[]);
        assert_eq!((anchor.checked(), anchor.spread(), anchor.is_disputed()), (RIGHT, None, false));
    }

    #[test]
    fn one_of_two_nodes_follows_its_clock_but_knows_the_other() {
        let anchor = &mut ClockAnchor::new(RIGHT);
        anchor.on_reading(NodeIndex(1), wall(RIGHT, at(1)), at(1), at(1));
        let ahead = RIGHT + 7_200 * SECOND;
        anchor.follow(ahead, at(2));
        assert_eq!((anchor.base(), anchor.spread()), (ahead, Some(RIGHT..=RIGHT)));
    }
}
