//! Three etcd members on loopback, with default settings. Writers and the watch use gRPC to the leader.
//!
//! The messages have only the fields that are needed, with the numbers of etcd's `rpc.proto` and `kv.proto`.

use std::net::TcpListener;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use atoll_launcher::{Process, until};
use bytes::{Buf, Bytes, BytesMut};
use prost::Message;
use reqwest::{Client, Response};
use rig::{Failure, key};

use crate::measure::{Consumer, Store, Writer, stamped};

const MEMBERS: usize = 3;

/// A gRPC message follows a compression flag and its length.
const PREFIX_BYTES: usize = 5;

pub(crate) struct Etcd {
    leader: Connection,
    _members: Vec<Process>,
}

/// One HTTP/2 connection, which its clones share.
#[derive(Clone)]
pub(crate) struct Connection {
    client: Client,
    url: String,
}

/// The messages of one response.
struct Replies {
    response: Response,
    buffer: BytesMut,
}

#[derive(Message)]
struct PutRequest {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(bytes = "vec", tag = "2")]
    value: Vec<u8>,
}

#[derive(Message)]
struct ResponseHeader {
    #[prost(uint64, tag = "2")]
    member_id: u64,
}

#[derive(Message)]
struct StatusResponse {
    #[prost(message, required, tag = "1")]
    header: ResponseHeader,
    #[prost(string, tag = "2")]
    version: String,
    #[prost(uint64, tag = "4")]
    leader: u64,
}

#[derive(Message)]
struct WatchRequest {
    #[prost(message, required, tag = "1")]
    create_request: WatchCreateRequest,
}

#[derive(Message)]
struct WatchCreateRequest {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(string, tag = "2")]
    range_end: String,
}

#[derive(Message)]
struct WatchResponse {
    #[prost(message, repeated, tag = "11")]
    events: Vec<Event>,
}

#[derive(Message)]
struct Event {
    #[prost(message, required, tag = "2")]
    kv: KeyValue,
}

#[derive(Message)]
struct KeyValue {
    #[prost(bytes = "bytes", tag = "5")]
    value: Bytes,
}

impl Etcd {
    pub(crate) async fn start(etcd: &Path, dir: &Path) -> Result<Self, Failure> {
        let ports: Vec<TcpListener> =
            (0..2 * MEMBERS).map(|_| TcpListener::bind("127.0.0.1:0")).collect::<Result<_, _>>()?;
        let urls: Vec<String> = ports
            .into_iter()
            .map(|port| Ok(format!("http://{}", port.local_addr()?)))
            .collect::<Result<_, Failure>>()?;
        let (peers, clients) = urls.split_at(MEMBERS);
        let all: Vec<String> =
            peers.iter().enumerate().map(|(number, url)| format!("etcd-{number}={url}")).collect();
        let mut members = Vec::new();
        for (number, (peer, client)) in peers.iter().zip(clients).enumerate() {
            let name = format!("etcd-{number}");
            let mut command = Command::new(etcd);
            command
                .args(["--name", &name, "--initial-cluster", &all.join(",")])
                .args(["--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer])
                .args(["--listen-client-urls", client, "--advertise-client-urls", client])
                .arg("--data-dir")
                .arg(dir.join(&name));
            let member = Process::spawn(&mut command, &dir.join(name + ".log"));
            members.push(member.map_err(|error| {
                format!("cannot start {}: {error}; install etcd, or pass --etcd", etcd.display())
            })?);
        }
        let leader = until("etcd has a leader", async || {
            find_leader(clients).await.map_err(|error| error.to_string())
        })
        .await;
        Ok(Self { leader, _members: members })
    }
}

async fn find_leader(urls: &[String]) -> Result<Connection, Failure> {
    for url in urls {
        let connection = Connection::new(url)?;
        let call =
            tokio::time::timeout(Duration::from_secs(5), connection.call("Maintenance/Status", ()));
        let status: StatusResponse = call.await??.message().await?;
        if status.leader == status.header.member_id {
            println!("etcd {}", status.version);
            return Ok(connection);
        }
    }
    Err("no member is the leader".into())
}

impl Connection {
    fn new(url: &str) -> Result<Self, Failure> {
        Ok(Self {
            client: Client::builder().no_proxy().http2_prior_knowledge().build()?,
            url: url.to_owned(),
        })
    }

    async fn call(&self, method: &str, request: impl Message) -> Result<Replies, Failure> {
        let mut body = Vec::with_capacity(PREFIX_BYTES + request.encoded_len());
        body.push(0);
        body.extend(u32::try_from(request.encoded_len())?.to_be_bytes());
        request.encode(&mut body)?;
        let post = self.client.post(format!("{}/etcdserverpb.{method}", self.url));
        let response = post
            .header("content-type", "application/grpc")
            .header("te", "trailers")
            .body(body)
            .send()
            .await?;
        Ok(Replies { response, buffer: BytesMut::new() })
    }
}

impl Replies {
    async fn message<M: Message + Default>(&mut self) -> Result<M, Failure> {
        loop {
            let end = self
                .buffer
                .get(1..PREFIX_BYTES)
                .map(|mut length| PREFIX_BYTES + length.get_u32() as usize);
            if let Some(end) = end.filter(|end| *end <= self.buffer.len()) {
                return Ok(M::decode(self.buffer.split_to(end).freeze().slice(PREFIX_BYTES..))?);
            }
            match self.response.chunk().await? {
                Some(chunk) => self.buffer.extend_from_slice(&chunk),
                None => {
                    return Err(
                        format!("etcd ended the call: {:?}", self.response.headers()).into()
                    );
                }
            }
        }
    }
}

impl Store for Etcd {
    type Writer = Connection;

    fn writer(&self) -> Connection {
        self.leader.clone()
    }

    async fn follow(&self) -> Result<impl Consumer, Failure> {
        // This range means all keys.
        let create_request =
            WatchCreateRequest { key: "\0".to_owned(), range_end: "\0".to_owned() };
        let mut watch = Connection::new(&self.leader.url)?
            .call("Watch/Watch", WatchRequest { create_request })
            .await?;
        watch.message::<WatchResponse>().await?;
        Ok(watch)
    }
}

impl Writer for Connection {
    async fn put(&mut self, number: u64) -> Result<(), Failure> {
        let mut replies =
            self.call("KV/Put", PutRequest { key: key(number), value: stamped(number) }).await?;
        replies.message::<()>().await?;
        // Dropping an unfinished response would reset its stream.
        replies.response.bytes().await?;
        Ok(())
    }
}

impl Consumer for Replies {
    async fn next(&mut self) -> Result<(Vec<Bytes>, bool), Failure> {
        let WatchResponse { events } = self.message().await?;
        Ok((events.into_iter().map(|event| event.kv.value).collect(), true))
    }
}
