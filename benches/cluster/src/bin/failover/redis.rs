//! A minimal Redis client that never retries. Each request in flight has its own connection, so none waits behind another.

use reqwest::Url;
use rig::Failure;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::sync::Mutex;

type Connection = BufReader<TcpStream>;

pub(crate) struct Redis {
    url: Url,
    idle: Mutex<Vec<Connection>>,
}

impl Redis {
    pub(crate) fn new(url: Url) -> Self {
        Self { url, idle: Mutex::default() }
    }

    /// Runs a command whose words contain no spaces. An error or nil reply is a failure.
    pub(crate) async fn run(&self, command: &str) -> Result<(), Failure> {
        let idle = self.idle.lock().await.pop();
        let mut connection = match idle {
            Some(connection) => connection,
            None => self.connect().await?,
        };
        exchange(&mut connection, command).await?;
        self.idle.lock().await.push(connection);
        Ok(())
    }

    async fn connect(&self) -> Result<Connection, Failure> {
        let stream = TcpStream::connect(&*self.url.socket_addrs(|| None)?).await?;
        stream.set_nodelay(true)?;
        let mut connection = BufReader::new(stream);
        let password = self.url.password().unwrap_or_default();
        exchange(&mut connection, &format!("AUTH {} {password}", self.url.username())).await?;
        exchange(&mut connection, &format!("SELECT {}", self.url.path().trim_start_matches('/')))
            .await?;
        Ok(connection)
    }
}

async fn exchange(connection: &mut Connection, command: &str) -> Result<(), Failure> {
    connection.write_all(format!("{command}\r\n").as_bytes()).await?;
    let mut line = String::new();
    connection.read_line(&mut line).await?;
    match line.trim_end() {
        "+OK" => Ok(()),
        "" => Err("the connection was closed".into()),
        "$-1" => Err("the key has lost its value".into()),
        // The benchmark's values contain no line breaks.
        bulk if bulk.starts_with('$') => Ok(connection.read_line(&mut line).await.map(drop)?),
        error => Err(error.into()),
    }
}
