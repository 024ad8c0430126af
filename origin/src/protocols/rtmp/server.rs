//! The open RTMP ports of a node: those of an origin, or of an edge for players alone.

use std::{io, net::SocketAddr, sync::Arc};

use auth::limits::Limits;
use prometheus::IntCounterVec;
use tokio::{sync::watch, task::JoinHandle};
use tokio_util::sync::CancellationToken;
use tracing::info;

use super::{Config, Listener, NoPublishing, Players, Publishes};
use crate::{error::Error, metrics::Metrics};

/// Running ports.
#[derive(Debug)]
pub struct Server {
    rtmp_addr: SocketAddr,
    rtmps_addr: Option<SocketAddr>,
    draining: watch::Sender<bool>,
    players: Players,
    stop: CancellationToken,
    listener: JoinHandle<()>,
}

impl Server {
    /// Serves what `listener` accepts.
    ///
    /// # Errors
    /// If the system does not name an address.
    pub(crate) fn start<P: Publishes>(listener: Listener<P>) -> io::Result<Self> {
        let (rtmp_addr, rtmps_addr) = (listener.local_addr()?, listener.tls_addr()?);
        info!(%rtmp_addr, rtmps_addr = rtmps_addr.map(tracing::field::display), "listening for RTMP");
        let (draining, players) = (listener.draining(), listener.players());
        let stop = CancellationToken::new();
        let listener = tokio::spawn(listener.run(stop.clone()));
        Ok(Self { rtmp_addr, rtmps_addr, draining, players, stop, listener })
    }

    /// Opens ports on an edge without an origin, for players alone. `refused` is the node's
    /// `tidewater_refused_total{role,reason}`.
    ///
    /// # Errors
    /// When an address cannot be bound.
    pub fn start_for_players(
        config: Config,
        publishers: NoPublishing,
        limits: Arc<Limits>,
        refused: IntCounterVec,
    ) -> Result<Self, Error> {
        let address = config.listen;
        let metrics = Arc::new(Metrics::of_an_edge(refused)?);
        let listener = Listener::bind(config, Arc::new(publishers), metrics)?;
        Self::start(listener.with_limits(limits))
            .map_err(|source| Error::Listen { address, source })
    }

    /// Address of the plain port, with the real port.
    #[must_use]
    pub fn rtmp_addr(&self) -> SocketAddr {
        self.rtmp_addr
    }

    /// Address of the port for RTMPS alone, if there is one, with the real port.
    #[must_use]
    pub fn rtmps_addr(&self) -> Option<SocketAddr> {
        self.rtmps_addr
    }

    /// See [`Listener::draining`].
    #[must_use]
    pub fn draining(&self) -> watch::Sender<bool> {
        self.draining.clone()
    }

    /// The edge that serves players, to be set.
    #[must_use]
    pub fn players(&self) -> &Players {
        &self.players
    }

    /// Whether the ports still accept: they end before [`Self::shutdown`] only by a bug.
    #[must_use]
    pub fn is_listening(&self) -> bool {
        !self.listener.is_finished()
    }

    /// Stops accepting and ends every connection that no edge has taken over.
    pub async fn shutdown(self) {
        self.stop.cancel();
        // An error means it has ended, by panic or abort, which is what is wanted.
        let _ = self.listener.await;
    }
}
