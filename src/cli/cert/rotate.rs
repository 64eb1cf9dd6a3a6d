//! `atoll cert rotate-ca`: replaces the CA in three steps. The operator deploys the files after each.
//!
//! ```text
//! step     ca.crt     signer   certificates   every node must first
//! start    old, new   old      unchanged      trust the old CA
//! switch   new, old   new      reissued       trust the new CA
//! finish   new        new      unchanged      use no certificate of the old CA
//! ```
//!
//! Invariants
//! - The files of consecutive steps trust each other.
//! - `rotation/` keeps both CAs until the end, so an interrupted step can be repeated.
//! - Other roots in `ca.crt` are kept.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use atoll_node::control::pki::issue::{self, PemCertificate, Validity};
use atoll_protocol::time::WallTime;
use clap::{Args, ValueEnum};

use super::cluster::Cluster;
use super::inventory::{self, CaLocation, Entry, NEW, REPLACED, ROTATION};
use super::readiness::Requirement;
use super::renew;
use crate::cli::exit::Error;
use crate::cli::files::{self, PRIVATE, PUBLIC};
use crate::cli::layout::{self, CA, CA_KEY};
use crate::cli::output::Console;

#[derive(Debug, Args)]
pub(super) struct RotateArgs {
    /// The step to run; deploy the changed files to all nodes and clients before the next one
    step: Step,
    /// Run the step without contacting the cluster; nodes that have missed a step lose contact with it
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    ca: CaLocation,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Step {
    /// Create the new CA, and add it to ca.crt
    Start,
    /// Reissue all certificates with the new CA
    Switch,
    /// Remove the old CA from ca.crt
    Finish,
}

struct Rotation {
    ca_dir: PathBuf,
    old: PemCertificate,
    new: PemCertificate,
}

pub(super) async fn rotate(
    args: &RotateArgs,
    now: WallTime,
    console: &mut Console,
) -> Result<(), Error> {
    let ca_dir: PathBuf = args.ca.find()?;
    let _lock: File = files::lock(&ca_dir)?;
    let rotation =
        ca_dir.join(ROTATION).join(CA).exists().then(|| Rotation::read(&ca_dir)).transpose()?;
    let done: Option<Step> = rotation.as_ref().map(Rotation::last_step).transpose()?.flatten();
    check_order(args.step, done)?;
    let cluster = if args.force {
        Cluster::offline(&ca_dir)?
    } else {
        Cluster::reach(&args.ca, &ca_dir, now, console).await?
    };
    let run = async {
        if args.force {
            console.talk("warning: the nodes were not checked");
        } else if done != Some(args.step) {
            check_nodes(args.step, &ca_dir, rotation.as_ref(), &cluster, console).await?;
        }
        let rotation = rotation.map_or_else(|| prepare(&ca_dir, now), Ok)?;
        match args.step {
            Step::Start => rotation.trust(&[&rotation.old, &rotation.new]),
            Step::Switch => rotation.switch(&cluster, now, console).await,
            Step::Finish => rotation.finish(&cluster, console),
        }
    };
    let result = Box::pin(run).await;
    cluster.close().await;
    result?.iter().try_for_each(|path| console.data(path.display().to_string()))?;
    console.flush()?;
    console.talk(renew::deployment_hint(&ca_dir));
    console.talk(match args.step {
        Step::Start => "When all nodes and clients have the new ca.crt, run: atoll cert rotate-ca switch",
        Step::Switch => "When all nodes and clients have their new certificates, run: atoll cert rotate-ca finish",
        Step::Finish => "That completes the rotation. Back up the new ca.key.",
    });
    Ok(())
}

/// Runs the first step without checking the nodes, and returns the directory of the new CA.
pub(in crate::cli) fn start_rotation(ca_dir: &Path, now: WallTime) -> Result<PathBuf, Error> {
    let rotation = prepare(ca_dir, now)?;
    rotation.trust(&[&rotation.old, &rotation.new])?;
    Ok(inventory::new_ca_dir(ca_dir))
}

fn check_order(step: Step, done: Option<Step>) -> Result<(), Error> {
    match (step, done) {
        (Step::Switch | Step::Finish, None) => {
            Err(out_of_order("no CA rotation is in progress", "start"))
        }
        (Step::Start, Some(Step::Switch)) => {
            Err(out_of_order("the new CA is already in use", "finish"))
        }
        (Step::Finish, Some(Step::Start)) => {
            Err(out_of_order("the old CA is still in use", "switch"))
        }
        _ => Ok(()),
    }
}

async fn check_nodes(
    step: Step,
    ca_dir: &Path,
    rotation: Option<&Rotation>,
    cluster: &Cluster,
    console: &mut Console,
) -> Result<(), Error> {
    let current = PemCertificate::read(&ca_dir.join(CA))?;
    let requirement = match (step, rotation) {
        (Step::Switch, Some(Rotation { new, .. })) => Requirement { trusted: new, retiring: None },
        (Step::Finish, Some(rotation)) => {
            // Deploying cannot help while the folder itself has old certificates.
            rotation.check_switched(cluster, console)?;
            Requirement { trusted: &rotation.new, retiring: Some(&rotation.old) }
        }
        _ => Requirement { trusted: &current, retiring: None },
    };
    requirement.check(cluster, console).await
}

/// Saves the current CA and creates its successor. The current key may be lost.
fn prepare(ca_dir: &Path, now: WallTime) -> Result<Rotation, Error> {
    let key: PathBuf = ca_dir.join(CA_KEY);
    files::create_dir_with(&ca_dir.join(ROTATION), |dir| {
        files::write(&dir.join(CA), PemCertificate::read(&ca_dir.join(CA))?.pem(), PUBLIC)?;
        if key.exists() {
            files::write(&dir.join(CA_KEY), files::read(&key)?, PRIVATE)?;
        }
        issue::create_ca(&dir.join(NEW), &issue::cluster_of(ca_dir)?, Validity::of_ca(now))?;
        Ok(())
    })?;
    Rotation::read(ca_dir)
}

impl Rotation {
    fn read(ca_dir: &Path) -> Result<Self, Error> {
        Ok(Self {
            ca_dir: ca_dir.to_path_buf(),
            old: PemCertificate::read(&ca_dir.join(ROTATION).join(CA))?,
            new: PemCertificate::read(&inventory::new_ca_dir(ca_dir).join(CA))?,
        })
    }

    /// The step that `ca.crt` records. Its first root is the one that signs.
    fn last_step(&self) -> Result<Option<Step>, Error> {
        let roots = PemCertificate::read_all(&self.ca_dir.join(CA))?;
        let position = roots.iter().position(|root| root.der() == self.new.der());
        Ok(position.map(|position| if position == 0 { Step::Switch } else { Step::Start }))
    }

    async fn switch(
        &self,
        cluster: &Cluster,
        now: WallTime,
        console: &mut Console,
    ) -> Result<Vec<PathBuf>, Error> {
        let mut entries: Vec<Entry> = inventory::current(&self.ca_dir, console)?;
        cluster.warn_of_omitted(&self.ca_dir, &entries, console).await;
        cluster.update_app_profiles(console)?;
        entries.retain(|entry| self.is_outdated(entry, cluster));
        let key = files::read(&inventory::new_ca_dir(&self.ca_dir).join(CA_KEY))?;
        files::write(&self.ca_dir.join(CA_KEY), key, PRIVATE)?;
        let changed: Vec<PathBuf> = self.trust(&[&self.new, &self.old])?;
        renew::replace(&self.ca_dir, &entries, cluster, Validity::of_leaf(now), console)?;
        Ok(changed)
    }

    fn check_switched(&self, cluster: &Cluster, console: &mut Console) -> Result<(), Error> {
        let entries: Vec<Entry> = inventory::current(&self.ca_dir, console)?;
        match entries.iter().find(|entry| self.is_outdated(entry, cluster)) {
            Some(entry) => Err(out_of_order(
                &format!("{} is still signed by the old CA", entry.path.display()),
                "switch",
            )),
            None => Ok(()),
        }
    }

    fn finish(&self, cluster: &Cluster, console: &mut Console) -> Result<Vec<PathBuf>, Error> {
        self.check_switched(cluster, console)?;
        let changed: Vec<PathBuf> = self.trust(&[&self.new])?;
        let archive: PathBuf =
            self.ca_dir.join(REPLACED).join(format!("ca-{}", self.old.summary().serial));
        files::create_dir(files::parent(&archive))?;
        fs::rename(self.ca_dir.join(ROTATION), &archive)
            .and_then(|()| fs::remove_dir_all(archive.join(NEW)))
            .map_err(files::failed("move the old CA to", &archive))?;
        Ok(changed)
    }

    /// Whether `entry` is a certificate of the old CA that is still needed.
    fn is_outdated(&self, entry: &Entry, cluster: &Cluster) -> bool {
        !entry.is_ca()
            && entry.revoked.is_none()
            && entry.certificate.is_signed_by(&self.old)
            && !cluster.is_obsolete(entry)
    }

    /// Replaces the two CAs by `roots` in every `ca.crt`, and returns those files.
    fn trust(&self, roots: &[&PemCertificate]) -> Result<Vec<PathBuf>, Error> {
        let mut paths: Vec<PathBuf> =
            layout::certificate_dirs(&self.ca_dir)?.iter().map(|dir| dir.join(CA)).collect();
        paths.retain(|path| path.exists());
        // The CA's own file records the step, so it changes last.
        for path in paths.iter().rev() {
            let mut others: Vec<PemCertificate> = PemCertificate::read_all(path)?;
            others.retain(|root| root.der() != self.old.der() && root.der() != self.new.der());
            let bundle: String =
                roots.iter().copied().chain(&others).map(PemCertificate::pem).collect();
            files::write(path, bundle, PUBLIC)?;
        }
        Ok(paths)
    }
}

fn out_of_order(problem: &str, step: &str) -> Error {
    Error::usage(problem, format!("the next step is: atoll cert rotate-ca {step}"))
}
