//! Puts, deletes and transactions that change the indexed fields of a few keys.

use std::time::Duration;

use atoll_prng::Prng;
use atoll_protocol::codec::decode_payload;
use atoll_protocol::serial::{Action, Change, Outcome};
use atoll_protocol::transaction::{KeyWrite, Program, Results};
use atoll_protocol::types::RequestId;
use atoll_protocol::version::Context;
use atoll_protocol::wire::{PutBody, PutRequest, QuorumKind, Reply, Request, SerialRequest};
use bytes::Bytes;

use super::client::{DocumentClient, Seat, failure_of};
use super::keyspace;
use crate::check::documents::{Attempt, Body, Field, GROUPS, Kind, NUMBER, STRING};
use crate::check::fields::Reach;
use crate::check::transactions::Ending;
use crate::run::serial::request_of;

/// The number of keys in each group.
const KEYS: u64 = 2;

/// The TTL of the values that have one. Most expire during the faults.
const TTL: Duration = Duration::from_millis(700);

/// The most padding in a value. Plans store values from 24 or 100 bytes on in value files.
const PADDING_BYTES_MAX: usize = 120;

impl DocumentClient {
    /// Writes a random key, after a get or blindly. `None` if that get fails.
    pub(super) async fn write(&mut self, kind: Kind) -> Option<()> {
        let (seat, key) = (self.any_seat(), draw_key(self.prng()));
        if kind == Kind::Serial && self.prng().per_mille(500) {
            self.write_two(seat, key).await;
            return Some(());
        }
        let (level, reach) = self.draw_level(kind, seat);
        let (context, seen) = if self.prng().per_mille(600) {
            let (context, seen) = self.get(seat, kind, key.clone(), level).await?;
            (Some(context), seen)
        } else {
            (None, Vec::new())
        };
        let body = draw_body(self.prng(), seen.first());
        let (keyspace, value) = (keyspace(kind), body.value().cloned().unwrap_or_default());
        let request = if kind == Kind::Serial {
            let (key, change) = (key.clone(), change_of(&body));
            Request::Serial(SerialRequest { keyspace, key, level, change, trace: None })
        } else {
            Request::Put(PutRequest {
                keyspace,
                key: key.clone(),
                level,
                context,
                body: body.value().map_or(PutBody::Tombstone, |_| PutBody::Value),
                ttl: ttl_of(&body),
                quorum: QuorumKind::Strict,
                at_least: None,
            })
        };
        let attempt = self.attempt(reach);
        let number = self.all.history(kind).lock().writes.begin(key, body, attempt, &seen);
        let (ending, timestamp) = match self.ask(seat, &request, value).await {
            Some((Reply::Put(acknowledged), _)) => {
                let context = Context::decode_any(&acknowledged.context);
                (Ending::Applied(self.now()), context.ok().map(|context| context.timestamp()))
            }
            Some((Reply::Serial(reply), _)) if matches!(reply.outcome, Outcome::Applied(_)) => {
                (Ending::Applied(self.now()), None)
            }
            other => (failure_of(other.as_ref()), None),
        };
        self.all.history(kind).lock().writes.end(number, ending, timestamp);
        Some(())
    }

    /// A write that begins now.
    pub(super) fn attempt(&self, reach: Reach) -> Attempt {
        Attempt { begin: self.now(), reach, ending: Ending::Unknown }
    }

    /// Sends a transaction to the serial keyspace once.
    pub(super) async fn commit(&mut self, seat: Seat, writes: Vec<KeyWrite>) -> Ending {
        let env = &self.operator.admin.env;
        let id = RequestId::from_parts(env.wall(), env.random_u64().into());
        let keyspaces = vec![keyspace(Kind::Serial); writes.len()];
        let (request, payload) = request_of(id, Program::Writes(writes), &keyspaces);
        match self.ask(seat, &request, payload).await {
            Some((Reply::Call(_), results)) => {
                match decode_payload(&results).expect("a node encoded it") {
                    Results::Committed(_) => Ending::Applied(self.now()),
                    _ => Ending::Refused,
                }
            }
            other => failure_of(other.as_ref()),
        }
    }

    /// Writes `first` and usually another key in a transaction.
    async fn write_two(&mut self, seat: Seat, first: Bytes) {
        let mut keys = vec![first, draw_key(self.prng())];
        keys.dedup();
        let (mut writes, mut numbers) = (Vec::new(), Vec::new());
        for key in keys {
            let (body, attempt) = (draw_body(self.prng(), None), self.attempt(Reach::Quorum));
            let value = body.value().cloned().unwrap_or_default();
            writes.push(KeyWrite::new(key.clone(), change_of(&body), value));
            numbers.push(self.all.history(Kind::Serial).lock().writes.begin(
                key,
                body,
                attempt,
                &[],
            ));
        }
        let ending = self.commit(seat, writes).await;
        if let Ending::Applied(_) = ending {
            self.operator.recorder.reach("indexed values written by a transaction");
        }
        for number in numbers {
            self.all.history(Kind::Serial).lock().writes.end(number, ending, None);
        }
    }
}

fn draw_key(prng: &mut Prng) -> Bytes {
    format!("{}{}", prng.pick(&GROUPS).copied().unwrap_or_default(), prng.below(KEYS)).into()
}

/// Draws a unique value or a delete. A field is absent in one of ten values, and a third of them keep the fields of `seen`.
fn draw_body(prng: &mut Prng, seen: Option<&Bytes>) -> Body {
    let kept = seen.filter(|_| prng.per_mille(333));
    let member = |field: Field| {
        let drawn = prng.pick(field.spellings).copied().filter(|_| prng.per_mille(900));
        let (text, _) = kept.map_or(drawn, |value| field.spelling_in(value))?;
        Some(format!(r#","{}":{text}"#, field.name))
    };
    let members: String = [NUMBER, STRING].into_iter().filter_map(member).collect();
    let id = format!("{:x}{}", prng.bits(), " ".repeat(prng.index(PADDING_BYTES_MAX)));
    let value = Bytes::from(format!(r#"{{"id":"{id}"{members}}}"#));
    match prng.below(20) {
        0 => Body::Lasting(id.into()),
        1..=3 if seen.is_some() => Body::Tombstone,
        4..=7 => Body::Expiring(value),
        _ => Body::Lasting(value),
    }
}

fn ttl_of(body: &Body) -> Option<Duration> {
    matches!(body, Body::Expiring(_)).then_some(TTL)
}

fn change_of(body: &Body) -> Change {
    Change::always(body.value().map_or(Action::Delete, |_| Action::Put(ttl_of(body))))
}
