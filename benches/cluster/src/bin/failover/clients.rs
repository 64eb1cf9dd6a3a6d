//! One read or write through each of the interfaces under test.

use std::time::Duration;

use atoll_client::Keyspace;
use reqwest::StatusCode;
use rig::{DevCluster, Failure};

use crate::redis::Redis;

pub(crate) const SERIAL: &str = "exact";
const PLAIN: &str = "default";

/// Shorter than the clock step, so that the wrong clock considers every value expired.
const TTL: Duration = Duration::from_secs(3_600);

const VALUE_BYTES: usize = 1_000;

#[derive(Clone, Copy)]
pub(crate) enum Operation {
    Read,
    Write,
}

/// A column of the table. The gateways send even keys to a plain keyspace, and odd keys to a serial one.
pub(crate) enum Interface {
    Sdk(Keyspace),
    Http { client: reqwest::Client, url: String, password: String },
    Redis(Box<[Redis; 2]>),
}

impl Interface {
    pub(crate) const NAMES: [&str; 4] = ["SDK plain", "SDK serial", "HTTP", "Redis"];

    /// In the order of [`Self::NAMES`]. Each SDK column has its own client, which must find the fault by itself.
    pub(crate) async fn connect_all(cluster: &DevCluster) -> Result<[Self; 4], Failure> {
        Ok([
            Self::Sdk(cluster.client().await?.keyspace(PLAIN)),
            Self::Sdk(cluster.client().await?.keyspace(SERIAL)),
            Self::Http {
                client: reqwest::Client::builder()
                    .no_proxy()
                    .retry(reqwest::retry::never())
                    .build()?,
                url: cluster.variable("ATOLL_HTTP").await?,
                password: cluster.variable("ATOLL_PASSWORD").await?,
            },
            Self::Redis(Box::new([
                Redis::new(cluster.variable("ATOLL_REDIS_AVAILABLE").await?.parse()?),
                Redis::new(cluster.variable("ATOLL_REDIS").await?.parse()?),
            ])),
        ])
    }

    /// A read fails if it finds no value.
    pub(crate) async fn request(&self, operation: Operation, key: usize) -> Result<(), Failure> {
        let value = || "v".repeat(VALUE_BYTES);
        let seconds = TTL.as_secs();
        match (self, operation) {
            (Self::Sdk(keyspace), Operation::Read) => {
                if keyspace.get(format!("sdk-{key}")).await?.values().is_empty() {
                    return Err("the key has lost its value".into());
                }
            }
            (Self::Sdk(keyspace), Operation::Write) => {
                keyspace.set(format!("sdk-{key}"), value()).ttl(TTL).await?;
            }
            (Self::Http { client, url, password }, _) => {
                let url =
                    format!("{url}/v1/keyspaces/{}/keys/http-{key}", [PLAIN, SERIAL][key % 2]);
                let request = match operation {
                    Operation::Read => client.get(url),
                    Operation::Write => client.put(format!("{url}?ttl={seconds}s")).body(value()),
                };
                let response = request.bearer_auth(password).send().await?;
                let status = response.status();
                let body = response.text().await?;
                if !status.is_success() && status != StatusCode::MULTIPLE_CHOICES {
                    return Err(format!("{status}: {}", body.trim()).into());
                }
            }
            (Self::Redis(databases), _) => {
                let command = match operation {
                    Operation::Read => format!("GET {key}"),
                    Operation::Write => format!("SET {key} {} EX {seconds}", value()),
                };
                databases[key % 2].run(&command).await?;
            }
        }
        Ok(())
    }
}
