/** The part of `webrtc-latency.ts` that runs in the page. It is sent as text, so it can use nothing outside itself. */

export interface Target {
  readonly whip: string;
  readonly whep: string;
  /** The only address that ICE is told of. */
  readonly relay: string;
}

/** Publishes a picture that has the time as a bar code, and a beep at each full second; plays both; times them. */
export async function measureInPage({ whip, whep, relay, seconds }: Target & { seconds: number }): Promise<Record<string, number | null>> {
  const [BITS, WIDTH, HEIGHT, CELL] = [24, 480, 270, 20];
  const sleep = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));
  const canvas = (width: number, height: number) => Object.assign(document.createElement('canvas'), { width, height }).getContext('2d', { willReadFrequently: true })!;
  const quantile = (values: number[], share: number): number | null => values.sort((a, b) => a - b)[Math.floor((values.length - 1) * share)] ?? null;
  const connect = async (url: string, prepare: (peer: RTCPeerConnection) => void): Promise<RTCPeerConnection> => {
    const peer = new RTCPeerConnection({ bundlePolicy: 'max-bundle' });
    prepare(peer);
    peer.getTransceivers()[0]?.setCodecPreferences(RTCRtpReceiver.getCapabilities('video')!.codecs.filter(({ mimeType }) => /H264|rtx/.test(mimeType)));
    const offer = await peer.createOffer();
    await peer.setLocalDescription(offer);
    const response = await fetch(url, { method: 'POST', headers: { 'content-type': 'application/sdp' }, body: offer.sdp ?? '' });
    if (!response.ok) throw new Error(`${url}: ${await response.text()}`);
    await peer.setRemoteDescription({ type: 'answer', sdp: (await response.text()).replace(/^a=candidate:.*/gm, `a=candidate:1 1 udp 1 ${relay} 8189 typ host`) });
    return peer;
  };

  const [source, sound] = [canvas(WIDTH, HEIGHT), new AudioContext()];
  const [tone, gain, output] = [new OscillatorNode(sound), new GainNode(sound, { gain: 0 }), sound.createMediaStreamDestination()];
  tone.connect(gain).connect(output);
  tone.start();
  const camera = source.canvas.captureStream();
  setInterval(() => {
    const nowMs = Math.round(performance.now());
    for (let x = 0; x < WIDTH; x += CELL) {
      source.fillStyle = `hsl(${(x + nowMs / 5) % 360} 70% 50%)`;
      source.fillRect(x, 0, CELL, HEIGHT);
      source.fillStyle = (nowMs >> (x / CELL)) & 1 ? '#fff' : '#000';
      source.fillRect(x, 0, CELL, 2 * CELL);
    }
  }, 1000 / 30);
  let beepMs = 0;
  setInterval(() => {
    beepMs = performance.now();
    gain.gain.setValueAtTime(0.5, sound.currentTime).setValueAtTime(0, sound.currentTime + 0.1);
  }, 2_000);
  await connect(whip, (peer) => {
    for (const track of [...camera.getTracks(), ...output.stream.getTracks()]) peer.addTransceiver(track, { direction: 'sendonly', streams: [camera] });
  });
  await sleep(4_000 + Math.random() * 2_000);

  const [startMs, video, reader] = [performance.now(), document.body.appendChild(document.createElement('video')), canvas(BITS, 1)];
  const viewer = await connect(whep, (peer) => ['video', 'audio'].forEach((kind) => peer.addTransceiver(kind, { direction: 'recvonly' })));
  const stream = new MediaStream(viewer.getReceivers().map(({ track }) => track));
  Object.assign(video, { srcObject: stream, autoplay: true });
  const frames: { atMs: number; latencyMs: number }[] = [];
  const onFrame = (): void => {
    const atMs = performance.now();
    reader.drawImage(video, 0, video.videoHeight / 16, video.videoWidth, 2, 0, 0, BITS, 1);
    const drawnMs = reader.getImageData(0, 0, BITS, 1).data.reduce((sum, value, at) => (at % 4 === 1 && value > 127 ? sum + 2 ** (at >> 2) : sum), 0);
    frames.push({ atMs, latencyMs: atMs - drawnMs });
    video.requestVideoFrameCallback(onFrame);
  };
  video.requestVideoFrameCallback(onFrame);
  const [analyser, samples, offsets] = [new AnalyserNode(sound, { fftSize: 512 }), new Float32Array(512), [] as number[]];
  sound.createMediaStreamSource(stream).connect(analyser);
  let heardMs = 0;
  setInterval(() => {
    analyser.getFloatTimeDomainData(samples);
    if (heardMs === beepMs || !samples.some((sample) => sample > 0.1)) return;
    heardMs = beepMs;
    offsets.push(performance.now() - beepMs - (frames.at(-1)?.latencyMs ?? 0));
  }, 5);
  await sleep(5_000 + seconds * 1_000);

  const settled = [...frames.filter(({ atMs }) => atMs > startMs + 5_000), { atMs: performance.now(), latencyMs: Infinity }];
  const latencies = settled.map(({ latencyMs }) => latencyMs);
  const figures = {
    first_picture_ms: frames[0] === undefined ? null : frames[0].atMs - startMs,
    median_ms: quantile(latencies, 0.5),
    p95_ms: quantile(latencies, 0.95),
    longest_freeze_ms: quantile(settled.slice(1).map(({ atMs }, at) => atMs - settled[at]!.atMs), 1),
    fps: settled.length / seconds,
    // Positive if audio is later than video, in the last 14 s.
    audio_offset_ms: quantile(offsets.slice(-7), 0.5),
  };
  return Object.fromEntries(Object.entries(figures).map(([name, value]) => [name, value === null ? null : Math.round(value)]));
}
