//! One process of Redis with mutual TLS, which syncs its log before it answers a write.

use std::ffi::OsStr;
use std::path::Path;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use redis::aio::MultiplexedConnection;
use redis::{AsyncConnectionConfig, Client, ClientTlsConfig, TlsCertificates, cmd};
use rig::{Asked, Asker, Failure, Loop, group, key};
use rustix::process::Pid;
use tokio::process::Command;

use crate::Arguments;
use crate::compare::{Clients, Service};
use crate::server::{Servers, free_ports};

/// A running Redis.
pub(crate) struct Redis {
    pub(crate) servers: Servers,
    client: Client,
    clients: Vec<Clients<RedisAsker>>,
}

/// Asks over a connection that its clones share.
#[derive(Clone)]
pub(crate) struct RedisAsker(MultiplexedConnection);

impl Redis {
    /// Starts one, with its data in `dir`, which must not exist.
    pub(crate) async fn start(binary: &OsStr, dir: &Path) -> Result<Self, Failure> {
        std::fs::create_dir(dir)?;
        let ([port], certificates) = (free_ports()?, write_certificates(dir)?);
        let mut command = Command::new(binary);
        command
            .arg("--dir")
            .arg(dir)
            .args(["--bind", "127.0.0.1", "--port", "0", "--tls-port", &port.to_string()])
            .args(["--tls-ca-cert-file", "ca.crt", "--tls-cert-file", "own.crt"])
            .args(["--tls-key-file", "own.key", "--save", ""])
            .args(["--appendonly", "yes", "--appendfsync", "always"]);
        let mut servers = Servers::default();
        servers.spawn(&mut command, &dir.join("redis.log"))?;
        let client = Client::build_with_tls(format!("rediss://127.0.0.1:{port}"), certificates)?;
        servers.wait_for(async || connect(&client).await).await?;
        Ok(Self { servers, client, clients: Vec::new() })
    }
}

async fn connect(client: &Client) -> Result<RedisAsker, Failure> {
    let config = AsyncConnectionConfig::new().set_response_timeout(None);
    Ok(RedisAsker(client.get_multiplexed_async_connection_with_config(&config).await?))
}

/// Writes a CA and one certificate for both sides.
fn write_certificates(dir: &Path) -> Result<TlsCertificates, Failure> {
    let mut params = CertificateParams::new(Vec::new())?;
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.distinguished_name.push(DnType::CommonName, "authority");
    let (authority, key) =
        (CertifiedIssuer::self_signed(params, KeyPair::generate()?)?, KeyPair::generate()?);
    let own = CertificateParams::new(["127.0.0.1".to_owned()])?.signed_by(&key, &authority)?;
    let write = |file, pem: String| std::fs::write(dir.join(file), &pem).map(|()| pem.into_bytes());
    let client = ClientTlsConfig {
        client_cert: write("own.crt", own.pem())?,
        client_key: write("own.key", key.serialize_pem())?,
    };
    Ok(TlsCertificates {
        client_tls: Some(client),
        root_cert: Some(write("ca.crt", authority.pem())?),
    })
}

impl Service for Redis {
    const NAME: &str = "Redis";

    type Asker = RedisAsker;

    fn pids(&self) -> Result<Vec<Pid>, Failure> {
        self.servers.pids()
    }

    async fn prepare(
        &mut self,
        lap: &Loop,
        _: &Arguments,
    ) -> Result<&mut [Clients<RedisAsker>], Failure> {
        let mut pool = Vec::new();
        for _ in 0..lap.askers {
            pool.push(connect(&self.client).await?);
        }
        lap.fill(&mut pool).await?;
        let shared = vec![connect(&self.client).await?; pool.len()];
        self.clients =
            vec![("a connection each".to_owned(), pool), ("slow pipe client".to_owned(), shared)];
        Ok(&mut self.clients)
    }
}

impl Asker for RedisAsker {
    async fn ask(&mut self, lap: &Loop, number: u64) -> Result<(), Failure> {
        let (key, to) = (key(number), &mut self.0);
        match lap.asked {
            Asked::Put => Ok(cmd("SET").arg(key).arg(lap.value(number)).exec_async(to).await?),
            Asked::PutInGroup => Ok(cmd("HSET")
                .arg(group(number))
                .arg(key)
                .arg(lap.value(number))
                .exec_async(to)
                .await?),
            Asked::Get => {
                let found: Option<Vec<u8>> = cmd("GET").arg(key).query_async(to).await?;
                lap.check_found(number, found.iter().len())
            }
            Asked::Scan => {
                let found: Vec<Vec<u8>> = cmd("HGETALL").arg(group(number)).query_async(to).await?;
                lap.check_found(number, found.len() / 2)
            }
        }
    }
}
