//! One SRT caller that plays. An edge admits it and supplies its transport stream; this only carries that.

use std::net::SocketAddr;

use base::{ClientRequest, Reason, Refusal};
use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use srt::Socket;

use super::Shared;
use super::stream_id::StreamId;

/// Receiver of players: an edge.
pub trait Plays: Send + Sync + 'static {
    /// Admits a player and returns its stream, or counts its refusal. Cancelled when the player leaves.
    fn admit(
        &self,
        request: PlayRequest,
    ) -> BoxFuture<'_, Result<BoxStream<'static, Bytes>, Refusal>>;

    /// Whether players may use stream names that are no room names.
    fn accepts_any_name(&self) -> bool;
}

/// A caller wants to play.
pub struct PlayRequest {
    /// Its room and credentials.
    pub id: StreamId,
    /// Its address.
    pub peer: SocketAddr,
    /// The rest, for the back-end.
    pub client: ClientRequest,
}

pub(super) async fn run(shared: &Shared, socket: &Socket, id: &str) {
    tokio::select! {
        () = shared.shutdown.cancelled() => {}
        _ = socket.closed() => {}
        played = play(shared, socket, id) => {
            played.unwrap_or_else(|refusal| shared.log(&refusal, "playback refused"));
        }
    }
}

async fn play(shared: &Shared, socket: &Socket, id: &str) -> Result<(), Refusal> {
    let count = |refusal: &Refusal| shared.entrance.count_refusal(refusal);
    let why = "SRT playback is off on this node; it needs srt.play and the edge role";
    let edge =
        shared.edge.get().ok_or_else(|| Refusal::new(Reason::Playback, why)).inspect_err(count)?;
    let parsed = StreamId::parse_any(id, shared.default_room.as_ref(), edge.accepts_any_name());
    let (id, path) = parsed.inspect_err(count)?;
    let client = ClientRequest { path, agent: "SRT".to_owned(), ..ClientRequest::default() };
    let mut stream = edge.admit(PlayRequest { id, peer: socket.peer(), client }).await?;
    while let Some(bytes) = stream.next().await
        && socket.send(bytes).await.is_ok()
    {}
    drop(stream);
    socket.flush().await;
    Ok(())
}
