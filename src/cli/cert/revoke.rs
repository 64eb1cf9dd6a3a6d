//! `atoll cert revoke` and `atoll cert revoked`.
//!
//! 1. Ask the cluster what is revoked already, and read the file beside the CA.
//! 2. Sign a list with all of it; write it into that file, and into the folders of nodes and applications.
//! 3. Give it to one node, which tells the others.
//!
//! A second run with the same certificates signs nothing, and tells the nodes again.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use atoll_client::{Client, Role};
use atoll_node::control::pki::issue::{self, PemCertificate, Revocation, rfc3339};
use atoll_node::runtime::env::Env;
use atoll_protocol::identity::Identity;
use atoll_protocol::time::WallTime;
use atoll_quic::Revoked;
use clap::{ArgAction, Args};
use serde::Serialize;

use super::inventory::{self, CaLocation, Entry};
use crate::cli::common::{ConnectArgs, ReachArgs, all_told};
use crate::cli::context::connect;
use crate::cli::exit::Error;
use crate::cli::flags::flag;
use crate::cli::layout::{CA, CERTS};
use crate::cli::output::{Align, Columns, Console, NOTHING, ReportFormat};
use crate::cli::revocations::{ask, join};
use crate::cli::source;

/// Have all nodes refuse certificates
#[derive(Debug, Args)]
pub(super) struct RevokeArgs {
    /// Certificate files (PEM)
    #[arg(value_name = "FILE", required_unless_present = "serial")]
    certificates: Vec<PathBuf>,
    /// Hexadecimal serial number of a certificate whose file is lost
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
    let RevokeArgs { certificates, serial, ca_dir, offline, connect: reach } = args;
    let ca_dir: PathBuf = locate(ca_dir, &reach);
    let serials = serial.into_iter().map(|Serial(serial)| serial).collect();
    let wanted = Revocation { certificates, serials };
    let in_file = issue::read_revoked(&ca_dir)?;
    // What is wrong with the certificates shows before anyone is asked.
    let signed = issue::revoke(&ca_dir, &wanted, &in_file, env.wall())?;
    warn_of_predecessors(&ca_dir, &wanted, &signed, env.wall(), console);
    if offline == Tell::NoOne {
        return write(&ca_dir, &signed, console);
    }
    let (client, known) = match find_out(&reach).await {
        Ok(found) => found,
        Err(error) => {
            write(&ca_dir, &signed, console)?;
            console.talk(
                "No node was told. Run this again when the cluster can be reached, or copy revoked.crl beside the CA file of \
                 every node.",
            );
            return Err(error);
        }
    };
    let signed = issue::revoke(&ca_dir, &wanted, &join(&in_file, &known)?, env.wall())?;
    write(&ca_dir, &signed, console)?;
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

fn write(dir: &Path, revoked: &Revoked, console: &mut Console) -> Result<(), Error> {
    let path = issue::write_revoked(dir, revoked)?;
    source::save_revoked(dir, revoked, console);
    console.data(path.display().to_string())
}

/// The CA's directory. The default gives way to the profile's only if it has no CA.
fn locate(dir: PathBuf, connect: &ConnectArgs) -> PathBuf {
    let ca_dir: Option<PathBuf> =
        (dir != Path::new(CERTS) || dir.join(CA).exists()).then(|| dir.clone());
    CaLocation { ca_dir, profile: connect.profile.clone() }.find().unwrap_or(dir)
}

/// A renewal leaves the replaced certificate valid, and a leaked key may belong to that one.
fn warn_of_predecessors(
    ca_dir: &Path,
    wanted: &Revocation,
    revoked: &Revoked,
    now: WallTime,
    console: &mut Console,
) {
    let holders: Vec<Identity> =
        wanted.certificates.iter().filter_map(|path| issue::show(path).ok()?.identity).collect();
    let roots: Vec<PemCertificate> = PemCertificate::read_all(&ca_dir.join(CA)).unwrap_or_default();
    for Entry { path, certificate, .. } in inventory::replaced(ca_dir, console).unwrap_or_default()
    {
        if certificate.summary().identity.as_ref().is_some_and(|holder| holders.contains(holder))
            && certificate.summary().not_after > now
            && revoked.since(certificate.der()).is_none()
            && roots.iter().any(|ca| certificate.is_signed_by(ca))
        {
            console.talk(format!(
                "warning: an earlier certificate of this holder is still valid; revoke it too: {}",
                path.display()
            ));
        }
    }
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
