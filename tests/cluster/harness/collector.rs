//! An OpenTelemetry collector that only listens.

use opentelemetry_proto::tonic::collector::metrics::v1::ExportMetricsServiceRequest;
use opentelemetry_proto::tonic::metrics::v1::{Metric, ResourceMetrics};
use prost::Message;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;

/// Takes OTLP over HTTP, one message at a time.
#[derive(Debug)]
pub(crate) struct Collector {
    listener: TcpListener,
}

impl Collector {
    pub(crate) async fn start() -> Self {
        Self { listener: TcpListener::bind("127.0.0.1:0").await.unwrap() }
    }

    /// What `telemetry.otlp` names.
    pub(crate) fn address(&self) -> String {
        format!("http://{}", self.listener.local_addr().unwrap())
    }

    /// The next message with its path, answered with `status`.
    pub(crate) async fn next(&self, status: &str) -> (String, Vec<u8>) {
        let (stream, _) = self.listener.accept().await.unwrap();
        let mut stream = BufReader::new(stream);
        let (mut path, mut length) = (String::new(), 0);
        loop {
            let mut line = String::new();
            stream.read_line(&mut line).await.unwrap();
            let line = line.trim_end().to_ascii_lowercase();
            if let Some(target) = line.strip_prefix("post ") {
                target.split(' ').next().unwrap().clone_into(&mut path);
            } else if let Some(bytes) = line.strip_prefix("content-length: ") {
                length = bytes.parse().unwrap();
            } else if line.is_empty() {
                break;
            }
        }
        let mut body = vec![0; length];
        stream.read_exact(&mut body).await.unwrap();
        let answer = format!("HTTP/1.1 {status}\r\nConnection: close\r\nContent-Length: 0\r\n\r\n");
        stream.write_all(answer.as_bytes()).await.unwrap();
        (path, body)
    }

    /// The next metrics, and the node that they are of.
    pub(crate) async fn metrics(&self) -> (ResourceMetrics, Vec<Metric>) {
        loop {
            let (path, body) = self.next("200 OK").await;
            if path == "/v1/metrics" {
                let message = ExportMetricsServiceRequest::decode(&*body).unwrap();
                let of_node = message.resource_metrics.into_iter().next().unwrap();
                let metrics = of_node.scope_metrics[0].metrics.clone();
                return (of_node, metrics);
            }
        }
    }
}
