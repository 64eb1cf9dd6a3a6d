//! Redis requests, each on its own connection. They return errors, because nodes restart during an upgrade.

use atoll_launcher::PATIENCE;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::Result;

/// Sends an inline command, and returns the strings and integers of the reply, one per line.
pub(crate) async fn redis(address: &str, database: u16, command: &str) -> Result<String> {
    let replies = exchange(address, &format!("SELECT {database}\r\n{command}\r\nQUIT\r\n")).await?;
    let reply = replies.strip_prefix("+OK\r\n").and_then(|rest| rest.strip_suffix("\r\n+OK\r\n"));
    let reply = reply.filter(|reply| !reply.starts_with('-'));
    let reply = reply.ok_or_else(|| format!("`{command}` failed: {replies:?}"))?;
    let values = reply.lines().filter(|line| !line.starts_with(['*', '$']));
    Ok(values.map(|line| line.trim_start_matches([':', '+'])).collect::<Vec<_>>().join("\n"))
}

/// Sends `request`, and reads until the server closes the connection.
async fn exchange(address: &str, request: &str) -> Result<String> {
    let mut stream = TcpStream::connect(address).await?;
    stream.write_all(request.as_bytes()).await?;
    let mut response = Vec::new();
    tokio::time::timeout(PATIENCE, stream.read_to_end(&mut response)).await??;
    Ok(String::from_utf8_lossy(&response).into_owned())
}
