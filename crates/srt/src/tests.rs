//! Both ends over a lossy link in virtual time, and each end against another implementation on loopback.

use std::collections::VecDeque;
use std::time::Instant;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::*;
use crate::handshake::{Acceptor, Caller};

const PASSPHRASE: &str = "correct horse";

fn with_passphrase(passphrase: Option<&str>) -> Options {
    Options { passphrase: passphrase.map(str::to_owned), ..Options::default() }
}

/// A caller that sends to a listener. Its sequence numbers and timestamps wrap within the first second.
struct Pair {
    ends: [Connection; 2],
    now: Instant,
    /// Arrival, recipient and content.
    in_flight: VecDeque<(Instant, usize, Vec<u8>)>,
    delay: Duration,
    rng: StdRng,
    written: Vec<u8>,
    read: Vec<u8>,
    sent_bytes: usize,
}

impl Pair {
    fn new(options: &Options, round_trip_ms: u64, seed: u64) -> Self {
        let (start, address) = (Instant::now(), "[::1]:1".parse().unwrap());
        let now = start + Duration::from_micros(u64::from(u32::MAX) - 500_000);
        let mut caller = Caller::new(start, address, options.clone(), [7, i32::MAX as u32 - 50]);
        let (acceptor, mut out) = (Acceptor::new(now), Datagrams::default());
        let last = |out: &Datagrams| out.iter().last().unwrap().to_vec();
        caller.request(now, &mut out);
        acceptor.receive(now, address, &last(&out), &mut out);
        caller.receive(now, &last(&out), &mut out);
        let stranger = acceptor.receive(now, "[::2]:1".parse().unwrap(), &last(&out), &mut out);
        assert!(stranger.is_none(), "a cookie is valid for one address");
        let request = acceptor.receive(now, address, &last(&out), &mut out).unwrap();
        let listener = request.accept(now, options, 9, &mut out).unwrap();
        let ends = [caller.receive(now, &last(&out), &mut out).unwrap().unwrap(), listener];
        let (delay, rng) = (Duration::from_millis(round_trip_ms / 2), StdRng::seed_from_u64(seed));
        let (in_flight, written, read, sent_bytes) = Default::default();
        Self { ends, now, in_flight, delay, rng, written, read, sent_bytes }
    }

    fn run(&mut self, ms: u32, kbps: usize, loss: f64) {
        for step in 0..ms / 5 {
            self.now += Duration::from_millis(5);
            if step % 8 == 0 {
                let frame = vec![self.rng.random::<u8>(); kbps * 5];
                self.written.extend_from_slice(&frame);
                self.ends[0].write(frame.into());
            }
            let mut outs: [Datagrams; 2] = Default::default();
            while let Some((_, to, datagram)) = self.in_flight.pop_front_if(|it| it.0 <= self.now) {
                self.ends[to].receive(self.now, &datagram, &mut outs[to]);
            }
            self.ends[step as usize % 2].tick(self.now, &mut outs[step as usize % 2]);
            self.sent_bytes += outs[0].iter().map(<[u8]>::len).sum::<usize>();
            for (from, out) in outs.iter().enumerate() {
                let kept = out.iter().filter(|_| !self.rng.random_bool(loss));
                self.in_flight
                    .extend(kept.map(|it| (self.now + self.delay, 1 - from, it.to_vec())));
            }
            self.read.append(&mut self.ends[1].read());
        }
    }
}

#[test]
fn first_and_last_second_are_whole_at_10_percent_loss() {
    for seed in 0..100 {
        let mut pair = Pair::new(&with_passphrase((seed < 3).then_some(PASSPHRASE)), 50, seed);
        pair.run(2_000, 2_000, 0.1);
        pair.run(1_000, 0, 0.1);
        assert!(pair.read == pair.written, "seed {seed}: {:?}", pair.ends[1].stats());
        assert!(pair.sent_bytes < pair.written.len() * 13 / 10, "seed {seed}");
    }
}

#[test]
fn long_latency_covers_an_outage_at_25_mbit() {
    let options = Options { latency: Duration::from_secs(8), ..Options::default() };
    let mut pair = Pair::new(&options, 300, 1);
    pair.run(5_000, 25_000, 0.02);
    pair.run(2_000, 25_000, 1.0);
    assert!(pair.read.is_empty());
    pair.run(4_000, 25_000, 0.02);
    pair.run(9_000, 0, 0.02);
    pair.run(6_000, 0, 1.0);
    assert!(pair.ends.iter().all(|end| end.end().is_none()));
    assert!(pair.read == pair.written, "{:?}", pair.ends[1].stats());
}

#[test]
fn longer_outage_is_skipped_and_a_dead_peer_times_out() {
    let mut pair = Pair::new(&Options::default(), 50, 1);
    pair.run(1_000, 2_000, 0.0);
    pair.run(3_000, 2_000, 1.0);
    let before = pair.written.len();
    pair.run(1_000, 2_000, 0.0);
    pair.run(20_000, 0, 0.0);
    assert!(pair.read.ends_with(&pair.written[before..]) && pair.ends[1].end().is_none());
    assert!((500..700).contains(&pair.ends[1].stats().unrecovered));
    pair.run(5_100, 0, 1.0);
    assert!(pair.ends.iter().all(|end| matches!(end.end(), Some(Error::TimedOut))));
}

#[tokio::test]
async fn both_ends_learn_the_reason_for_a_rejection() {
    for (own, callers, reason) in [
        (Some(PASSPHRASE), Some("another horse"), Rejection::WrongPassphrase),
        (Some(PASSPHRASE), None, Rejection::MissingPassphrase),
        (None, Some(PASSPHRASE), Rejection::UnexpectedPassphrase),
    ] {
        let mut listener = Listener::bind(([127, 0, 0, 1], 0).into()).unwrap();
        let calling = Socket::connect(listener.local_addr().unwrap(), with_passphrase(callers));
        let (called, accepted) = tokio::join!(calling, async {
            listener.next().await.unwrap().accept(&with_passphrase(own))
        });
        assert_eq!(accepted.err(), Some(reason));
        assert!(matches!(called, Err(Error::Rejected(told)) if told == reason));
    }
}

/// Sends enough for two key refreshes, which the other implementation returns.
async fn echo(ours: Socket, mut theirs: rsrt::SrtSocket) {
    for round in 0..3 {
        let (sent, mut returned) =
            (Vec::from_iter((0..250).map(|it| [it ^ round; 188])), Vec::new());
        for packet in &sent {
            ours.send(packet.to_vec().into()).await.unwrap();
        }
        for _ in &sent {
            let packet = theirs.recv().await.unwrap().unwrap();
            theirs.send(&packet).await.unwrap();
        }
        while returned.len() < sent.len() * 188 {
            returned.extend(ours.recv().await.unwrap());
        }
        assert!(returned == sent.concat());
    }
    drop(theirs);
    assert!(matches!(ours.closed().await, Error::Closed));
}

#[tokio::test]
async fn another_implementation_calls_and_listens() {
    let theirs = || rsrt::SrtOptions::default().passphrase(PASSPHRASE).streamid("live/é");
    let ours = |key_bytes| Options {
        key_bytes,
        stream_id: "live/é".into(),
        ..with_passphrase(Some(PASSPHRASE))
    };
    let listen = async {
        let mut listener = Listener::bind(([127, 0, 0, 1], 0).into()).unwrap();
        let calling =
            tokio::spawn(rsrt::SrtSocket::connect(listener.local_addr().unwrap(), theirs()));
        let call = listener.next().await.unwrap();
        assert_eq!(call.stream_id(), "live/é");
        echo(call.accept(&ours(16)).unwrap(), calling.await.unwrap().unwrap()).await;
    };
    let call = async |key_bytes| {
        let mut listener = rsrt::SrtListener::bind("127.0.0.1:0", theirs()).await.unwrap();
        let socket = Socket::connect(listener.local_addr().into(), ours(key_bytes)).await.unwrap();
        let (accepted, _) = listener.accept().await.unwrap();
        assert_eq!(accepted.streamid().as_deref(), Some("live/é"));
        echo(socket, accepted).await;
    };
    let all = async { tokio::join!(listen, call(24), call(32)) };
    tokio::time::timeout(Duration::from_secs(60), all).await.unwrap();
}
