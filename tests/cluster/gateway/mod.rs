//! The HTTP gateway, through a client that can also send broken requests.

mod audit;
mod certificates;
mod changes;
mod data;
mod edits;
mod fairness;
mod limits;
mod logins;
mod proxy;
mod quotas;
mod sessions;
mod types;
mod updates;
mod waiting;

use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

use crate::harness::{Cli, Cluster, Outcome, PATIENCE, until};

const KEYS: &str = "/v1/keyspaces/default/keys";

/// The settings for the files of `atoll cert gateway`.
const TLS: &str = "certificate = 'certs/gateway.crt'\nkey = 'certs/gateway.key'\n";

/// The settings that add the other two gateways.
const CACHES: &str = "redis = '127.0.0.1:0'\nmemcached = '127.0.0.1:0'\n";

/// One gateway, and the password to send.
#[derive(Clone)]
pub(crate) struct Gateway {
    pub(crate) address: String,
    pub(crate) password: Option<String>,
}

#[derive(Debug)]
pub(crate) struct Response {
    pub(crate) status: u16,
    head: String,
    pub(crate) body: Vec<u8>,
}

pub(crate) async fn atoll(cli: &Cli, line: &str) -> Outcome {
    cli.ok(&line.split(' ').collect::<Vec<_>>()).await
}

/// The address of the first node's listener for `scheme`.
async fn listener(cluster: &Cluster, scheme: &str) -> String {
    let listeners = cluster.client().await.listeners().await.unwrap().remove(0).told.unwrap();
    listeners.into_iter().find(|listener| listener.name == scheme).unwrap().address
}

/// Sends a Redis or memcached command, and returns the first line of its reply; an empty one if the connection is closed.
async fn command(stream: &mut TcpStream, line: &str) -> String {
    let mut reply = String::new();
    if stream.write_all(format!("{line}\r\n").as_bytes()).await.is_ok() {
        drop(
            tokio::time::timeout(PATIENCE, BufReader::new(stream).read_line(&mut reply))
                .await
                .unwrap(),
        );
    }
    reply.trim_end().to_owned()
}

impl Gateway {
    /// Restarts the first node with a gateway that has these `settings`, and creates a password for `app`.
    pub(crate) async fn enable(cluster: &mut Cluster, settings: &str) -> Self {
        Self::enable_on(cluster, 0, settings).await.login(&cluster.cli(), "app").await
    }

    async fn enable_on(cluster: &mut Cluster, node: usize, settings: &str) -> Self {
        let id = cluster.members[node].id.clone();
        let config = std::fs::read_to_string(cluster.config(&id)).unwrap();
        cluster.write(
            &format!("{id}.toml"),
            format!("{config}\n[gateway]\nhttp = '127.0.0.1:0'\n{settings}"),
        );
        assert!(cluster.stop(node).await.success());
        cluster.restart(node).await;
        cluster.connected().await;
        Self::of(&cluster.cli(), node).await
    }

    /// Logs in to the Redis gateway at `address` with the same password; an error is the refusal.
    async fn redis(&self, address: &str) -> Result<TcpStream, String> {
        let mut stream = TcpStream::connect(address).await.unwrap();
        let reply =
            command(&mut stream, &format!("AUTH {}", self.password.as_ref().unwrap())).await;
        if reply == "+OK" { Ok(stream) } else { Err(reply) }
    }

    /// The head of an HTTP/2 request.
    fn http2(&self, method: &str, path: &str) -> hyper::Request<()> {
        let request =
            hyper::Request::builder().method(method).uri(format!("http://atoll{path}?timeout=30"));
        request
            .header("authorization", format!("Bearer {}", self.password.as_ref().unwrap()))
            .body(())
            .unwrap()
    }

    pub(crate) async fn of(cli: &Cli, node: usize) -> Self {
        let address = until("the gateway is open", async || {
            let status = atoll(cli, "status -o json").await.json();
            let url = status["nodes"][node]["http"].as_str().ok_or_else(|| status.to_string())?;
            Ok(url.split_once("://").unwrap().1.to_owned())
        });
        Self { address: address.await, password: None }
    }

    pub(crate) async fn login(&self, cli: &Cli, name: &str) -> Self {
        let created = atoll(cli, &format!("password create {name}")).await;
        self.with_password(Some(created.text().trim()))
    }

    pub(crate) fn with_password(&self, password: Option<&str>) -> Self {
        Self { password: password.map(str::to_owned), ..self.clone() }
    }

    async fn connect(&self) -> TcpStream {
        TcpStream::connect(&self.address).await.unwrap()
    }

    /// The head of a request. `lines` has the method and path, and then any headers.
    fn head(&self, lines: &str) -> String {
        let mut lines: Vec<_> = lines.lines().map(str::to_owned).collect();
        let is_data = lines[0].contains(" /v1/keyspaces/") && lines[0].matches('/').count() > 3;
        if is_data && !lines[0].ends_with("/indexes") {
            lines.push("Atoll-Timeout: 30s".to_owned());
        }
        lines[0] += " HTTP/1.1";
        if !lines.iter().any(|line| line.starts_with("Host:")) {
            lines.push("Host: atoll".to_owned());
        }
        lines.extend(
            self.password.iter().map(|password| format!("Authorization: Bearer {password}")),
        );
        lines.join("\r\n") + "\r\n\r\n"
    }

    pub(crate) async fn send(&self, lines: &str, body: impl AsRef<[u8]>) -> Response {
        self.send_on(&mut self.connect().await, lines, body.as_ref()).await
    }

    async fn send_on(
        &self,
        stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
        lines: &str,
        body: &[u8],
    ) -> Response {
        let head = self.head(&format!("{lines}\nContent-Length: {}", body.len()));
        stream.write_all(&[head.as_bytes(), body].concat()).await.unwrap();
        Response::read(stream).await
    }

    async fn get(&self, path: &str) -> Response {
        self.send(&format!("GET {path}"), "").await
    }

    /// Waits until the password has the given effect.
    pub(crate) async fn answers(&self, status: u16) {
        until("the node has the current passwords", async || {
            let response = self.get("/v1/keyspaces").await;
            if response.status == status { Ok(()) } else { Err(response.head) }
        })
        .await;
    }
}

impl Response {
    async fn read(stream: &mut (impl AsyncRead + Unpin)) -> Self {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            head.push(
                tokio::time::timeout(PATIENCE, stream.read_u8()).await.unwrap().unwrap().into(),
            );
        }
        let mut response = Self { status: head[9..12].parse().unwrap(), head, body: Vec::new() };
        response.body = vec![0; response.header("content-length").parse().unwrap_or(0)];
        stream.read_exact(&mut response.body).await.unwrap();
        response
    }

    /// Empty if there is none.
    pub(crate) fn header(&self, name: &str) -> &str {
        let mut headers = self.head.lines().filter_map(|line| line.split_once(": "));
        headers.find(|(other, _)| other.eq_ignore_ascii_case(name)).unwrap_or_default().1
    }

    pub(crate) fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap()
    }

    #[track_caller]
    pub(crate) fn is(self, status: u16) -> Self {
        assert_eq!(self.status, status, "{}{}", self.head, String::from_utf8_lossy(&self.body));
        self
    }

    /// Asserts a problem of this `code` that has written nothing.
    #[track_caller]
    pub(crate) fn refused(self, status: u16, code: &str) -> Self {
        let response = self.is(status);
        assert_eq!(response.header("content-type"), "application/problem+json");
        assert_eq!(response.json()["code"], code);
        assert_eq!(response.json()["may_have_applied"], false);
        response
    }
}
