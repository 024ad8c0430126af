//! A back-end that takes any request, and keeps them in order.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};

use anyhow::{Context as _, Result};
use testkit::{addr, eventually};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

pub(super) struct Backend {
    pub(super) address: SocketAddr,
    requests: Arc<Mutex<Vec<String>>>,
}

impl Backend {
    /// `respond` gets a request as `METHOD TARGET BODY`, and returns the status with any header lines, and the body.
    pub(super) async fn start(
        respond: impl Fn(&str) -> (String, String) + Send + 'static,
    ) -> Result<Self> {
        let listener = TcpListener::bind((addr::fresh(), 0)).await?;
        let backend = Self { address: listener.local_addr()?, requests: Arc::default() };
        let requests = Arc::clone(&backend.requests);
        tokio::spawn(async move {
            while let Ok((mut socket, _)) = listener.accept().await {
                let Some(request) = read(&mut socket).await else { continue };
                let (head, body) = respond(&request);
                requests.lock().unwrap_or_else(PoisonError::into_inner).push(request);
                let response =
                    format!("HTTP/1.1 {head}\r\ncontent-length: {}\r\n\r\n{body}", body.len());
                let _ = socket.write_all(response.as_bytes()).await;
            }
        });
        Ok(backend)
    }

    pub(super) fn requests(&self) -> Vec<String> {
        self.requests.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Waits until `count` requests contain `words`, and returns the last of them.
    pub(super) async fn receives(&self, words: &str, count: usize) -> Result<String> {
        let nth =
            async || self.requests().into_iter().filter(|it| it.contains(words)).nth(count - 1);
        eventually(words, nth).await.with_context(|| self.requests().join("\n"))
    }
}

async fn read(socket: &mut TcpStream) -> Option<String> {
    let mut bytes = Vec::new();
    while socket.read_buf(&mut bytes).await.ok()? > 0 {
        let text = String::from_utf8_lossy(&bytes);
        let Some((head, body)) = text.split_once("\r\n\r\n") else { continue };
        let length = head
            .to_lowercase()
            .lines()
            .find_map(|it| it.strip_prefix("content-length: ")?.parse().ok());
        if body.len() >= length.unwrap_or(0) {
            return Some(format!("{} {body}", head.split(" HTTP/").next()?));
        }
    }
    None
}
