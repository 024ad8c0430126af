//! A job over loopback QUIC. The test takes the transcoder's end of the stream, so no ffmpeg runs.

#![expect(clippy::unwrap_used, reason = "a test may stop where it stands")]

use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use media::codec::avc;
use media::feed::{Feed, Limits};
use media::frame::Frame;
use media::manifest::{
    Config, Constants, Entry, Epoch, Header, Msn, PartNumber, SegmentOpen, TrackTimes,
};
use media::rendition::Transcoded;
use media::track::{Track, TrackId};
use tokio::sync::mpsc;
use transcode::{Error, Ffmpeg, Job, Rung, Worker};
use wire::control::Roles;
use wire::hello::{VersionRange, WIRE_VERSIONS};
use wire::identity::authority::Authority;
use wire::service::Serving;
use wire::transcode::{self as message, MAX_FRAME_BYTES, Preroll, Reply, Scan};
use wire::{Endpoint, Hello, NodeId, Peer, Receiver, Sender, Service, Stream, StreamKind};

/// The configuration record of 320×180 baseline H.264.
const RECORD: &[u8] =
    b"\x01\x42\xc0\x0d\xff\xe1\x00\x17\x67\x42\xc0\x0d\xda\x05\x06\x7e\x7c\x04\x40\x00\x00\x03\x00\
    \x40\x00\x00\x0f\x03\xc5\x0a\xa8\x01\x00\x04\x68\xce\x0f\xc8";
/// Decode time of the first frame: 10 s.
const START: u64 = 900_000;
/// A frame at 25 fps.
const TICKS: u64 = 3_600;

fn track() -> Track {
    avc::parse(RECORD).unwrap().track()
}

fn request() -> message::Job {
    let room = "live/a".parse().unwrap();
    message::Job { room, width: 160, height: 90, kbps: 100, frame_rate_milli: 25_000 }
}

/// An access unit of one slice, which ends with `mark`.
fn unit(is_key: bool, mark: u8) -> Bytes {
    vec![0, 0, 0, 3, if is_key { 0x65 } else { 0x41 }, 0x88, mark].into()
}

/// A source with an open segment and no frames.
fn feed() -> Feed {
    let header = Header {
        epoch: Epoch(1),
        generation: 1,
        render_version: 1,
        constants: Some(Constants { target_duration_s: 2, part_target_ms: 210 }),
        bandwidth_bps: 1000,
        average_bandwidth_bps: 1000,
        frame_rate_milli: Some(25_000),
    };
    let open = SegmentOpen {
        msn: Msn(0),
        epoch: Epoch(1),
        config: 1,
        discontinuity: false,
        pdt_ms: 0,
        start: TrackTimes { video: Some(START), audio: None },
        first_part: PartNumber(0),
    };
    let feed = Feed::new(header, Limits { max_bytes: 1 << 20 });
    let config = Config { id: 1, tracks: vec![track()] };
    feed.apply(vec![Entry::Config(config), Entry::Open(open)]).unwrap();
    feed
}

/// Appends the frame at place `decoded` in decode order and `shown` in presentation order.
fn push(feed: &Feed, decoded: u64, shown: u64, payload: Bytes) {
    let cts = ((shown as i64 - decoded as i64) * TICKS as i64) as i32;
    let (dts, key) = (START + decoded * TICKS, payload[4] == 0x65);
    feed.push_next(Msn(0), Frame { track: TrackId::Video, dts, cts, key, payload }).unwrap();
}

/// A home's connection to a node with this service, and both endpoints.
async fn connect(service: Arc<dyn Service>) -> (Arc<Peer>, [Endpoint; 2]) {
    let authority = Authority::create(SystemTime::now()).unwrap();
    let nodes = ["o1", "t1"].map(|id| NodeId::new(id).unwrap());
    let endpoints = nodes.clone().map(|node| {
        let identity = authority.identity(&node).unwrap();
        let hello = Hello {
            wire: WIRE_VERSIONS,
            node,
            roles: Roles::ORIGIN,
            region: wire::Region::default(),
            software: String::new(),
            cluster: None,
            render: VersionRange { oldest: 1, newest: 1 },
        };
        let (address, limits) = ("127.0.0.1:0".parse().unwrap(), wire::Limits::default());
        let endpoint = Endpoint::bind(address, &identity, hello, limits, &wire::Metrics::new());
        endpoint.unwrap()
    });
    endpoints[0].serve(Vec::new()).unwrap();
    endpoints[1].serve(vec![service]).unwrap();
    let address = endpoints[1].local_addr().unwrap();
    (endpoints[0].connect(&nodes[1], address).await.unwrap(), endpoints)
}

/// Accepts jobs and hands their streams to the test.
struct Accepting(mpsc::Sender<(Sender, Receiver)>);

impl Service for Accepting {
    fn kinds(&self) -> &'static [StreamKind] {
        &[StreamKind::Transcode]
    }

    fn serve(self: Arc<Self>, _: Arc<Peer>, stream: Stream) -> Serving {
        Box::pin(async move {
            let (mut sender, mut receiver) = stream.both().unwrap();
            assert_eq!(receiver.read_message(MAX_FRAME_BYTES).await.unwrap(), Some(request()));
            assert_eq!(
                receiver.read_message(MAX_FRAME_BYTES).await.unwrap(),
                Some(Preroll { frames: 0 })
            );
            assert_eq!(
                receiver.read_message(MAX_FRAME_BYTES).await.unwrap(),
                Some(Scan::default())
            );
            sender.write_message(&Reply::Accepted).await.unwrap();
            self.0.send((sender, receiver)).await.unwrap();
        })
    }
}

/// An accepted job, and the transcoder's end of its stream.
struct Running {
    feed: Feed,
    job: Job,
    sender: Sender,
    receiver: Receiver,
    _connection: (Arc<Peer>, [Endpoint; 2]),
}

impl Running {
    async fn start() -> Self {
        let (streams, mut accepted) = mpsc::channel(1);
        let (connection, feed) = (connect(Arc::new(Accepting(streams))).await, feed());
        let mut job =
            Job::open(&connection.0, &request(), feed.clone(), track(), None).await.unwrap();
        let (sender, mut receiver) = accepted.recv().await.unwrap();
        let init = receiver.read_frame(MAX_FRAME_BYTES).await.unwrap().unwrap();
        assert_eq!(
            (&init[4..8], after(&init, b"avcC")[..RECORD.len()].as_ref()),
            (&b"ftyp"[..], RECORD)
        );
        // One poll places the job's cursor, before the first frame.
        tokio::select! {
            biased;
            output = job.next() => panic!("{output:?}"),
            () = std::future::ready(()) => {}
        }
        Self { feed, job, sender, receiver, _connection: connection }
    }

    /// Decode time and mark of the next fragments that the job sends.
    async fn fragments(&mut self, count: usize) -> Vec<(u64, u8)> {
        let reading = async {
            let mut fragments = Vec::new();
            while fragments.len() < count {
                let bytes = self.receiver.read_frame(MAX_FRAME_BYTES).await.unwrap().unwrap();
                let dts = u64::from_be_bytes(after(&bytes, b"tfdt")[4..12].try_into().unwrap());
                let [0, 0, 0, 3, _, _, mark] = *after(&bytes, b"mdat") else { panic!("{bytes:?}") };
                fragments.push((dts, mark));
            }
            fragments
        };
        tokio::select! {
            output = self.job.next() => panic!("{output:?}"),
            fragments = reading => fragments,
        }
    }
}

/// The bytes after the type of an MP4 box.
fn after<'a>(bytes: &'a [u8], kind: &[u8; 4]) -> &'a [u8] {
    &bytes[bytes.windows(4).position(|window| window == kind).unwrap() + 4..]
}

/// An FLV tag of H.264: packet type 0 is the configuration, 1 a frame.
fn tag(timestamp_ms: u32, packet_type: u8, data: &[u8]) -> Vec<u8> {
    let size = data.len() as u32 + 5;
    let header = [&[9], &size.to_be_bytes()[1..], &timestamp_ms.to_be_bytes()[1..], &[0; 4]];
    [&header.concat(), &[0x17, packet_type, 0, 0, 0][..], data, &(size + 11).to_be_bytes()].concat()
}

#[tokio::test]
async fn output_takes_the_timestamps_of_the_source() {
    let mut running = Running::start().await;
    // I P B B, shown as I B B P.
    for (decoded, shown) in [(0, 1), (1, 4), (2, 2), (3, 3)] {
        push(&running.feed, decoded, shown, unit(decoded == 0, decoded as u8));
    }
    assert_eq!(running.fragments(4).await, [(0, 0), (TICKS, 1), (2 * TICKS, 2), (3 * TICKS, 3)]);
    // ffmpeg's timestamps begin at 1 s. Its decoder drops the third frame.
    let mut flv = [&b"FLV\x01\x01\0\0\0\x09\0\0\0\0"[..], &tag(0, 0, RECORD)].concat();
    for (timestamp_ms, mark) in [(1_040, 1), (1_080, 2), (1_160, 4)] {
        flv.extend(tag(timestamp_ms, 1, &unit(mark == 1, mark)));
    }
    // A pipe cuts its content anywhere.
    for piece in flv.chunks(7) {
        running.sender.write_message(&Reply::Output(piece.to_vec().into())).await.unwrap();
    }
    let first = running.job.next().await.unwrap();
    assert!(matches!(first, Some(Transcoded::Track(found)) if found == track()));
    for expected in [(10_000, 40, true, 1), (10_040, 40, false, 2), (10_120, 40, false, 4)] {
        let Some(Transcoded::Sample(sample)) = running.job.next().await.unwrap() else { panic!() };
        assert_eq!((sample.timestamp_ms, sample.cts_ms, sample.key, sample.payload[6]), expected);
    }
}

#[tokio::test]
async fn leading_frames_or_held_key_frames_are_not_sent() {
    let mut running = Running::start().await;
    let key = unit(true, 0);
    for (decoded, shown, payload) in
        [(0, 2, key.clone()), (1, 1, unit(false, 1)), (2, 3, key), (3, 4, unit(false, 3))]
    {
        push(&running.feed, decoded, shown, payload);
    }
    assert_eq!(running.fragments(2).await, [(0, 0), (3 * TICKS, 3)]);
}

#[tokio::test]
async fn transcoder_without_output_fails_the_job() {
    let mut running = Running::start().await;
    (0..25).for_each(|n| push(&running.feed, n, n, unit(n == 0, n as u8)));
    running.fragments(25).await;
    tokio::time::pause();
    assert!(matches!(running.job.next().await, Err(Error::Behind)));
}

#[tokio::test]
async fn failure_of_the_transcoder_reaches_the_home() {
    let mut running = Running::start().await;
    running.sender.write_message(&Reply::Failed("out of memory".to_owned())).await.unwrap();
    assert_eq!(running.job.next().await.unwrap_err().to_string(), "out of memory");
}

#[tokio::test]
async fn worker_at_its_limit_refuses_a_job() {
    let ffmpeg = Ffmpeg {
        allows_files: false,
        program: String::new(),
        preset: String::new(),
        memory_bytes: 0,
    };
    let worker = Worker::new(ffmpeg, 0, &prometheus::Registry::new()).unwrap();
    let (peer, _endpoints) = connect(Arc::new(worker)).await;
    let error = Job::open(&peer, &request(), feed(), track(), None).await.unwrap_err();
    assert!(matches!(&error, Error::Transcoder(why) if why.contains("transcode.jobs")), "{error}");
}

#[test]
fn every_rung_has_a_size_that_x264_accepts() {
    for lines in (90..=2160).step_by(2) {
        let rung: Rung = format!("{lines}p").parse().unwrap();
        assert_eq!(rung.name().parse(), Ok(rung));
        for (width, height) in [(3840, 2160), (2161, 3839), (4096, 2161), (2163, 2163)] {
            let (scaled_width, scaled_height) = rung.scale(width, height);
            assert_eq!((scaled_width % 2, scaled_height % 2), (0, 0), "4:2:0 needs even sides");
            assert_eq!(scaled_width.min(scaled_height), lines);
            let exact =
                u32::from(width.max(height)) * u32::from(lines) / u32::from(width.min(height));
            assert!(u32::from(scaled_width.max(scaled_height)).abs_diff(exact) <= 1);
            assert_eq!(scaled_width < scaled_height, width < height);
        }
    }
}
