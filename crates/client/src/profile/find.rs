//! Locates the profile file.
//!
//! Invariant: a path given explicitly (`--profile` or `ATOLL_PROFILE`) never falls back to another
//! file.

use std::ffi::OsString;
use std::io;
use std::path::{Path, PathBuf};

use atoll_protocol::units::expand_home;

use super::file::ProfileError;

/// The variable that names a profile.
const VARIABLE: &str = "ATOLL_PROFILE";

/// A file to look for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SearchPath {
    pub(crate) path: PathBuf,
    /// The origin of the path, for error messages.
    pub(crate) source: &'static str,
}

/// Returns the path of the profile file, using the first of:
///
/// 1. `explicit`, if given.
/// 2. The `ATOLL_PROFILE` environment variable, if set and not empty.
/// 3. `./.atoll/client.toml`, which `atoll dev` writes.
/// 4. `$XDG_CONFIG_HOME/atoll/client.toml`, or `$HOME/.config/atoll/client.toml` if that variable
///    is unset.
///
/// # Errors
/// - [`ProfileError::Read`] if the path from step 1 or 2 is not an existing file.
/// - [`ProfileError::NotFound`], listing the searched paths, if no default location has a profile.
pub fn find_profile(explicit: Option<&Path>) -> Result<PathBuf, ProfileError> {
    let variable = std::env::var_os(VARIABLE).filter(|value| !value.is_empty());
    if let Some(path) = explicit.map(Path::to_path_buf).or(variable.map(PathBuf::from)) {
        let path = expand_home(&path, std::env::home_dir);
        return match path.metadata() {
            Ok(found) if found.is_file() => Ok(path),
            Ok(_) => {
                let source = io::Error::new(io::ErrorKind::InvalidInput, "it is not a file");
                Err(ProfileError::Read { path, source })
            }
            Err(source) => Err(ProfileError::Read { path, source }),
        };
    }
    let usual = search_paths(|name| std::env::var_os(name));
    if let Some(found) = usual.iter().find(|usual| usual.path.is_file()) {
        return Ok(found.path.clone());
    }
    let unset = std::iter::once(format!("{VARIABLE} (not set)"));
    let looked_at =
        usual.iter().map(|usual| format!("{} ({})", usual.path.display(), usual.source));
    Err(ProfileError::NotFound { tried: unset.chain(looked_at).collect() })
}

/// The default locations for the given environment.
pub(crate) fn search_paths(environment: impl Fn(&str) -> Option<OsString>) -> Vec<SearchPath> {
    let folder = |name| environment(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let here = PathBuf::from("./.atoll/client.toml");
    let mut paths = vec![SearchPath { path: here, source: "this directory" }];
    let configured = folder("XDG_CONFIG_HOME").map(|path| (path, "XDG_CONFIG_HOME"));
    let home = || folder("HOME").map(|path| (path.join(".config"), "home directory"));
    if let Some((path, source)) = configured.or_else(home) {
        paths.push(SearchPath { path: path.join("atoll/client.toml"), source });
    }
    paths
}
