"""A WHIP publisher and a WHEP player on aiortc.

    aiortc_client.py publish URL TOKEN   sends a test pattern and a tone until the server closes the session
    aiortc_client.py play URL TOKEN      succeeds once it has decoded video and audio that is not silent
"""

import array
import asyncio
import math
import pathlib
import sys
import urllib.request

sys.path.insert(0, str(pathlib.Path(__file__).parents[3] / "target/aiortc"))

import aioice.ice
from aiortc import (
    AudioStreamTrack,
    RTCConfiguration,
    RTCPeerConnection,
    RTCSessionDescription,
    VideoStreamTrack,
)

# It leaves out loopback, which may be the only interface.
aioice.ice.get_host_addresses = lambda **_: ["127.0.0.1"]


class Tone(AudioStreamTrack):
    async def recv(self):
        frame = await super().recv()
        times = range(frame.pts, frame.pts + frame.samples)
        samples = (int(8000 * math.sin(2 * math.pi * 440 * time / frame.sample_rate)) for time in times)
        frame.planes[0].update(array.array("h", samples).tobytes())
        return frame


class Pattern(VideoStreamTrack):
    async def recv(self):
        frame = (await super().recv()).reformat(320, 240)
        frame.planes[0].update(bytes([frame.pts // 3000 % 256]) * frame.planes[0].buffer_size)
        return frame


async def negotiate(peer, url, token):
    await peer.setLocalDescription(await peer.createOffer())
    headers = {"content-type": "application/sdp"} | ({"authorization": f"Bearer {token}"} if token else {})
    request = urllib.request.Request(url, peer.localDescription.sdp.encode(), headers)
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=20) as response:
        await peer.setRemoteDescription(RTCSessionDescription(response.read().decode(), "answer"))


async def publish(peer, url, token):
    for track in (Pattern(), Tone()):
        sender = peer.addTransceiver(track, "sendonly").sender
    await negotiate(peer, url, token)
    while sender.transport.state != "closed":
        assert peer.connectionState != "failed"
        await asyncio.sleep(0.1)


async def play(peer, url, token):
    video, audio = (peer.addTransceiver(kind, "recvonly").receiver for kind in ("video", "audio"))
    await negotiate(peer, url, token)
    for _ in range(50):
        assert (await video.track.recv()).width == 320
    loud = 0
    while loud < 50:
        frame = await audio.track.recv()
        loud += max(array.array("h", bytes(frame.planes[0]))[: frame.samples]) > 1000


async def main(mode, url, token):
    peer = RTCPeerConnection(RTCConfiguration(iceServers=[]))
    try:
        await asyncio.wait_for({"publish": publish, "play": play}[mode](peer, url, token), 110)
    finally:
        await peer.close()


asyncio.run(main(*sys.argv[1:]))
