//! The ledger for other nodes: answers the requests on their events streams.
//!
//! In: streams of kind `Events`. Out: answers, each as soon as it is there. At most
//! [`MAX_IN_FLIGHT`] requests of a stream are open; a peer that asks on waits. A message that cannot be
//! read ends its stream, nothing else.

use std::sync::Arc;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use wire::events::{
    MAX_IN_FLIGHT, MAX_REQUEST_BYTES, Refusal, Request, RequestFrame, Response, ResponseFrame,
};
use wire::service::Serving;
use wire::version::V0_3;
use wire::{Peer, Service, Stream, StreamKind};

use crate::Store;

/// Serves a [`Store`] to the cluster.
#[derive(Debug)]
pub struct LedgerService {
    store: Store,
}

impl LedgerService {
    /// Serves `store`.
    #[must_use]
    pub fn new(store: Store) -> Self {
        Self { store }
    }

    async fn respond(&self, peer: &Peer, request: Request) -> Result<Response, Refusal> {
        let refusal = if peer.version() >= V0_3 { Refusal::Forbidden } else { Refusal::Invalid };
        peer.authorize(&request).map_err(|denied| refusal(denied.to_string()))?;
        self.store.handle(peer.node(), request).await
    }

    async fn serve_requests(&self, peer: &Peer, stream: Stream) -> Result<(), wire::Error> {
        let (mut sender, mut receiver) = stream.both()?;
        let mut open = FuturesUnordered::new();
        let mut is_ended = false;
        while !is_ended || !open.is_empty() {
            tokio::select! {
                biased;
                Some(response) = open.next(), if !open.is_empty() => {
                    sender.write_message(&response).await?;
                }
                request = receiver.read_message::<RequestFrame>(MAX_REQUEST_BYTES),
                    if !is_ended && open.len() < MAX_IN_FLIGHT =>
                {
                    match request? {
                        Some(RequestFrame { id, request }) => open.push(async move {
                            ResponseFrame { id, result: self.respond(peer, request).await }
                        }),
                        None => is_ended = true,
                    }
                }
            }
        }
        sender.finish();
        Ok(())
    }
}

impl Service for LedgerService {
    fn kinds(&self) -> &'static [StreamKind] {
        &[StreamKind::Events]
    }

    fn serve(self: Arc<Self>, peer: Arc<Peer>, stream: Stream) -> Serving {
        Box::pin(async move {
            if let Err(error) = self.serve_requests(&peer, stream).await {
                tracing::debug!(node = %peer.node(), %error, "events stream ended");
            }
        })
    }
}
