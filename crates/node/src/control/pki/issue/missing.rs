//! Creates all missing certificates of a cluster, and keeps the existing ones.
//!
//! 1. Check that file names are unique: reject two holders with the same name, and a holder named `ca`.
//! 2. Check that each existing certificate belongs to its expected holder and was issued by the CA in the same directory.
//! 3. Create a CA if neither a CA nor any of the certificates exists. Then issue the missing certificates.
//!
//! Invariants
//! - Steps 1 and 2 come before the first file is created.
//! - A second run creates nothing.

use std::path::Path;

use atoll_protocol::collections::VecMap;
use atoll_protocol::identity::{Identity, Role};
use atoll_protocol::ids::Name;
use atoll_protocol::time::WallTime;

use super::sign::{CA_CERTIFICATE, ca_paths, create_ca, issue, name_of};
use super::{CertError, IssuedPaths, Validity, paths_of, show};

/// Whether a certificate was created or already existed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Present {
    /// It was just created.
    Made(IssuedPaths),
    /// It already existed, and expires at this time.
    Kept(IssuedPaths, WallTime),
}

/// Creates the certificates missing from `dir`: the CA of `cluster`, with the default lifetime from `now`, and one for each of
/// `roles`, valid for `validity`. The CA comes first in the result.
///
/// # Errors
/// [`CertError`]; existing files are never touched.
pub fn issue_missing(
    dir: &Path,
    cluster: &Name,
    roles: Vec<Role>,
    (now, validity): (WallTime, Validity),
) -> Result<Vec<Present>, CertError> {
    let identity = |role| Identity { cluster: cluster.clone(), role };
    let identities: Vec<Identity> = roles.into_iter().map(identity).collect();
    check_names(dir, &identities)?;
    let ca = ca_paths(dir);
    let own = ca.certificate.exists().then(|| show(&ca.certificate)).transpose()?;
    let issuer = own.as_ref().map(|ca| ca.subject.as_str());
    let found = identities.iter().map(|identity| find(dir, identity, issuer));
    let found = found.collect::<Result<Vec<_>, _>>()?;
    let mut all = vec![match own {
        Some(own) => Present::Kept(ca, own.not_after),
        None if found.iter().any(Option::is_some) => {
            return Err(CertError::NoCa { dir: dir.to_path_buf(), path: ca.certificate });
        }
        None => Present::Made(create_ca(dir, cluster, Validity::of_ca(now))?),
    }];
    for (identity, found) in identities.iter().zip(found) {
        all.push(match found {
            Some(kept) => kept,
            None => Present::Made(issue(dir, dir, identity, validity)?),
        });
    }
    Ok(all)
}

/// Checks that no two certificates share a file name.
fn check_names(dir: &Path, identities: &[Identity]) -> Result<(), CertError> {
    let ca = dir.join(CA_CERTIFICATE);
    let mut holders = VecMap::from([(ca, "the CA".to_owned())]);
    for identity in identities {
        let path = paths_of(dir, name_of(identity)).certificate;
        if let Some(holder) = holders.insert(path.clone(), identity.to_string()) {
            return Err(CertError::Taken { path, holder, identity: Box::new(identity.clone()) });
        }
    }
    Ok(())
}

/// Looks up the certificate of `identity`. Fails if only one of certificate and key exists, or if the holder or issuer is wrong.
fn find(
    dir: &Path,
    identity: &Identity,
    issuer: Option<&str>,
) -> Result<Option<Present>, CertError> {
    let paths = paths_of(dir, name_of(identity));
    match (paths.certificate.exists(), paths.key.exists()) {
        (false, false) => return Ok(None),
        (true, true) => {}
        (true, false) => return Err(CertError::Exists { path: paths.certificate }),
        (false, true) => return Err(CertError::Exists { path: paths.key }),
    }
    let found = show(&paths.certificate)?;
    if found.identity.as_ref() != Some(identity) {
        let holder = found.identity.map_or(found.subject, |identity| identity.to_string());
        let identity = Box::new(identity.clone());
        return Err(CertError::Taken { path: paths.certificate, holder, identity });
    }
    if issuer.is_some_and(|issuer| issuer != found.issuer) {
        let problem =
            "another CA than the one beside it has issued it; remove it and its key".to_owned();
        return Err(CertError::Content { path: paths.certificate, problem });
    }
    Ok(Some(Present::Kept(paths, found.not_after)))
}
