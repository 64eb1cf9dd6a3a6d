//! Connects to a cluster, then writes, reads and deletes a key.
//!
//! ```text
//! atoll dev                                                   # in one terminal
//! cargo run -p atoll-client --example quickstart              # in another, same directory
//! cargo run -p atoll-client --example quickstart -- client.toml
//! ```

#![expect(clippy::print_stdout, reason = "an example prints its results")]

use std::error::Error;
use std::path::PathBuf;

use atoll_client::{Client, ProfileFile, Role, find_profile};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let named = std::env::args_os().nth(1).map(PathBuf::from);
    let file = ProfileFile::load(&find_profile(named.as_deref())?)?;
    let client = Client::from_profile(&file, Role::Client)?.connect().await?;
    println!("connected to `{}`; LOCAL means `{}`", file.cluster, client.dc());

    let notes = client.keyspace("default").text().newest();
    let written = notes.set("hello", "world").await?;
    println!("written to {} replicas", written.acked());

    match notes.get("hello").await? {
        Some(value) => println!("read: {value}"),
        None => println!("there is no value"),
    }

    notes.delete("hello").await?;
    client.close().await;
    Ok(())
}
