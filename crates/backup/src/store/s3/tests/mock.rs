//! A scripted HTTP server on loopback. It shares the client's thread, so a busy machine delays both alike.

use std::time::Duration;

use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::time::{MissedTickBehavior, interval};

/// A slow link uploads `STEP_BYTES` or downloads one byte per step.
pub(super) const STEP: Duration = Duration::from_millis(10);
pub(super) const STEP_BYTES: usize = 128 << 10;

#[derive(Clone, Copy)]
pub(super) enum Reply<'a> {
    Status(u16, &'a str),
    /// Success over a slow link.
    Slow(&'a str),
    /// Closes the connection in the middle of the response.
    Cut,
    /// Stops in the middle of the response.
    Stall,
    /// Neither reads the body nor responds.
    Silence,
}

pub(super) struct Mock(TcpListener);

impl Mock {
    pub(super) fn new() -> Self {
        let socket = TcpSocket::new_v4().unwrap();
        socket.set_recv_buffer_size(256 << 10).unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        Self(socket.listen(16).unwrap())
    }

    pub(super) fn endpoint(&self) -> String {
        format!("http://{}", self.0.local_addr().unwrap())
    }

    /// Serves `replies` in turn until `client` ends, and returns its result with the heads of its requests.
    pub(super) async fn serve<T>(
        &self,
        replies: &[Reply<'_>],
        client: impl Future<Output = T>,
    ) -> (T, Vec<String>) {
        let mut heads = Vec::new();
        let server = async {
            let mut open = Vec::new();
            for reply in replies {
                let mut stream = BufReader::new(self.0.accept().await.unwrap().0);
                stream.get_ref().set_nodelay(true).unwrap();
                let mut head = String::new();
                while stream.read_line(&mut head).await.unwrap() > "\r\n".len() {}
                let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
                let length = length.map_or(0, |length| length.parse().unwrap());
                heads.push(head);
                respond(&mut stream, length, *reply).await;
                open.push(stream);
            }
            self.0.accept().await
        };
        tokio::select! {
            result = client => (result, heads),
            _ = server => panic!("an unexpected request after {heads:?}"),
        }
    }
}

async fn respond(stream: &mut BufReader<TcpStream>, request_bytes: usize, reply: Reply<'_>) {
    let (status, body, length) = match reply {
        Reply::Status(status, body) => (status, body, body.len()),
        Reply::Slow(body) => (200, body, body.len()),
        Reply::Cut | Reply::Stall => (200, "<", 2),
        Reply::Silence => return,
    };
    let mut steps = interval(STEP);
    steps.set_missed_tick_behavior(MissedTickBehavior::Delay);
    for chunk in vec![0; request_bytes].chunks_mut(STEP_BYTES) {
        steps.tick().await;
        stream.read_exact(chunk).await.unwrap();
    }
    let head = format!(
        "HTTP/1.1 {status} Mock\r\ncontent-length: {length}\r\netag: \"1\"\r\nconnection: close\r\n\r\n"
    );
    stream.write_all(head.as_bytes()).await.unwrap();
    for chunk in body.as_bytes().chunks(if let Reply::Slow(_) = reply { 1 } else { usize::MAX }) {
        stream.write_all(chunk).await.unwrap();
        if let Reply::Slow(_) = reply {
            steps.tick().await;
        }
    }
    if let Reply::Cut = reply {
        stream.shutdown().await.unwrap();
    }
}
