/**
 * What this browser can play. Reads the environment once; loads no library it might not need.
 */
import { mediaSourceKind } from './codecs';
import { NativeEngine } from './native-engine';
import type { Abilities } from './protocol';

/** What every H.264 + AAC stream needs. */
const BASELINE = 'video/mp4; codecs="avc1.42E01E,mp4a.40.2"';
/** hls.js runs where MediaSource takes one of these. */
const HLS_JS_TYPES = [BASELINE, 'video/mp4; codecs="av01.0.01M.08"', 'video/mp4; codecs="vp09.00.50.08"', 'audio/mp4; codecs="mp4a.40.2"'];

export function detectAbilities(video: HTMLVideoElement): Abilities {
  const canStream = typeof fetch === 'function' && typeof ReadableStream === 'function';
  return {
    hlsJs: HLS_JS_TYPES.some((type) => mediaSourceKind()?.isTypeSupported(type)),
    nativeHls: NativeEngine.isSupported(video),
    mpegtsJs: canStream && (mediaSourceKind()?.isTypeSupported(BASELINE) ?? false),
    webrtc: hasWebRtc(),
    stream: typeof WebSocket === 'function' && (globalThis.MediaSource?.isTypeSupported(BASELINE) ?? false),
    isApple: navigator.vendor.startsWith('Apple'),
  };
}

function hasWebRtc(): boolean {
  if (typeof RTCPeerConnection !== 'function') return false;
  return RTCRtpReceiver.getCapabilities?.('video')?.codecs.some(({ mimeType }) => mimeType === 'video/H264') ?? false;
}
