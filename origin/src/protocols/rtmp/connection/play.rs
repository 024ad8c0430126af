//! A connection that asks to play: to the edge, with all there is of it.

use rtmp::address::{Address, AddressError};
use rtmp::playback::PlayRequest;
use rtmp::{Error, Reason, Refusal};

use super::{Actor, Done};
use crate::ingest::{End, Publishes};

impl<P: Publishes> Actor<P> {
    /// Has the edge decide. What it refuses it has counted and logged.
    pub(super) async fn play(
        &mut self,
        address: Result<Address, AddressError>,
    ) -> Result<Option<Done>, Error> {
        let Some(edge) = self.connection.players.get() else { return Err(Error::Playback) };
        let refused = match (self.connection.refusal.take(), address) {
            (Some(refusal), _) => refusal,
            (None, Err(error)) => Refusal::new(Reason::Playback, error.to_string()),
            (None, Ok(address)) => {
                let connect = self.session.connect();
                let player = connect.map(|connect| connect.encoder.clone()).unwrap_or_default();
                let knows_hevc = connect.is_some_and(|connect| connect.knows("hvc1"));
                let (peer, client) = (self.connection.peer, self.session.take_request());
                let request = PlayRequest { address, peer, player, knows_hevc };
                match self.settle(edge.admit_for(request, client)).await? {
                    Ok(serve) => return Ok(Some(Done::Plays(serve))),
                    Err(refusal) => refusal,
                }
            }
        };
        self.say(refused, End::Kicked).await.map(Some)
    }
}
