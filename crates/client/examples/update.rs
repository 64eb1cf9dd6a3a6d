//! Runs concurrent read-modify-write updates on one key without losing an entry.
//!
//! `cargo run -p atoll-client --example update [PROFILE]`

#![expect(clippy::print_stdout, reason = "an example prints its results")]

use std::collections::BTreeSet;
use std::error::Error;
use std::path::PathBuf;
use std::time::Duration;

use atoll_client::{Client, Decision, Json, ProfileFile, Role, Typed, find_profile};

type Names = BTreeSet<String>;

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let named = std::env::args_os().nth(1).map(PathBuf::from);
    let file = ProfileFile::load(&find_profile(named.as_deref())?)?;
    let client = Client::from_profile(&file, Role::Client)?.connect().await?;
    let guests = client.keyspace("default").json::<Names>().merge_with(|a, b| &a | &b);
    guests.delete("guests").await?;

    let (a, b, c) = tokio::join!(add(&guests, "Ada"), add(&guests, "Bo"), add(&guests, "Cy"));
    println!("rounds: {}, {}, {}", a?, b?, c?);

    println!("guests: {:?}", guests.get("guests").await?.unwrap_or_default());
    guests.delete("guests").await?;
    client.close().await;
    Ok(())
}

/// Adds a guest and returns how many rounds of merging it took.
async fn add(guests: &Typed<Json<Names>>, name: &str) -> Result<u32, atoll_client::Error> {
    let insert = guests.try_update("guests", |siblings| {
        let mut all: Names = siblings.into_iter().flatten().collect();
        all.insert(name.to_owned());
        Ok(Decision::Put(all))
    });
    match insert.deadline(Duration::from_secs(5)).await {
        Ok(updated) => Ok(updated.rounds()),
        // The update was written, but siblings remain for the next reader to merge.
        Err(atoll_client::Error::Conflict { .. }) => Ok(u32::MAX),
        Err(error) => Err(error),
    }
}
