//! Turns the options about the store into the plan's target.

use atoll_client::{Level, ProfileFile, find_profile};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use super::args::TargetArgs;
use super::setup::PlanOptions;
use crate::endpoint::{Endpoint, Protocol, TlsFiles};
use crate::error::Error;
use crate::plan::{Answers, Pace, Target, Writes};

/// The default number of connections in an open loop: enough for 10 000 requests per second that take 25 ms.
const CONNECTIONS: u64 = 256;

/// The open files that a process asks for: what most systems allow without privileges.
const FILES_WANTED: u64 = 65_536;

/// Returns the target, and the profile's default level. With `--target`, a profile is used only if it is named, and only for
/// questions about the nodes.
pub(super) fn resolve(options: &PlanOptions<'_>) -> Result<(Target, Option<Level>), Error> {
    let args = options.target;
    let endpoints: Vec<Endpoint> =
        args.urls.iter().map(|url| endpoint(url)).collect::<Result<_, _>>()?;
    let is_native = args.answers == Answers::Cluster && endpoints.is_empty();
    let profile = (is_native || args.profile.is_some())
        .then(|| find_profile(args.profile.as_deref()))
        .transpose()?;
    let file = profile.as_deref().map(ProfileFile::load).transpose()?.filter(|_| is_native);
    let agents =
        options.spread.processes.saturating_mul(options.part.shard.map_or(1, |shard| shard.count));
    let connections = match (args.connections, options.pace) {
        (Some(given), _) => given.into(),
        (None, Pace::Closed { callers }) => callers.div_ceil(agents.max(1)).min(u16::MAX.into()),
        (None, Pace::Open { .. }) => CONNECTIONS,
    };
    let hosts = endpoints.iter().map(|endpoint| endpoint.url().authority().to_owned());
    let target = Target {
        profile: profile.map(|path| std::path::absolute(&path).unwrap_or(path)).unwrap_or_default(),
        keyspace: args.keyspace.clone(),
        dcs: hosts.chain(args.client_dc.iter().cloned()).collect(),
        deadline_seconds: args
            .deadline
            .or(file.as_ref().and_then(|file| file.deadline))
            .map(|span| span.as_secs_f64()),
        answers: args.answers,
        connections,
        endpoints,
        tls: TlsFiles {
            ca: args.tls_ca.clone(),
            certificate: args.tls_cert.clone(),
            key: args.tls_key.clone(),
        },
    };
    Ok((target, file.and_then(|file| file.level)))
}

/// The options that `target` would ignore, and names that occur twice.
pub(super) fn problems(options: &PlanOptions<'_>, target: &Target) -> Vec<String> {
    let TargetArgs { keyspace, urls, .. } = options.target;
    let is_redis = target.protocol() == Some(Protocol::Redis);
    let candidates = [
        (
            target.endpoints.iter().any(|endpoint| Some(endpoint.protocol()) != target.protocol()),
            "--target: use either Redis or HTTP in one run, and `compare` two runs",
        ),
        (
            target.tls != TlsFiles::default() && !target.endpoints.iter().all(Endpoint::uses_tls),
            "the --tls options need rediss:// or https:// in --target",
        ),
        (
            is_redis && keyspace != "default",
            "--keyspace: Redis has numbered databases; end the URL with the number",
        ),
        (
            is_redis && !options.workload.levels.is_empty(),
            "--level: Redis has no consistency levels; omit it",
        ),
        (
            is_redis && options.choice.writes == Writes::Blind,
            "--blind: Redis has no siblings; omit it",
        ),
    ];
    let option = if urls.is_empty() { "--client-dc" } else { "--target" };
    let repeated = target
        .dcs
        .iter()
        .enumerate()
        .filter(|(place, dc)| target.dcs.iter().take(*place).any(|other| other == *dc));
    let problems =
        candidates.into_iter().filter(|(applies, _)| *applies).map(|(_, text)| text.to_owned());
    problems.chain(repeated.map(|(_, dc)| format!("{option}: `{dc}` is named twice"))).collect()
}

/// Raises the limit on open files, which child processes inherit. If that fails, connecting reports the limit.
pub(super) fn allow_many_connections() {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let wanted = maximum.map_or(FILES_WANTED, |most| most.min(FILES_WANTED));
    let _ = setrlimit(
        Resource::Nofile,
        Rlimit { current: current.map(|now| now.max(wanted)), maximum },
    );
}

fn endpoint(url: &str) -> Result<Endpoint, Error> {
    let mut endpoint = Endpoint::try_from(url.to_owned()).map_err(Error::usage)?;
    let variable = std::env::var("LOADGEN_PASSWORD").ok().filter(|text| !text.is_empty());
    endpoint.login.password = endpoint.login.password.or(variable);
    Ok(endpoint)
}
