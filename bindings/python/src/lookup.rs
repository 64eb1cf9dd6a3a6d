//! Reads of a part of a collection.

use atoll_client::{Error, Keyspace};
use bytes::Bytes;
use pyo3::prelude::*;

use crate::options::{Options, configured};
use crate::outcome::{Outcome, invalid};

pub(crate) struct Lookup {
    question: Question,
    key: Vec<u8>,
}

enum Question {
    Field(Vec<u8>),
    Contains(Vec<u8>),
    Score(Vec<u8>),
    Rank(Vec<u8>),
    RankFromLowest(Vec<u8>),
    Top(u32),
    Bottom(u32),
}

/// Question, key, field or member, count.
pub(crate) type RawLookup = (String, Vec<u8>, Vec<u8>, u32);

impl Lookup {
    pub(crate) fn parse(raw: RawLookup) -> PyResult<Self> {
        let (question, key, element, count) = raw;
        let question = match question.as_str() {
            "field" => Question::Field(element),
            "contains" => Question::Contains(element),
            "score" => Question::Score(element),
            "rank" => Question::Rank(element),
            "rank_from_lowest" => Question::RankFromLowest(element),
            "top" => Question::Top(count),
            "bottom" => Question::Bottom(count),
            other => return Err(invalid(format!("unknown lookup `{other}`"))),
        };
        Ok(Self { question, key })
    }

    pub(crate) async fn execute(
        &self,
        keyspace: &Keyspace,
        options: &Options,
    ) -> Result<Outcome, Error> {
        macro_rules! ask {
            ($lookup:expr) => {
                configured!($lookup, options).await?
            };
        }
        let key = &self.key;
        Ok(match &self.question {
            Question::Field(field) => {
                Outcome::of(ask!(keyspace.field(key, field)).map(Vec::<u8>::from))
            }
            Question::Contains(member) => Outcome::of(ask!(keyspace.contains(key, member))),
            Question::Score(member) => Outcome::of(ask!(keyspace.score(key, member))),
            Question::Rank(member) => Outcome::of(ask!(keyspace.rank(key, member))),
            Question::RankFromLowest(member) => {
                Outcome::of(ask!(keyspace.rank(key, member).lowest_first()))
            }
            Question::Top(count) => ranked(ask!(keyspace.top(key, *count))),
            Question::Bottom(count) => ranked(ask!(keyspace.top(key, *count).lowest_first())),
        })
    }
}

fn ranked(members: Vec<(Bytes, f64)>) -> Outcome {
    Outcome::of(
        members.into_iter().map(|(member, score)| (member.to_vec(), score)).collect::<Vec<_>>(),
    )
}
