//! Gets over one HTTP/1.1 or Redis connection, without retries.

use std::net::SocketAddr;

use rig::Failure;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

pub(crate) const KEYSPACE: &str = "shared";
pub(crate) const DATABASE: &str = "9";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Protocol {
    Http,
    Redis,
}

/// One client name at one gateway.
#[derive(Clone)]
pub(crate) struct Login {
    pub(crate) protocol: Protocol,
    pub(crate) address: SocketAddr,
    pub(crate) password: String,
}

pub(crate) struct Connection<'a> {
    login: &'a Login,
    stream: BufReader<TcpStream>,
}

impl Login {
    pub(crate) async fn connect(&self) -> Result<Connection<'_>, Failure> {
        let stream = TcpStream::connect(self.address).await?;
        stream.set_nodelay(true)?;
        let mut connection = Connection { login: self, stream: BufReader::new(stream) };
        if self.protocol == Protocol::Redis {
            for command in [format!("AUTH {}\r\n", self.password), format!("SELECT {DATABASE}\r\n")]
            {
                connection.stream.write_all(command.as_bytes()).await?;
                let reply = connection.line().await?;
                if reply != "+OK" {
                    return Err(reply.into());
                }
            }
        }
        Ok(connection)
    }
}

impl Connection<'_> {
    /// Sends `count` gets of `key` in a pipeline.
    pub(crate) async fn send(&mut self, key: &str, count: usize) -> Result<(), Failure> {
        let request = match self.login.protocol {
            Protocol::Redis => format!("GET {key}\r\n"),
            Protocol::Http => format!(
                "GET /v1/keyspaces/{KEYSPACE}/keys/{key} HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {}\r\n\r\n",
                self.login.password
            ),
        };
        Ok(self.stream.write_all(request.repeat(count).as_bytes()).await?)
    }

    /// Reads one response, and returns whether it has a value.
    pub(crate) async fn receive(&mut self) -> Result<bool, Failure> {
        let mut line = self.line().await?;
        let has_value = line.starts_with('$') || line.starts_with("HTTP/1.1 200");
        let mut length = match line.strip_prefix('$') {
            Some(bytes) => bytes.parse::<usize>()? + "\r\n".len(),
            None => 0,
        };
        while self.login.protocol == Protocol::Http && !line.is_empty() {
            line = self.line().await?;
            length = line.strip_prefix("content-length: ").map_or(Ok(length), str::parse)?;
        }
        self.stream.read_exact(&mut vec![0; length]).await?;
        Ok(has_value)
    }

    async fn line(&mut self) -> Result<String, Failure> {
        let mut line = String::new();
        match self.stream.read_line(&mut line).await? {
            0 => Err("the connection was closed".into()),
            _ => Ok(line.trim_end().to_owned()),
        }
    }
}
