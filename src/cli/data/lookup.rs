//! `atoll get KEY --field`, `--contains`, `--score`, `--rank` and `--top`: a part of a collection.

use std::ffi::OsString;

use atoll_client::{Lookup, PartValue};
use atoll_gateway::{LookupResult, score_text};
use atoll_protocol::types::{Part, RankOrder};
use bytes::Bytes;
use clap::Args;

use super::print::{in_full, ranking};
use super::session::{RequestTarget, SessionFile};
use super::{RequestArgs, trace};
use crate::cli::common::key_bytes;
use crate::cli::context::connect_for;
use crate::cli::exit::Error;
use crate::cli::output::{Console, Format, brief};

#[derive(Debug, Args)]
pub(super) struct PartArgs {
    /// Read only this field of a map
    #[arg(long, value_name = "FIELD", group = "part")]
    field: Option<OsString>,
    /// Test whether a set has this member; otherwise exit with code 3
    #[arg(long, value_name = "MEMBER", group = "part")]
    contains: Option<OsString>,
    /// Read only this member's score in a sorted set
    #[arg(long, value_name = "MEMBER", group = "part")]
    score: Option<OsString>,
    /// Read only this member's rank in a sorted set; the highest score has rank 0
    #[arg(long, value_name = "MEMBER", groups = ["part", "ranked"])]
    rank: Option<OsString>,
    /// Read only the N members of a sorted set with the highest scores
    #[arg(long, value_name = "N", groups = ["part", "ranked"], value_parser = clap::value_parser!(u32).range(1..))]
    top: Option<u32>,
    /// Count --rank and --top from the lowest score
    #[arg(long, requires = "ranked")]
    lowest_first: bool,
}

impl PartArgs {
    pub(super) fn into_part(self) -> Option<Part> {
        let order =
            if self.lowest_first { RankOrder::LowestFirst } else { RankOrder::HighestFirst };
        let name = |text: Option<OsString>| text.map(key_bytes).map(Bytes::from);
        name(self.field)
            .map(Part::Field)
            .or(name(self.contains).map(Part::Contains))
            .or(name(self.score).map(Part::Score))
            .or(name(self.rank).map(|member| Part::Rank(member, order)))
            .or(self.top.map(|count| Part::Top(count, order)))
    }
}

pub(super) async fn lookup(
    keys: Vec<OsString>,
    part: Part,
    how: RequestArgs,
    console: &mut Console,
) -> Result<(), Error> {
    let Ok([key]) = <[OsString; 1]>::try_from(keys) else {
        return Err(Error::usage("a lookup reads one key", "get each key with its own command"));
    };
    if matches!((how.output, &part), (Format::Context, _) | (Format::Raw, Part::Top(..))) {
        return Err(Error::usage(
            "this lookup has no such output format",
            "use a table or -o json",
        ));
    }
    let (keyspace, key) = (how.keyspace.keyspace, key_bytes(key));
    let session = how.session.map(SessionFile::open).transpose()?;
    let client = connect_for(&how.connect, &keyspace).await?;
    let target = RequestTarget::new(&client, &keyspace, session);
    let mut request = how.level.into_iter().fold(target.keyspace.lookup(&key, part), Lookup::level);
    request = trace(how.trace, &client, console).into_iter().fold(request, Lookup::trace);
    let found: PartValue = request.await.map_err(Error::read)?;
    target.save()?;
    client.close().await;
    let is_missing = found == PartValue::Missing || found == PartValue::Top(Vec::new());
    match (how.output, found) {
        (Format::Json, found) => console.json(&LookupResult::from(found))?,
        (Format::Raw, PartValue::Field(value)) => console.bytes(&value)?,
        (_, PartValue::Field(value)) => console.data(in_full(&value))?,
        (_, PartValue::Present) => console.data("true")?,
        (_, PartValue::Score(score)) => console.data(score_text(score))?,
        (_, PartValue::Rank(rank)) => console.data(rank.to_string())?,
        (_, PartValue::Top(members)) if !is_missing => console.data(ranking(members.iter()))?,
        _ => {}
    }
    if is_missing {
        let what = format!("`{}` has no such element in keyspace `{keyspace}`", brief(&key));
        return Err(Error::NotFound { what });
    }
    Ok(())
}
