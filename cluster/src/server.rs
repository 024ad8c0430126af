//! Requests that a control node answers over QUIC: requests, watches, Raft.
//!
//! In: streams of other nodes. Out: answers. Requests that need no leader are answered from the view; all others
//! go to the driver, which refuses with a hint when it does not lead. A stream carries one request at a time; a
//! client with more to ask opens more streams.

use std::sync::Arc;
use std::sync::mpsc::SyncSender;

use tokio::sync::oneshot;
use wire::control::{
    MAX_PAGE, MAX_REQUEST_BYTES, Record, Refusal, Request, RequestFrame, Response, ResponseFrame,
    Roles, WatchEvent, WatchRequest,
};
use wire::permissions::Denied;
use wire::service::Serving;
use wire::version::{V0_1, V0_3};
use wire::{Endpoint, NodeId, Peer, Service, Stream, StreamKind};

use crate::driver::RequestId;
use crate::runtime::Call;
use crate::transport::Transport;
use crate::view::View;

/// The answering side of a control node, for clients in the same process and behind streams.
#[derive(Clone)]
pub(crate) struct Core {
    pub(crate) view: Arc<View>,
    pub(crate) calls: SyncSender<Call>,
}

impl Core {
    /// Answers a request of `peer` that is not repeated.
    pub(crate) async fn handle(
        &self,
        peer: &NodeId,
        request: Request,
    ) -> Result<Response, Refusal> {
        self.handle_attempt(None, peer, request).await
    }

    /// Answers an attempt of the request `id`.
    pub(crate) async fn handle_attempt(
        &self,
        id: Option<RequestId>,
        peer: &NodeId,
        request: Request,
    ) -> Result<Response, Refusal> {
        match request {
            Request::Locate { .. }
            | Request::Rooms { .. }
            | Request::Denylist { .. }
            | Request::Records { .. }
            | Request::RecordUsage { .. }
            | Request::Sources { .. }
                if !self.view.is_ready() =>
            {
                Err(Refusal::Unavailable("the control node has no state yet".to_owned()))
            }
            Request::Locate { room } => Ok(Response::Location(self.view.locate(&room))),
            Request::Rooms { after, limit } => {
                let limit = usize::from(limit.min(MAX_PAGE));
                let (revision, rooms) = self.view.rooms(after.as_ref(), limit);
                Ok(Response::Rooms { revision, rooms })
            }
            Request::Sources { digest } => Ok(self.view.sources(digest)),
            Request::Records { room } => {
                let (revision, records) = self.view.records(&room);
                Ok(Response::Records { revision, records })
            }
            Request::RecordUsage { after, limit } => {
                let limit = usize::from(limit.min(MAX_PAGE));
                Ok(Response::RecordUsage(self.view.record_usage(after.as_ref(), limit)))
            }
            Request::Denylist { after, limit } => {
                let limit = usize::from(limit.min(MAX_PAGE));
                Ok(Response::Denylist(self.view.denylist(after.as_ref(), limit)))
            }
            request => {
                let (reply, response) = oneshot::channel();
                let call = Call::Request { id, peer: peer.clone(), request, reply };
                self.calls.try_send(call).map_err(|_| {
                    Refusal::Overloaded("request queue of the control node is full".to_owned())
                })?;
                response.await.map_err(|_| {
                    Refusal::Unavailable("the control node is restarting".to_owned())
                })?
            }
        }
    }
}

/// The service of control, watch and raft streams.
pub(crate) struct ControlService {
    pub(crate) core: Core,
    pub(crate) transport: Arc<Transport>,
    pub(crate) endpoint: Endpoint,
}

impl Service for ControlService {
    fn kinds(&self) -> &'static [StreamKind] {
        &[StreamKind::Control, StreamKind::Watch, StreamKind::Raft]
    }

    fn serve(self: Arc<Self>, peer: Arc<Peer>, stream: Stream) -> Serving {
        Box::pin(async move {
            let served = match stream.kind {
                StreamKind::Control => self.serve_requests(&peer, stream).await,
                StreamKind::Watch => self.serve_watch(&peer, stream).await,
                StreamKind::Raft => {
                    // A voter that cannot keep room records would lose them for all, once it leads.
                    let may_vote = || peer.version() >= V0_1 || !self.core.view.has_records();
                    self.transport.receive(&peer, stream.receiver, may_vote).await;
                    Ok(())
                }
                _ => Ok(()),
            };
            if let Err(error) = served {
                tracing::debug!(node = %peer.node(), %error, "control stream ended");
            }
        })
    }
}

impl ControlService {
    async fn serve_requests(&self, peer: &Peer, stream: Stream) -> Result<(), wire::Error> {
        let (mut sender, mut receiver) = stream.both()?;
        while let Some(request) = receiver.read_message::<RequestFrame>(MAX_REQUEST_BYTES).await? {
            let RequestFrame { id, request } = request;
            let result = match request {
                request if self.endpoint.membership().admits(peer.version()) => {
                    self.respond(peer, id, request).await
                }
                // Older releases log the reason only if their registration is refused.
                Request::Heartbeat { .. } => Err(Refusal::Unregistered),
                _ => Err(Refusal::Conflict(crate::facts::too_old(peer.node()))),
            };
            sender.write_message(&ResponseFrame { id, result }).await?;
        }
        sender.finish();
        Ok(())
    }

    async fn respond(
        &self,
        peer: &Peer,
        id: RequestId,
        request: Request,
    ) -> Result<Response, Refusal> {
        match peer.authorize(&request) {
            Ok(()) => {}
            // Only the leader knows for certain that the node has not been added again.
            Err(Denied::Removed(_)) if matches!(request, Request::Heartbeat { .. }) => {}
            Err(Denied::Removed(node)) => return Err(Refusal::Removed(node)),
            Err(denied) if peer.version() < V0_3 => {
                return Err(Refusal::Conflict(denied.to_string()));
            }
            Err(denied) => return Err(Refusal::Forbidden(denied.to_string())),
        }
        let mut response = self.core.handle_attempt(Some(id), peer.node(), request).await?;
        if let Response::Records { records, .. } = &mut response {
            withhold_secrets(peer, records);
        }
        Ok(response)
    }

    async fn serve_watch(&self, peer: &Peer, stream: Stream) -> Result<(), wire::Error> {
        let (mut sender, mut receiver) = stream.both()?;
        if !self.core.view.is_ready() {
            // Nothing to watch here; the end of the stream sends the watcher elsewhere.
            sender.finish();
            return Ok(());
        }
        let mut watcher = self.core.view.watch();
        loop {
            let events = tokio::select! {
                request = receiver.read_message::<WatchRequest>(MAX_REQUEST_BYTES) => match request? {
                    None => return Ok(()),
                    Some(request) if peer.authorize(&request).is_err() => return Ok(()),
                    Some(request) => Vec::from_iter(watcher.request(request)),
                },
                events = watcher.next() => events,
            };
            for event in events.into_iter().filter_map(|event| for_peer(peer, event)) {
                sender.write_message(&event).await?;
            }
        }
    }
}

/// An event in the form that the peer's release reads and its roles permit.
fn for_peer(peer: &Peer, mut event: WatchEvent) -> Option<WatchEvent> {
    if let WatchEvent::Records { records, .. } = &mut event {
        withhold_secrets(peer, records);
    }
    match event {
        _ if peer.version() >= V0_3 => Some(event),
        WatchEvent::Sources { .. } | WatchEvent::Facts { .. } => None,
        WatchEvent::NodeRemoved { revision, id } => Some(WatchEvent::NodeGone { revision, id }),
        _ => Some(event),
    }
}

fn withhold_secrets(peer: &Peer, records: &mut [Record]) {
    let is_trusted = |roles: Roles| roles.has(Roles::CONTROL) || roles.has(Roles::ORIGIN);
    if !peer.permitted_roles().is_none_or(is_trusted) {
        let secret = records.iter_mut().filter(|record| record.kind.has_secrets());
        secret.for_each(|record| record.value.0.clear());
    }
}
