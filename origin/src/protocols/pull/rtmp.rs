//! Plays over RTMP.

use std::net::SocketAddr;

use media::flv::{self, reader::Tag};
use media::packet::Packet;
use rtmp::client_session::{ClientEvent, ClientSession, Purpose};
use rtmp::url::StreamUrl;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use transport::outbound::{Connected, Outbound};

use super::failure::Failure;

const READ_BYTES: usize = 64 << 10;

pub(super) struct Player {
    stream: BufReader<Box<dyn Connected>>,
    session: ClientSession,
}

impl Player {
    pub(super) async fn open(
        outbound: &Outbound,
        url: StreamUrl,
        agent: &str,
    ) -> Result<(SocketAddr, Self), Failure> {
        let stream = outbound.connect(&url.host, url.port, url.is_tls).await?;
        let session = ClientSession::new(Purpose::Play, url, agent, rand::random());
        Ok((
            stream.server_addr()?,
            Self { stream: BufReader::with_capacity(READ_BYTES, stream), session },
        ))
    }

    pub(super) async fn read(&mut self, out: &mut Vec<Packet>) -> Result<(), Failure> {
        let Self { stream, session } = self;
        let mut input = stream.buffer();
        let event = session.receive(&mut input)?;
        let taken = stream.buffer().len() - input.len();
        stream.consume(taken);
        stream.write_all(&session.take_output()).await?;
        stream.flush().await?;
        match event {
            Some(ClientEvent::Tag { kind, timestamp_ms, body }) => {
                out.extend(flv::demux(&Tag { kind, timestamp_ms, body }));
            }
            Some(ClientEvent::Ended(why)) if session.is_offline() => {
                return Err(Failure::Offline(why));
            }
            Some(ClientEvent::Ended(why)) => return Err(Failure::Ended(why)),
            None if stream.fill_buf().await?.is_empty() => return Err(Failure::Closed),
            Some(ClientEvent::Started) | None => {}
        }
        Ok(())
    }
}
