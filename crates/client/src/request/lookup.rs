//! Lookups, which read a part of a collection.
//!
//! Invariant: a lookup is a get whose reply the node shortens, so it has the same guarantees.

use atoll_protocol::codec;
use atoll_protocol::quorum::Level;
use atoll_protocol::types::{Part, RankOrder, number};
use atoll_protocol::wire::{GetRequest, Reply, Request, TypedRead};
use bytes::Bytes;

use super::{Keyspace, Limits, RequestFuture, Target};
use crate::collection::Collection;
use crate::error::{Error, Operation};
use crate::versions::{Value, Versions};

/// A request to read a part of a collection, created by [`Keyspace::field`],
/// [`contains`](Keyspace::contains), [`score`](Keyspace::score), [`rank`](Keyspace::rank) or
/// [`top`](Keyspace::top). A missing key counts as empty.
///
/// ```no_run
/// # async fn show(shop: atoll_client::Keyspace) -> Result<(), atoll_client::Error> {
/// let coupon = shop.field("cart", "coupon").await?;
/// for (player, score) in shop.top("scores", 10).await? {
///     println!("{player:?} {score}");
/// }
/// # Ok(())
/// # }
/// ```
///
/// # Errors
/// The same as for [`Get`](crate::Get), and the [code](Error::code) `WrongType` if the key holds
/// another type.
#[derive(Clone, Debug)]
#[must_use = "a request does nothing until it is awaited"]
#[non_exhaustive]
pub struct Lookup<T> {
    target: Target,
    part: Part,
    convert: fn(PartValue) -> T,
}

/// The result of a lookup whose part is known only at run time. Not a stable interface.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum PartValue {
    /// The key or the element does not exist.
    Missing,
    /// The value of a field.
    Field(Bytes),
    /// The set has the member.
    Present,
    /// A score.
    Score(f64),
    /// A rank.
    Rank(u64),
    /// Members with their scores, by rank. There may be none.
    Top(Vec<(Bytes, f64)>),
}

impl Keyspace {
    /// Reads one field of a map. See [`Lookup`].
    pub fn field(&self, key: impl AsRef<[u8]>, field: impl AsRef<[u8]>) -> Lookup<Option<Bytes>> {
        self.lookup(key, Part::Field(owned(field))).returning(|found| match found {
            PartValue::Field(value) => Some(value),
            _ => None,
        })
    }

    /// Tests whether a set has a member. See [`Lookup`].
    pub fn contains(&self, key: impl AsRef<[u8]>, member: impl AsRef<[u8]>) -> Lookup<bool> {
        self.lookup(key, Part::Contains(owned(member)))
            .returning(|found| found == PartValue::Present)
    }

    /// Reads a member's score in a sorted set. See [`Lookup`].
    pub fn score(&self, key: impl AsRef<[u8]>, member: impl AsRef<[u8]>) -> Lookup<Option<f64>> {
        self.lookup(key, Part::Score(owned(member))).returning(|found| match found {
            PartValue::Score(score) => Some(score),
            _ => None,
        })
    }

    /// Reads a member's rank in a sorted set. The highest score has rank 0. See [`Lookup`].
    pub fn rank(&self, key: impl AsRef<[u8]>, member: impl AsRef<[u8]>) -> Lookup<Option<u64>> {
        let part = Part::Rank(owned(member), RankOrder::HighestFirst);
        self.lookup(key, part).returning(|found| match found {
            PartValue::Rank(rank) => Some(rank),
            _ => None,
        })
    }

    /// Reads up to `count` members of a sorted set with their scores, highest first. See [`Lookup`].
    pub fn top(&self, key: impl AsRef<[u8]>, count: u32) -> Lookup<Vec<(Bytes, f64)>> {
        self.lookup(key, Part::Top(count, RankOrder::HighestFirst)).returning(|found| match found {
            PartValue::Top(members) => members,
            _ => Vec::new(),
        })
    }

    /// Reads a part that is known only at run time. Not a stable interface.
    #[doc(hidden)]
    pub fn lookup(&self, key: impl AsRef<[u8]>, part: Part) -> Lookup<PartValue> {
        let target: Target = self.target(key.as_ref(), self.profile.read_level);
        Lookup { target, part, convert: std::convert::identity }
    }
}

impl<T> Lookup<T> {
    /// Sets the consistency level. Defaults to the profile's read level.
    pub fn level(mut self, level: Level) -> Self {
        self.target.level = level;
        self
    }

    /// Makes [`rank`](Keyspace::rank) and [`top`](Keyspace::top) count from the lowest score.
    /// Other lookups have no order.
    pub fn lowest_first(mut self) -> Self {
        if let Part::Rank(_, order) | Part::Top(_, order) = &mut self.part {
            *order = RankOrder::LowestFirst;
        }
        self
    }

    limits!();

    fn returning<U>(self, convert: fn(PartValue) -> U) -> Lookup<U> {
        Lookup { target: self.target, part: self.part, convert }
    }
}

impl<T: 'static> IntoFuture for Lookup<T> {
    type Output = Result<T, Error>;
    type IntoFuture = RequestFuture<T>;

    fn into_future(self) -> Self::IntoFuture {
        let Self { target, part, convert } = self;
        Box::pin(async move {
            let limits: Limits = target.begin();
            let texts: Vec<Bytes> = target.select(&part, limits).await?;
            Ok(convert(PartValue::parse(&part, &texts).unwrap_or(PartValue::Missing)))
        })
    }
}

impl PartValue {
    /// Parses the result of [`Part::select`].
    fn parse(part: &Part, texts: &[Bytes]) -> Option<Self> {
        match (part, texts) {
            (Part::Field(_), [value]) => Some(Self::Field(value.clone())),
            (Part::Contains(_), [_]) => Some(Self::Present),
            (Part::Score(_), [score]) => number::parse(score).map(Self::Score),
            (Part::Rank(..), [rank]) => number::parse(rank).map(Self::Rank),
            (Part::Top(..), _) => {
                let pairs = texts.as_chunks::<2>().0.iter();
                let members: Option<Vec<(Bytes, f64)>> = pairs
                    .map(|[member, score]| Some((member.clone(), number::parse::<f64>(score)?)))
                    .collect();
                members.map(Self::Top)
            }
            _ => None,
        }
    }
}

impl Target {
    async fn select(&self, part: &Part, limits: Limits) -> Result<Vec<Bytes>, Error> {
        let (keyspace, key, level) = (self.name()?, self.key.clone(), self.level);
        let at_least: Option<Bytes> = self.at_least(&keyspace)?;
        let request = Request::Typed(TypedRead::Get(GetRequest { keyspace, key, level, at_least }));
        let payload: Bytes = codec::encode_payload(part).map_err(|error| Error::message(&error))?;
        let mut job = self.job(request, payload, (Operation::Read, level), limits)?;
        job.extensions.is_lookup = true;
        let answer = self.keyspace.dispatcher.run(&job).await?;
        let Reply::Get { context, cells, .. } = &answer.reply else {
            return Err(answer.unexpected());
        };
        let found: Versions = Versions::from_reply(context.clone(), cells, answer.payload.clone())
            .and_then(Versions::untagged)
            .ok_or_else(|| answer.malformed("the values do not fill the payload"))?;
        self.note(found.context(), &answer, &limits).await?;
        match found.values().first().map(Value::collection) {
            None => Ok(Vec::new()),
            Some(Some(Collection::List(texts))) => Ok(texts),
            Some(_) => Err(answer.malformed("the result of a lookup is not a list")),
        }
    }
}

fn owned(name: impl AsRef<[u8]>) -> Bytes {
    Bytes::copy_from_slice(name.as_ref())
}
