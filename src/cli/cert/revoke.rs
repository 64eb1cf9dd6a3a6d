//! `atoll cert revoke` and `atoll cert revoked`.
//!
//! 1. Find the earlier certificates of the same holders (`predecessors.rs`), and the CA of each certificate.
//! 2. Ask the cluster what is revoked already, and read the file beside the CA.
//! 3. Sign a list with all of it for each CA; write them into that file, and into the folders of nodes and applications.
//! 4. Give them to one node, which tells the others.
//!
//! A second run with the same certificates signs nothing, and tells the nodes again.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use atoll_client::{Client, Role};
use atoll_node::control::pki::issue::{self, PemCertificate, Revocation, rfc3339};
use atoll_node::runtime::env::Env;
use atoll_protocol::time::WallTime;
use atoll_quic::Revoked;
use clap::{ArgAction, Args};
use serde::Serialize;

use super::inventory::{self, CaLocation, Entry, ROTATION};
use super::predecessors;
use crate::cli::common::{ConnectArgs, ReachArgs, all_told};
use crate::cli::context::connect;
use crate::cli::exit::Error;
use crate::cli::files;
use crate::cli::flags::flag;
use crate::cli::layout::{CA, CA_KEY, CERTS};
use crate::cli::output::{Align, Columns, Console, NOTHING, ReportFormat};
use crate::cli::revocations::{ask, join};
use crate::cli::source;

/// Have all nodes refuse certificates
#[derive(Debug, Args)]
pub(super) struct RevokeArgs {
    /// Certificate files (PEM). The earlier certificates of their holders are revoked too
    #[arg(value_name = "FILE", required_unless_present = "serial")]
    certificates: Vec<PathBuf>,
    /// Hexadecimal serial number of a certificate; revokes only that one
    #[arg(long, value_name = "HEX", value_parser = serial)]
    serial: Vec<Serial>,
    /// Directory with ca.crt and ca.key; revoked.crl is written there. If the default has no CA, the profile's is used
    #[arg(long, value_name = "DIR", default_value = CERTS)]
    ca_dir: PathBuf,
    /// Write revoked.crl without sending it to the nodes
    #[arg(long, action = ArgAction::SetTrue, value_parser = flag(Tell::Nodes, Tell::NoOne))]
    offline: Tell,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// List the certificates that the nodes refuse
#[derive(Debug, Args)]
pub(super) struct RevokedArgs {
    /// Certificate directory, used to look up holder names
    #[arg(long, value_name = "DIR", default_value = CERTS)]
    dir: PathBuf,
    #[command(flatten)]
    reach: ReachArgs,
}

/// A serial number, big-endian.
#[derive(Clone, Debug)]
struct Serial(Vec<u8>);

/// Who learns of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Tell {
    Nodes,
    NoOne,
}

/// What one command revokes.
struct Plan {
    ca_dir: PathBuf,
    /// By the directory of the CA that signs it.
    lists: BTreeMap<PathBuf, Revocation>,
    /// The files of the command line.
    named: Vec<PemCertificate>,
    /// Their predecessors.
    earlier: Vec<Entry>,
    authorities: Vec<(PathBuf, PemCertificate)>,
}

/// A revoked certificate as JSON.
#[derive(Serialize)]
struct RevokedJson {
    serial: String,
    since: String,
    certificate: Option<String>,
}

/// `atoll cert revoke`.
pub(super) async fn revoke(
    args: RevokeArgs,
    env: &Env,
    console: &mut Console,
) -> Result<(), Error> {
    let plan = Plan::new(&args, env.wall(), console)?;
    let in_file = issue::read_revoked(&plan.ca_dir)?;
    // What is wrong with the certificates shows before anyone is asked.
    let signed = plan.sign(&in_file, env.wall())?;
    if args.offline == Tell::NoOne {
        plan.check_unused(&args, None).await?;
        return plan.write(&signed, console);
    }
    let (client, known) = match find_out(&args.connect).await {
        Ok(found) => found,
        Err(error) => {
            plan.check_unused(&args, None).await?;
            plan.write(&signed, console)?;
            console.talk(
                "No node was told. Run this again when the cluster can be reached, or copy revoked.crl beside the CA file of \
                 every node.",
            );
            return Err(error);
        }
    };
    plan.check_unused(&args, Some(&client)).await?;
    let signed = plan.sign(&join(&in_file, &known)?, env.wall())?;
    plan.write(&signed, console)?;
    let (_, nodes) = ask(&client, signed.to_pem()).await?;
    client.close().await;
    let told = nodes.iter().filter(|report| report.told.is_ok()).count();
    console.talk(format!("{told} of {} nodes refuse it now", nodes.len()));
    all_told(nodes.iter().map(|report| (&report.node, report.told.as_ref().err())))
}

/// `atoll cert revoked`.
pub(super) async fn revoked(args: RevokedArgs, console: &mut Console) -> Result<(), Error> {
    let client = connect(&args.reach.connect, Role::Client).await?;
    let (revoked, _) = ask(&client, String::new()).await?;
    client.close().await;
    let names = names(&locate(args.dir, &args.reach.connect), console);
    let entries = revoked.lists().iter().flat_map(|list| list.serials());
    let entries: BTreeMap<&Vec<u8>, &WallTime> = entries.collect();
    let rows = entries.into_iter().map(|(serial, since)| RevokedJson {
        certificate: names.get(&hex::encode(serial)).cloned(),
        serial: hex::encode(serial),
        since: rfc3339(*since),
    });
    if args.reach.output.output == ReportFormat::Json {
        return console.json(&rows.collect::<Vec<_>>());
    }
    let mut table = Columns::new(&[
        ("SERIAL", Align::Left),
        ("SINCE", Align::Left),
        ("CERTIFICATE", Align::Left),
    ]);
    for RevokedJson { serial, since, certificate } in rows {
        table.row([serial, since, certificate.unwrap_or_else(|| NOTHING.to_owned())]);
    }
    console.data(table.render(0))
}

/// A connection to the cluster, and what is revoked there.
async fn find_out(reach: &ConnectArgs) -> Result<(Client, Revoked), Error> {
    let client = connect(reach, Role::Admin).await?;
    let (known, _) = ask(&client, String::new()).await?;
    Ok((client, known))
}

impl Plan {
    fn new(args: &RevokeArgs, now: WallTime, console: &mut Console) -> Result<Self, Error> {
        let given: PathBuf = locate(args.ca_dir.clone(), &args.connect);
        let is_outgoing = given.ends_with(ROTATION) && files::parent(&given).join(CA).exists();
        let ca_dir = if is_outgoing { files::parent(&given) } else { &given }.to_path_buf();
        let read = args.certificates.iter().map(|path| PemCertificate::read(path));
        let named: Vec<PemCertificate> = read.collect::<Result<_, _>>()?;
        let authorities = inventory::authorities(&ca_dir)?;
        let earlier = if authorities.is_empty() {
            Vec::new()
        } else {
            predecessors::find(&ca_dir, &named, now, console)?
        };
        let mut plan = Self { ca_dir, lists: BTreeMap::new(), named, earlier, authorities };
        let mut lists = BTreeMap::<PathBuf, Revocation>::new();
        for Serial(serial) in &args.serial {
            lists.entry(given.clone()).or_default().serials.push(serial.clone());
        }
        for (path, certificate) in args.certificates.iter().zip(&plan.named) {
            let dir = plan.signer(certificate).unwrap_or(&given);
            lists.entry(dir.clone()).or_default().certificates.push(path.clone());
        }
        for Entry { path, certificate, .. } in &plan.earlier {
            let Some(dir) = plan.signer(certificate).filter(|dir| dir.join(CA_KEY).exists()) else {
                let what = format!("the key of the CA that signed {} is not here", path.display());
                return Err(plan.refusal(
                    args,
                    &what,
                    "restore that ca.key, or finish the rotation of the CA",
                ));
            };
            lists.entry(dir.clone()).or_default().certificates.push(path.clone());
        }
        plan.lists = lists;
        Ok(plan)
    }

    /// The directory of the CA that signed `certificate`.
    fn signer(&self, certificate: &PemCertificate) -> Option<&PathBuf> {
        self.authorities.iter().find(|(_, ca)| certificate.is_signed_by(ca)).map(|(dir, _)| dir)
    }

    /// Adds the certificates to the `known` lists.
    fn sign(&self, known: &Revoked, now: WallTime) -> Result<Revoked, Error> {
        let mut lists = self.lists.iter();
        Ok(lists
            .try_fold(known.clone(), |all, (dir, wanted)| issue::revoke(dir, wanted, &all, now))?)
    }

    async fn check_unused(&self, args: &RevokeArgs, client: Option<&Client>) -> Result<(), Error> {
        let location = CaLocation { ca_dir: None, profile: args.connect.profile.clone() };
        let profile = location.profile(None).ok().flatten();
        match predecessors::user(&self.earlier, &self.ca_dir, profile, client).await? {
            Some(user) => Err(self.refusal(
                args,
                &user,
                "deploy the current files first, and repeat the command without --offline",
            )),
            None => Ok(()),
        }
    }

    /// Refuses because of a predecessor, and gives the commands that name each certificate.
    fn refusal(&self, args: &RevokeArgs, what: &str, fix: &str) -> Error {
        let offline = if args.offline == Tell::NoOne { " --offline" } else { "" };
        let command = |certificate: &PemCertificate| {
            let dir = self.signer(certificate).unwrap_or(&self.ca_dir).display();
            format!(
                "atoll cert revoke --serial {} --ca-dir {dir}{offline}",
                certificate.summary().serial
            )
        };
        let mut fixes = vec![fix.to_owned()];
        fixes.extend(
            self.named
                .iter()
                .map(|named| format!("or revoke only the named certificate: {}", command(named))),
        );
        let earlier = self.earlier.iter().map(|entry| &entry.certificate);
        fixes.extend(
            earlier
                .filter(|earlier| self.signer(earlier).is_some())
                .map(|earlier| format!("to revoke an earlier one anyway: {}", command(earlier))),
        );
        let what = format!(
            "nothing was revoked: earlier certificates of a holder are revoked too, but {what}"
        );
        Error::Usage { what, fixes }
    }

    fn write(&self, revoked: &Revoked, console: &mut Console) -> Result<(), Error> {
        let path = issue::write_revoked(&self.ca_dir, revoked)?;
        source::save_revoked(&self.ca_dir, revoked, console);
        for Entry { path, .. } in &self.earlier {
            console.talk(format!(
                "also revoked an earlier certificate of its holder: {}",
                path.display()
            ));
        }
        console.data(path.display().to_string())
    }
}

/// The CA's directory. The default gives way to the profile's only if it has no CA.
fn locate(dir: PathBuf, connect: &ConnectArgs) -> PathBuf {
    let ca_dir: Option<PathBuf> =
        (dir != Path::new(CERTS) || dir.join(CA).exists()).then(|| dir.clone());
    CaLocation { ca_dir, profile: connect.profile.clone() }.find().unwrap_or(dir)
}

/// The holders of current and replaced certificates, by serial number.
fn names(ca_dir: &Path, console: &mut Console) -> BTreeMap<String, String> {
    [inventory::current(ca_dir, console), inventory::replaced(ca_dir, console)]
        .into_iter()
        .flat_map(Result::unwrap_or_default)
        .map(|entry| entry.certificate.summary().clone())
        .map(|summary| {
            (summary.serial, summary.identity.map_or(summary.subject, |id| id.to_string()))
        })
        .collect()
}

/// Reads a serial number as `atoll cert show` and OpenSSL print it.
fn serial(text: &str) -> Result<Serial, String> {
    let digits: String = text.chars().filter(|digit| *digit != ':').collect();
    let digits = digits.strip_prefix("0x").unwrap_or(&digits).trim_start_matches('0');
    let digits = format!("{}{digits}", if digits.len().is_multiple_of(2) { "" } else { "0" });
    match hex::decode(digits) {
        Ok(bytes) if (1..=20).contains(&bytes.len()) => Ok(Serial(bytes)),
        _ => {
            Err("write 1 to 40 hexadecimal digits, as `atoll cert show FILE` prints them"
                .to_owned())
        }
    }
}
