//! An HTTP server that nodes post JSON objects to: the back-end of webhooks, a receiver of traces.

use std::net::SocketAddr;

use anyhow::Result;
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;

use crate::addr;

/// Requests that the test has not taken yet; the next one waits.
const QUEUE: usize = 64;

/// Starts a server that answers with the status and body of `answer`. Returns its address, and head and body of each
/// request.
///
/// # Errors
/// If it cannot listen.
pub async fn start(
    mut answer: impl FnMut(&Value) -> (u16, &'static str) + Send + 'static,
) -> Result<(SocketAddr, mpsc::Receiver<(String, Value)>)> {
    let listener = TcpListener::bind((addr::fresh(), 0)).await?;
    let address = listener.local_addr()?;
    let (sender, requests) = mpsc::channel(QUEUE);
    tokio::spawn(async move {
        while let Ok((mut socket, _)) = listener.accept().await {
            let Some(request) = read(&mut socket).await else { continue };
            let (status, body) = answer(&request.1);
            let response =
                format!("HTTP/1.1 {status} \r\ncontent-length: {}\r\n\r\n{body}", body.len());
            let _ = socket.write_all(response.as_bytes()).await;
            if sender.send(request).await.is_err() {
                return;
            }
        }
    });
    Ok((address, requests))
}

/// Reads until the body is a whole JSON value.
async fn read(socket: &mut TcpStream) -> Option<(String, Value)> {
    let mut bytes = Vec::new();
    while socket.read_buf(&mut bytes).await.ok()? > 0 {
        if let Some((head, body)) = String::from_utf8_lossy(&bytes).split_once("\r\n\r\n")
            && let Ok(body) = serde_json::from_str(body)
        {
            return Some((head.to_owned(), body));
        }
    }
    None
}
