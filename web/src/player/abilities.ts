/**
 * What this browser can play. Reads the environment once; loads no library it might not need.
 */
import { mediaSourceKind } from './codecs';
import { HlsEngine } from './hls-engine';
import { NativeEngine } from './native-engine';
import type { Abilities } from './protocol';

/** What every H.264 + AAC stream needs. */
const BASELINE = 'video/mp4; codecs="avc1.42E01E,mp4a.40.2"';

export function detectAbilities(video: HTMLVideoElement): Abilities {
  const canStream = typeof fetch === 'function' && typeof ReadableStream === 'function';
  return {
    hlsJs: HlsEngine.isSupported(),
    nativeHls: NativeEngine.isSupported(video),
    mpegtsJs: canStream && (mediaSourceKind()?.isTypeSupported(BASELINE) ?? false),
    webrtc: hasWebRtc(),
  };
}

function hasWebRtc(): boolean {
  if (typeof RTCPeerConnection !== 'function') return false;
  return RTCRtpReceiver.getCapabilities?.('video')?.codecs.some(({ mimeType }) => mimeType === 'video/H264') ?? false;
}
