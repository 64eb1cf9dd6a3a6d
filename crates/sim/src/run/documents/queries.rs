//! Queries in small pages, in both directions. Each page goes to a random node of one datacenter.

use atoll_prng::Prng;
use atoll_protocol::index::{Bounds, Query};
use atoll_protocol::quorum::Level;
use atoll_protocol::scan::{KeyFilter, Order, Segment};
use atoll_protocol::version::Context;
use atoll_protocol::wire::{
    Call, CellMeta, ErrorCode, Pace, Reply, Request, ScanItem, ScanRequest, Wanted,
};
use bytes::Bytes;

use super::client::{DocumentClient, Seat, take_values};
use super::{keyspace, name};
use crate::check::documents::{
    Answer, Field, GROUPS, Item, Kind, MATCHING, REBUILT, Reading, STRING, Selection, Sorting,
    select,
};
use crate::check::fields::Reach;
use crate::record::Recorder;

/// The failed requests after which a query is abandoned.
const FAILURES_MAX: u32 = 3;

/// The pages after which a query counts as endless. A keyspace has 15 keys, each with a few siblings.
const PAGES_MAX: u32 = 500;

/// The items of a page, and the cursor of the next one.
type Page = (Vec<Item>, Option<Bytes>);

impl DocumentClient {
    /// Runs a random query.
    pub(super) async fn query_any(&mut self, kind: Kind) {
        let selection = draw_selection(self.prng());
        self.query(kind, selection).await;
    }

    /// Queries all values of an index that the nodes may still be building.
    pub(super) async fn query_new(&mut self, kind: Kind, sorting: Sorting) {
        let selection = unbounded(self.prng(), sorting);
        self.query(kind, selection).await;
    }

    /// Checks that queries at `ALL` equal a filtered scan. It tries again if a value expires meanwhile, or a request fails.
    pub(super) async fn query_at_rest(&mut self, kind: Kind) {
        while self.compare_with_scan(kind).await.is_none() {
            self.pause().await;
        }
        self.operator.recorder.reach("queries compared with a scan");
    }

    async fn compare_with_scan(&mut self, kind: Kind) -> Option<()> {
        // One node answers all, because its clock decides what has expired.
        let seat = self.any_seat();
        let prng = self.prng();
        let queries = [
            (unbounded(prng, Sorting::ByNumber), Wanted::Values),
            (unbounded(prng, Sorting::InGroup), Wanted::Values),
            (draw_selection(prng), Wanted::Values),
            (draw_selection(prng), Wanted::Keys),
        ];
        let (scanned, mut results) = (self.scan(seat, kind).await?, Vec::new());
        for (selection, wanted) in queries {
            let mut query = self.first_page(kind, &selection, Level::All);
            query.wanted = wanted;
            let answer = self.read_pages(&[seat], query, selection, Some(Reach::All)).await;
            let answer = Some(answer).filter(|answer| answer.is_complete)?;
            if wanted == Wanted::Values {
                self.all.history(kind).lock().answers.push(answer.clone());
            }
            results.push((answer, wanted));
        }
        (self.scan(seat, kind).await? == scanned).then_some(())?;
        for (answer, wanted) in results {
            check_equal(&self.operator.recorder, &answer, wanted, &scanned);
        }
        Some(())
    }

    /// The items of all groups, at `ALL`.
    async fn scan(&mut self, seat: Seat, kind: Kind) -> Option<Vec<Item>> {
        let mut found = Vec::new();
        for group in GROUPS {
            let mut scan = ScanRequest {
                keyspace: keyspace(kind),
                keys: KeyFilter { prefix: group.into(), ..KeyFilter::default() },
                segment: Segment::default(),
                level: Level::All,
                cursor: None,
                items_max: 0,
                wanted: Wanted::Values,
                pace: Pace::Prompt,
            };
            loop {
                let (items, cursor) = self.page(seat, &Request::Scan(scan.clone())).await?;
                found.extend(items);
                scan.cursor = cursor;
                if scan.cursor.is_none() {
                    break;
                }
            }
        }
        Some(found)
    }

    async fn query(&mut self, kind: Kind, selection: Selection) {
        let seat = self.any_seat();
        let (level, reach) = match (self.prng().below(10), self.draw_level(kind, seat)) {
            (0, _) => (Level::One, None),
            (1, _) => (Level::All, Some(Reach::All)),
            (_, (level, reach)) => (level, Some(reach)),
        };
        let is_usable = |other: &Seat| level != Level::LocalQuorum || other.dc == seat.dc;
        let seats: Vec<_> = self.seats.iter().copied().filter(is_usable).collect();
        let query = self.first_page(kind, &selection, level);
        let answer = self.read_pages(&seats, query, selection, reach).await;
        if answer.is_complete && answer.items.len() > 1 {
            self.operator.recorder.reach(
                match (answer.selection.sorting, answer.selection.order) {
                    (_, Order::Reverse) => "index queried in reverse",
                    (Sorting::ByNumber, _) => "keyspace queried under faults",
                    (Sorting::InGroup, _) => "group queried under faults",
                },
            );
        }
        self.all.history(kind).lock().answers.push(answer);
    }

    fn first_page(&mut self, kind: Kind, selection: &Selection, level: Level) -> Query {
        let mut query = Query::new(keyspace(kind), name(selection.sorting.name()), level);
        (query.bounds, query.order) = (selection.bounds.clone(), selection.order);
        query.items_max = self.prng().pick(&[1, 2, 3, 100]).copied().unwrap_or(1);
        query
    }

    /// Reads pages from `seats`, until the last one or too many failures.
    async fn read_pages(
        &mut self,
        seats: &[Seat],
        mut query: Query,
        selection: Selection,
        reach: Option<Reach>,
    ) -> Answer {
        let reading = Reading { begin: self.now(), end: self.now(), reach };
        let mut answer = Answer { selection, reading, items: Vec::new(), is_complete: false };
        let mut failures = 0;
        for _ in 0..PAGES_MAX {
            let seat = *self.prng().pick(seats).expect("a node runs");
            match self.page(seat, &Request::Call(Call::new(&query))).await {
                Some((items, cursor)) => {
                    answer.items.extend(items);
                    (answer.is_complete, answer.reading.end) = (cursor.is_none(), self.now());
                    query.cursor = cursor;
                }
                None => failures += 1,
            }
            if answer.is_complete || failures == FAILURES_MAX {
                return answer;
            }
        }
        self.operator.recorder.find("I13 liveness", format!("{query:?} has no last page"));
        answer
    }

    /// Requests one page, and checks what needs no history. `None` if it fails.
    async fn page(&mut self, seat: Seat, request: &Request) -> Option<Page> {
        let recorder = self.operator.recorder.clone();
        let (start, before) = (self.exec.now(), recorder.wall(seat.node));
        let (items, cursor, mut payload) = match self.ask(seat, request, Bytes::new()).await? {
            (Reply::Page { items, cursor, .. }, payload) => (items, cursor, payload),
            (Reply::Failed(failure), _) => {
                match failure.code() {
                    Some(ErrorCode::IndexBuilding) => {
                        recorder.reach("query refused during a build")
                    }
                    Some(ErrorCode::IndexNotFound) => recorder.reach("query of an unknown index"),
                    Some(ErrorCode::CursorInvalid) => recorder.find(MATCHING, failure.to_string()),
                    _ => recorder.reach("query failed"),
                }
                return None;
            }
            _ => return None,
        };
        let (earliest, _) = recorder.wall_since(seat.node, start, before);
        let read = |ScanItem { key, context, cells, .. }| {
            let context = Context::decode_any(&context).ok();
            let is_valid = |cell: &CellMeta| {
                cell.expires_at.is_none_or(|at| at > earliest)
                    && context.as_ref().is_some_and(|it| it.is_serial() || it.covers(cell.dot))
            };
            if !cells.iter().all(is_valid) {
                let detail = format!("{key:?} has {cells:?} and {context:?} after {earliest:?}");
                recorder.find(MATCHING, detail);
            }
            if cells.len() > 1 {
                recorder.reach("siblings queried");
            }
            (key, take_values(&cells, &mut payload))
        };
        Some((items.into_iter().map(read).collect(), cursor))
    }
}

/// Checks that `answer` has exactly the matching items of a scan.
fn check_equal(recorder: &Recorder, answer: &Answer, wanted: Wanted, scanned: &[Item]) {
    let mut expected = select(&answer.selection, scanned);
    if wanted == Wanted::Keys {
        expected.iter_mut().for_each(|(_, values)| values.clear());
    }
    if answer.items != expected {
        recorder.find(REBUILT, format!("a scan has {expected:?}, unlike {answer:?}"));
    }
}

/// All values of an index, or of one group.
fn unbounded(prng: &mut Prng, sorting: Sorting) -> Selection {
    let mut bounds = Bounds::default();
    if sorting == Sorting::InGroup {
        bounds.group = prng.pick(&GROUPS).map(|group| Bytes::from(*group));
    }
    let order = if prng.per_mille(500) { Order::Reverse } else { Order::Forward };
    Selection { sorting, bounds, order }
}

/// Draws a query. About half of them have no bounds, and so see every write.
fn draw_selection(prng: &mut Prng) -> Selection {
    let sorting = if prng.per_mille(700) { Sorting::ByNumber } else { Sorting::InGroup };
    let mut selection = unbounded(prng, sorting);
    let (Bounds { eq, gt, gte, lt, lte, prefix, .. }, fields) =
        (&mut selection.bounds, sorting.fields());
    let operand = |prng: &mut Prng, field: &Field| {
        prng.pick(field.spellings).and_then(|(_, operand)| operand.map(str::to_owned))
    };
    let equal = fields.iter().take(prng.weighted(&[15, 4, 1]));
    eq.extend(equal.map_while(|field| operand(prng, field)));
    if let Some(field) = fields.get(eq.len()) {
        let prefix = (field.name == STRING.name).then_some(prefix);
        for bound in [gt, gte, lt, lte].into_iter().chain(prefix) {
            *bound = operand(prng, field).filter(|_| prng.per_mille(120));
        }
    }
    selection
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::run::tests::{assert_clean, assert_reported, plan, started};

    #[test]
    fn a_query_that_differs_from_a_scan_is_reported() {
        let world = started(&plan(1, 1));
        let item = |key: &'static str, value: &'static str| (key.into(), vec![value.into()]);
        let scanned: [Item; 3] =
            [item("g0/0", r#"{"n":2}"#), item("g0/1", r#"{"n":-1}"#), item("x/0", r#"{"n":0}"#)];
        let (bounds, order) = (Bounds::default(), Order::Reverse);
        let mut answer = Answer {
            selection: Selection { sorting: Sorting::ByNumber, bounds, order },
            reading: Reading { begin: 0, end: 0, reach: Some(Reach::All) },
            items: scanned[..2].to_vec(),
            is_complete: true,
        };
        check_equal(&world.recorder, &answer, Wanted::Values, &scanned);
        assert_clean(&world);
        answer.items.pop();
        check_equal(&world.recorder, &answer, Wanted::Values, &scanned);
        assert_reported("I92/P7 at rest, an index equals its records", &world);
    }
}
