//! What is released: its version and its time.
//!
//! A commit without a tag `vVERSION` is not yet that version. Its files are called `VERSION~TIME`, which package managers
//! sort before the release and after earlier commits, so that each package upgrades the one before.

use std::io;
use std::path::Path;
use std::process::Command;

use super::contents;
use super::failed;

/// A version with its time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Release {
    /// `0.1.0`, or `0.1.0~202612211702`.
    pub(super) version: String,
    /// Seconds since 1970: when it was committed. Packed files carry it.
    pub(super) time: u64,
}

impl Release {
    /// What is checked out at `root`. Without git it is the version of the manifest.
    pub(super) fn of(root: &Path) -> io::Result<Self> {
        let version = workspace_version(root)?;
        let git = |arguments: &[&str]| {
            let output = Command::new("git").arg("-C").arg(root).args(arguments).output().ok()?;
            let text = String::from_utf8(output.stdout).ok()?.trim().to_owned();
            (output.status.success() && !text.is_empty()).then_some(text)
        };
        let committed = git(&["log", "-1", "--format=%ct %cd", "--date=format-local:%Y%m%d%H%M"]);
        let tags = git(&["tag", "--points-at", "HEAD"]).unwrap_or_default();
        Ok(Self::new(version, committed.as_deref(), &tags))
    }

    /// From the version of the manifest, `SECONDS YYYYMMDDhhmm` of the commit, and the commit's tags.
    fn new(version: String, committed: Option<&str>, tags: &str) -> Self {
        let Some((seconds, date)) = committed.and_then(|text| text.split_once(' ')) else {
            return Self { version, time: 0 };
        };
        let is_released = tags.lines().any(|tag| tag.strip_prefix('v') == Some(&version));
        let version = if is_released { version } else { format!("{version}~{date}") };
        Self { version, time: seconds.parse().unwrap_or(0) }
    }
}

/// The version in the manifest at `root`.
pub(crate) fn workspace_version(root: &Path) -> io::Result<String> {
    version_of(&String::from_utf8_lossy(&contents::read(root, "Cargo.toml")?))
        .ok_or_else(|| failed("Cargo.toml has no workspace.package.version".to_owned()))
}

fn version_of(manifest: &str) -> Option<String> {
    let manifest: toml::Table = manifest.parse().ok()?;
    let version = manifest.get("workspace")?.get("package")?.get("version")?;
    Some(version.as_str()?.to_owned())
}

#[cfg(test)]
mod tests {
    use super::Release;

    #[test]
    fn only_a_tag_makes_a_version() {
        let release = |committed, tags| {
            let Release { version, time } = Release::new("1.2.0".to_owned(), committed, tags);
            (version, time)
        };
        let commit = Some("1797872520 202612211702");
        assert_eq!(release(commit, ""), ("1.2.0~202612211702".to_owned(), 1_797_872_520));
        assert_eq!(release(commit, "v1.1.0\n"), ("1.2.0~202612211702".to_owned(), 1_797_872_520));
        assert_eq!(release(commit, "x\nv1.2.0\n"), ("1.2.0".to_owned(), 1_797_872_520));
        assert_eq!(release(None, ""), ("1.2.0".to_owned(), 0));
    }
}
