//! The marker by which `atoll install` recognizes a folder that `atoll init --rebuild` has just prepared.
//!
//! A reused machine may still have `join = true`, and then takes no part in founding the new cluster. That setting also keeps a
//! node with a lost disk from founding a second cluster, so it is cleared only for a marker that
//! - was not installed on the machine before, and
//! - names the folder's certificate, which a renewal changes.

use std::path::Path;

use atoll_node::control::pki::issue::PemCertificate;
use atoll_protocol::time::WallTime;
use serde::{Deserialize, Serialize};

use super::exit::Error;
use super::files::{self, PUBLIC};

/// The marker's file, in a node's folder and in its configuration directory.
pub(super) const MARKER: &str = "rebuild.toml";

#[derive(Serialize, Deserialize)]
struct Marker {
    /// When the rebuild ran, in microseconds. It distinguishes one rebuild from the next.
    at: u64,
    /// The node's certificate at that time, in PEM form.
    certificate: String,
}

/// Marks `folder`, whose node has `certificate`, as prepared by a rebuild.
pub(super) fn mark(folder: &Path, certificate: &Path, now: WallTime) -> Result<(), Error> {
    let certificate = PemCertificate::read(certificate)?.pem().to_owned();
    let text = toml::to_string(&Marker { at: now.as_micros(), certificate });
    let text = format!("# Written by `atoll init --rebuild`.\n{}", text.expect("it is valid TOML"));
    files::write(&folder.join(MARKER), text, PUBLIC)
}

/// The text of the marker of `folder`, if it names `certificate`.
pub(super) fn marker_of(folder: &Path, certificate: &Path) -> Option<String> {
    let text = files::read(&folder.join(MARKER)).ok()?;
    let named = toml::from_str::<Marker>(&text).ok()?.certificate;
    (named == PemCertificate::read(certificate).ok()?.pem()).then_some(text)
}

/// Like [`marker_of`], unless that marker was already installed in `config_dir`.
pub(super) fn new_marker(folder: &Path, certificate: &Path, config_dir: &Path) -> Option<String> {
    let installed = files::read(&config_dir.join(MARKER)).ok();
    marker_of(folder, certificate).filter(|marker| installed.as_ref() != Some(marker))
}
