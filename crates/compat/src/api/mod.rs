//! The Rust interface of the published crates, read from rustdoc's JSON.
//!
//! 1. `docs.rs` finds every public path, following re-exports and aliases across crates.
//! 2. Each item is described under one of its paths, a released one if possible. So an item may move if its paths remain.
//! 3. Items of the SDK, and those that their signatures reach, are listed with signatures. Of the others only names are listed.

#![expect(
    clippy::indexing_slicing,
    reason = "indexing a JSON value returns null instead of panicking"
)]

mod facts;
mod render;
mod docs;

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use crate::Result;
use crate::listing::Listing;
use crate::programs::{cargo, metadata, run_tool, target_directory};
use docs::{Docs, array, text};
use facts::Detail;

/// The prefix of the paths whose signatures are stable.
const SDK: &str = "atoll_client::";

/// The prefix of the paths that mostly repeat those of other crates.
const FACADE: &str = "atolldb::";

const RUSTDOCFLAGS: &str =
    "-Zunstable-options --output-format=json --document-hidden-items --cap-lints=allow";

/// Documents the workspace and lists its interface.
pub(crate) fn list(released: &Listing) -> Result<Listing> {
    let mut doc = cargo();
    doc.args(["doc", "--quiet", "--workspace", "--lib", "--no-deps"]);
    doc.env("RUSTDOC", fs::canonicalize("crates/compat/rustdoc-json")?);
    run_tool(doc.env("RUSTDOCFLAGS", RUSTDOCFLAGS).env_remove("CARGO_ENCODED_RUSTDOCFLAGS"))?;
    let metadata = metadata()?;
    let published = array(&metadata["packages"]).filter(|package| package["publish"].is_null());
    let targets = published.flat_map(|package| array(&package["targets"]));
    let libraries = targets.filter(|target| target["kind"][0] == "lib");
    let names = Vec::from_iter(libraries.map(|target| text(&target["name"])));
    Ok(describe(&Docs::read(&target_directory()?.join("doc"), &names)?, released))
}

fn describe(docs: &Docs, released: &Listing) -> Listing {
    let mut paths = docs.public_paths();
    paths.sort_by_cached_key(|(path, _)| {
        let is_new = released.facts(path).is_none();
        (is_new, !path.starts_with(SDK), path.starts_with(FACADE), path.len(), path.clone())
    });
    let mut listing = Listing::default();
    let mut names = BTreeMap::new();
    let mut pending = Vec::new();
    for (path, item) in paths {
        listing.add(&path, []);
        let Some(item) = item else { continue };
        let name = names.entry(item).or_insert_with(|| path.clone());
        if path.starts_with(SDK) {
            pending.push(item);
        }
        if *name != path {
            listing.add(&path, [format!("same as: {name}")]);
        }
    }
    let mut stable = BTreeSet::new();
    while let Some(item) = pending.pop() {
        if stable.insert(item) {
            let (facts, reached) = facts::of(docs, &names, item, Detail::Signatures);
            listing.add(&render::name(docs, &names, item), facts);
            pending.extend(reached);
        }
    }
    for (item, name) in names.iter().filter(|(item, _)| !stable.contains(*item)) {
        listing.add(name, facts::of(docs, &names, *item, Detail::Names).0);
    }
    listing
}
