//! Services: handlers of the streams that other nodes open. The endpoint gives each stream to the one [`Service`]
//! registered for its kind.

use std::{future::Future, pin::Pin, sync::Arc};

use super::Peer;
pub use crate::StreamKind;
use crate::{
    Error,
    stream::{Receiver, Sender},
};

/// A stream the other node opened; its kind byte is already read.
#[derive(Debug)]
pub struct Stream {
    /// Its kind.
    pub kind: StreamKind,
    /// The way back; `None` for a one-way stream.
    pub sender: Option<Sender>,
    /// Receiver of the other node's messages.
    pub receiver: Receiver,
}

impl Stream {
    /// Both halves of a two-way stream.
    ///
    /// # Errors
    /// [`Error::StreamClosed`] for a one-way stream.
    pub fn both(self) -> Result<(Sender, Receiver), Error> {
        Ok((self.sender.ok_or(Error::StreamClosed)?, self.receiver))
    }
}

/// Service of one stream: runs as a task of its own until the stream is done with.
pub type Serving = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Serves the streams of some kinds, on every connection, dialled by either side.
///
/// The task of a stream is bounded in number by [`crate::endpoint::Limits`]. When its connection is lost every read
/// and write in it fails; a task that has not ended [`crate::endpoint::SERVICE_END_GRACE`] later is dropped where
/// it stands, so what must happen at the end belongs in a `Drop`. A panic in it is logged and costs only the
/// stream.
pub trait Service: Send + Sync + 'static {
    /// The kinds it serves. Asked once.
    fn kinds(&self) -> &'static [StreamKind];

    /// Serves one stream `peer` opened.
    fn serve(self: Arc<Self>, peer: Arc<Peer>, stream: Stream) -> Serving;
}

/// The services of an endpoint by kind; at most one each.
#[derive(Default)]
pub(crate) struct Services {
    by_kind: [Option<Arc<dyn Service>>; StreamKind::ALL.len()],
}

impl Services {
    pub(crate) fn new(services: Vec<Arc<dyn Service>>) -> Result<Self, Error> {
        let mut table = Self::default();
        for service in services {
            for &kind in service.kinds() {
                let place = &mut table.by_kind[usize::from(kind.byte())];
                // The endpoint itself answers hellos.
                if kind == StreamKind::Hello || place.is_some() {
                    return Err(Error::KindTaken { kind });
                }
                *place = Some(Arc::clone(&service));
            }
        }
        Ok(table)
    }

    pub(crate) fn of(&self, kind: StreamKind) -> Option<Arc<dyn Service>> {
        self.by_kind[usize::from(kind.byte())].clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Idle(&'static [StreamKind]);

    impl Service for Idle {
        fn kinds(&self) -> &'static [StreamKind] {
            self.0
        }

        fn serve(self: Arc<Self>, _: Arc<Peer>, _: Stream) -> Serving {
            Box::pin(std::future::ready(()))
        }
    }

    #[test]
    fn stream_kind_has_one_service() {
        let raft: Arc<dyn Service> = Arc::new(Idle(&[StreamKind::Raft, StreamKind::Control]));
        let table = Services::new(vec![Arc::clone(&raft)]).ok().unwrap();
        assert!(table.of(StreamKind::Raft).is_some() && table.of(StreamKind::Control).is_some());
        assert!(table.of(StreamKind::Fetch).is_none());
        let other = Arc::new(Idle(&[StreamKind::Control]));
        let error = Services::new(vec![raft, other]).err().unwrap();
        assert_eq!(error, Error::KindTaken { kind: StreamKind::Control });
        assert!(Services::new(vec![Arc::new(Idle(&[StreamKind::Hello]))]).is_err());
    }
}
