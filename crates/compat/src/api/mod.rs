//! The Rust interface of the published crates, read from rustdoc's JSON.
//!
//! 1. `docs.rs` finds every public path, following re-exports and aliases across crates.
//! 2. Each item is described under one of its paths, a released one if possible. So an item may move if its paths remain.
//! 3. Every public item is listed with its signatures, and so is every item that these signatures reach.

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
use std::path::Path;

use crate::Result;
use crate::listing::Listing;
use crate::programs::{cargo, metadata, run_tool, target_directory};
use docs::{Docs, array, text};

/// The prefix of the SDK's paths, which are preferred as names.
const SDK: &str = "atoll_client::";

/// The prefix of the paths that mostly repeat those of other crates.
const FACADE: &str = "atolldb::";

const RUSTDOCFLAGS: &str =
    "-Zunstable-options --output-format=json --document-hidden-items --cap-lints=allow";

/// Names a directory with the current JSON, so that rustdoc need not run. CI writes it when it lints the documentation.
const JSON_VARIABLE: &str = "ATOLL_RUSTDOC_JSON";

/// Runs rustdoc on the published crates of the workspace at `root`.
pub(crate) fn document(root: &Path) -> Result<Docs> {
    let metadata = metadata(root)?;
    let published = array(&metadata["packages"]).filter(|package| package["publish"].is_null());
    let targets = published.flat_map(|package| array(&package["targets"]));
    let libraries = targets.filter(|target| target["kind"][0] == "lib");
    let names: Vec<_> = libraries.map(|target| text(&target["name"])).collect();
    if let Some(directory) = std::env::var_os(JSON_VARIABLE) {
        return Docs::read(Path::new(&directory), &names);
    }
    let mut doc = cargo();
    // Selecting fewer packages could change the features of dependencies and rebuild them, so the wrapper skips the others.
    doc.args(["doc", "--quiet", "--workspace", "--lib", "--no-deps"]).current_dir(root);
    doc.env("RUSTDOC", fs::canonicalize("crates/compat/rustdoc-json")?);
    doc.env("ATOLL_PUBLISHED_CRATES", names.join(" "));
    run_tool(doc.env("RUSTDOCFLAGS", RUSTDOCFLAGS).env_remove("CARGO_ENCODED_RUSTDOCFLAGS"))?;
    Docs::read(&target_directory(root)?.join("doc"), &names)
}

/// Lists the interface for a comparison with `released`.
pub(crate) fn describe(docs: &Docs, released: &Listing) -> Listing {
    let mut paths = docs.public_paths();
    paths.sort_by_cached_key(|(path, _)| {
        let is_new = released.facts(path).is_none();
        (is_new, !path.starts_with(SDK), path.starts_with(FACADE), path.len(), path.clone())
    });
    let mut listing = Listing::default();
    let mut names = BTreeMap::new();
    for (path, item) in paths {
        listing.add(&path, []);
        let Some(item) = item else { continue };
        let name = names.entry(item).or_insert_with(|| path.clone());
        if *name != path {
            listing.add(&path, [format!("same as: {name}")]);
        }
    }
    let mut pending: Vec<_> = names.keys().copied().collect();
    let mut listed = BTreeSet::new();
    while let Some(item) = pending.pop() {
        if listed.insert(item) {
            let (facts, reached) = facts::of(docs, &names, item);
            listing.add(&render::name(docs, &names, item), facts);
            pending.extend(reached);
        }
    }
    listing
}
