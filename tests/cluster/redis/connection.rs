//! A client for both gateways that hides nothing of their replies.

use std::fmt::{self, Display};

use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::harness::{PATIENCE, until};

pub(super) trait Stream: AsyncRead + AsyncWrite + Unpin {}

impl<S: AsyncRead + AsyncWrite + Unpin> Stream for S {}

pub(crate) struct Connection(BufReader<Box<dyn Stream>>);

/// A RESP value. It is displayed with its type: `+OK`, `*[$text :1 nil$]`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Reply {
    pub(super) head: String,
    pub(super) items: Vec<Reply>,
}

/// The header and body of a response in memcached's binary protocol.
pub(super) struct Packet {
    pub(super) header: Vec<u8>,
    pub(super) body: Vec<u8>,
}

/// Encodes a Redis command. Spaces separate its words, except between backticks.
pub(super) fn encode(command: &str) -> String {
    let mut words = Vec::new();
    for (index, part) in command.split('`').enumerate() {
        if index % 2 == 1 {
            words.push(part);
        } else {
            words.extend(part.split_whitespace());
        }
    }
    let bulks = words.iter().map(|word| format!("${}\r\n{word}\r\n", word.len()));
    format!("*{}\r\n{}", words.len(), String::from_iter(bulks))
}

/// Encodes a request in memcached's binary protocol.
pub(super) fn packet(opcode: u8, key: &str, extras: &[u8], value: &str, cas: u64) -> Vec<u8> {
    let body = [extras, key.as_bytes(), value.as_bytes()].concat();
    let [key_bytes, extras_bytes] =
        [key.len(), extras.len()].map(|length| length.try_into().unwrap());
    let start = [0x80, opcode, 0, key_bytes, extras_bytes, 0, 0, 0];
    let length = u32::try_from(body.len()).unwrap().to_be_bytes();
    [&start[..], &length, b"echo", &cas.to_be_bytes(), &body].concat()
}

impl Connection {
    pub(super) fn over(stream: impl Stream + 'static) -> Self {
        Self(BufReader::new(Box::new(stream)))
    }

    pub(crate) async fn to(address: &str) -> Self {
        let stream = TcpStream::connect(address).await.unwrap();
        stream.set_nodelay(true).unwrap();
        Self::over(stream)
    }

    pub(super) async fn send(&mut self, bytes: impl AsRef<[u8]>) {
        timeout(PATIENCE, self.0.write_all(bytes.as_ref()))
            .await
            .expect("the server reads")
            .unwrap();
        self.0.flush().await.unwrap();
    }

    pub(super) async fn line(&mut self) -> String {
        let mut line = Vec::new();
        timeout(PATIENCE, self.0.read_until(b'\n', &mut line))
            .await
            .expect("the server answers")
            .unwrap();
        text(line.strip_suffix(b"\r\n").expect("the connection stays open"))
    }

    async fn bytes(&mut self, count: usize) -> Vec<u8> {
        let mut bytes = vec![0; count];
        timeout(PATIENCE, self.0.read_exact(&mut bytes))
            .await
            .expect("the server answers")
            .unwrap();
        bytes
    }

    /// Waits until the server closes or resets the connection, and returns what it has sent.
    pub(super) async fn closed(mut self) -> String {
        let mut rest = Vec::new();
        drop(timeout(PATIENCE, self.0.read_to_end(&mut rest)).await.expect("the server closes"));
        text(&rest)
    }

    /// Repeats `request` until the server closes the connection instead of answering with a line.
    pub(super) async fn closes_on(mut self, request: &str) {
        until("the server closes", async || {
            let mut line = String::new();
            if self.0.write_all(request.as_bytes()).await.is_ok() {
                drop(
                    timeout(PATIENCE, self.0.read_line(&mut line))
                        .await
                        .expect("the server answers"),
                );
            }
            if line.is_empty() { Ok(()) } else { Err(line) }
        })
        .await;
    }

    pub(super) async fn reply(&mut self) -> Reply {
        let (line, mut items) = (self.line().await, Vec::new());
        let (kind, length) = line.split_at(1);
        let head = match (kind, length.parse::<usize>()) {
            ("$" | "*", Err(_)) => format!("nil{kind}"),
            ("$" | "=", Ok(length)) => {
                format!("{kind}{}", text(&self.bytes(length + 2).await[..length]))
            }
            ("*" | "~" | "%" | ">", Ok(length)) => {
                for _ in 0..if kind == "%" { 2 * length } else { length } {
                    items.push(Box::pin(self.reply()).await);
                }
                kind.to_owned()
            }
            _ => line,
        };
        Reply { head, items }
    }

    pub(crate) async fn call(&mut self, command: &str) -> Reply {
        self.send(encode(command)).await;
        self.reply().await
    }

    /// Runs lines of the form `COMMAND => REPLY`. In a reply, `…` matches any text.
    pub(super) async fn check(&mut self, dialogue: &str) {
        for line in dialogue.lines() {
            let (command, expected) = line.split_once(" => ").unwrap();
            let reply = self.call(command).await.to_string();
            assert!(fits(&reply, expected), "{:.200}, but the reply is {reply:.500}", line.trim());
        }
    }

    /// Sends `commands` at once, and returns a reply for each.
    pub(super) async fn pipeline(&mut self, commands: &[impl AsRef<str>]) -> Vec<String> {
        self.send(String::from_iter(commands.iter().map(|command| encode(command.as_ref())))).await;
        let mut replies = Vec::new();
        for _ in commands {
            replies.push(self.reply().await.to_string());
        }
        replies
    }

    /// Repeats `command` until it has the `expected` reply.
    pub(crate) async fn becomes(&mut self, command: &str, expected: &str) {
        until(&format!("{command} answers {expected}"), async || {
            let reply = self.call(command).await.to_string();
            if fits(&reply, expected) { Ok(()) } else { Err(reply) }
        })
        .await;
    }

    /// Sends memcached text, and returns all that it causes. In both, ` / ` separates lines.
    pub(super) async fn cache(&mut self, request: &str) -> String {
        self.send(request.replace(" / ", "\r\n") + "\r\nmn\r\n").await;
        let mut lines = Vec::new();
        loop {
            match self.line().await {
                line if line == "MN" => return lines.join(" / "),
                line => lines.push(line),
            }
        }
    }

    pub(super) async fn packet(&mut self) -> Packet {
        let header = self.bytes(24).await;
        let body = self.bytes(u32::from_be_bytes(header[8..12].try_into().unwrap()) as usize).await;
        Packet { header, body }
    }
}

impl Packet {
    pub(super) fn status(&self) -> u16 {
        u16::from_be_bytes([self.header[6], self.header[7]])
    }
}

impl Display for Reply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let items: Vec<_> = self.items.iter().map(Self::to_string).collect();
        if items.is_empty() {
            f.write_str(&self.head)
        } else {
            write!(f, "{}[{}]", self.head, items.join(" "))
        }
    }
}

fn text(bytes: &[u8]) -> String {
    str::from_utf8(bytes).map_or_else(|_| bytes.escape_ascii().to_string(), str::to_owned)
}

fn fits(text: &str, pattern: &str) -> bool {
    let Some((start, pattern)) = pattern.split_once('…') else { return text == pattern };
    text.strip_prefix(start).is_some_and(|rest| {
        (0..=rest.len()).filter_map(|at| rest.get(at..)).any(|end| fits(end, pattern))
    })
}
