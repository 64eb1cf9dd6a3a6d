//! Ordered reads beside writers: some times must exist, in the order of the commands, at which each key had its reply.

use atoll_prng::Prng;

use super::*;
use crate::ids::Incarnation;
use crate::record::{Record, RoundId, Term};
use crate::types::Reply;

const KEYS: usize = 3;
const COMMANDS: usize = 5;

fn reply_of(cell: &Cell) -> Reply {
    cell.body.value().cloned().map_or(Reply::Null, Reply::Bulk)
}

fn found(cell: &Cell) -> Found<()> {
    let round =
        RoundId { term: Term { time: Timestamp(1), incarnation: Incarnation(1) }, counter: 1 };
    Found::Reply(reply_of(cell), Some(Stamp::of(&Record::proposing(round, cell.clone(), []))))
}

/// Writes one of two values, deletes the key, or lets it expire, which keeps its timestamp.
fn change(cell: &mut Cell, time: usize, prng: &mut Prng) {
    let timestamp = Timestamp(time as u64 + 1);
    *cell = match prng.below(4) {
        0 => Cell { body: CellBody::Tombstone, ..cell.clone() },
        1 => Cell { timestamp, ..missing() },
        value => Cell { timestamp, body: CellBody::Value(value.to_string().into()), ..missing() },
    };
}

#[test]
fn no_later_read_shows_an_older_state() {
    for seed in 0..20_000 {
        let mut prng = Prng::stream(seed, "ordered reads");
        let keys: Vec<usize> = (0..COMMANDS).map(|_| prng.index(KEYS)).collect();
        let (mut machine, mut states) = (OrderedReads::new(COMMANDS), vec![vec![missing(); KEYS]]);
        let (mut running, mut answers, mut admissions) = (Vec::new(), Vec::new(), 0);
        while answers.len() < COMMANDS {
            running.extend(std::iter::from_fn(|| machine.next_read()).map(|read| (read, None)));
            if prng.per_mille(300) {
                let mut state = states[states.len() - 1].clone();
                change(&mut state[prng.index(KEYS)], states.len(), &mut prng);
                states.push(state);
            }
            // A read takes effect in one step, and ends in another.
            match running.swap_remove(prng.index(running.len())) {
                (read @ (_, Pass::First), None) if prng.per_mille(20) => {
                    machine.on_read(read, Found::Refused)
                }
                (read, None) => {
                    admissions += usize::from(matches!(read.1, Pass::First | Pass::Retry));
                    running.push((read, Some(found(&states[states.len() - 1][keys[read.0]]))));
                }
                (read, Some(found)) => machine.on_read(read, found),
            }
            answers.extend(std::iter::from_fn(|| machine.next_answer()));
        }
        let in_order = keys.iter().zip(&answers).try_fold(0, |from, (key, answer)| {
            (from..states.len()).find(|time| Ok(reply_of(&states[*time][*key])) == *answer)
        });
        assert!(
            in_order.is_some() && admissions <= COMMANDS,
            "seed {seed}: {keys:?} read as {answers:?}"
        );
    }
}

#[test]
fn quiet_keys_take_two_round_trips_and_a_late_key_delays_no_earlier_one() {
    let mut machine = OrderedReads::new(100);
    let mut answered = Vec::new();
    for _ in 0..2 {
        let reads: Vec<_> =
            std::iter::from_fn(|| machine.next_read()).filter(|(index, _)| *index != 90).collect();
        reads.into_iter().for_each(|read| machine.on_read(read, found(&missing())));
        answered.push(std::iter::from_fn(|| machine.next_answer()).count());
    }
    assert_eq!(answered, [1, 89]);
}
