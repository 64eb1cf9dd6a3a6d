//! HTTP and Redis requests, each on its own connection. They return errors, because nodes restart during an upgrade.

use atoll_launcher::PATIENCE;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::Result;
use crate::programs::Output;

/// Sends `METHOD PATH [BODY]`. It uses HTTP/1.0, so that the response is not chunked.
pub(crate) async fn http(address: &str, token: &str, line: &str) -> Result<Output> {
    let (method, rest) = line.split_once(' ').ok_or("expected METHOD PATH [BODY]")?;
    let (path, body) = rest.split_once(' ').unwrap_or((rest, ""));
    let request = format!(
        "{method} {path} HTTP/1.0\r\nHost: {address}\r\nAuthorization: Bearer {token}\r\n\
         Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    let response = exchange(address, &request).await?;
    let (head, body) = response.split_once("\r\n\r\n").ok_or("incomplete HTTP response")?;
    let code = head.split(' ').nth(1).unwrap_or_default().parse()?;
    Ok(Output { code, body: body.to_owned(), stderr: String::new() })
}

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
