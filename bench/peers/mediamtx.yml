# A format string of bench/src/measure/mediamtx.rs.
logLevel: warn
api: false
metrics: false
pprof: false
playback: false
rtsp: false
webrtc: false
srt: false
rtmp: true
rtmpEncryption: "no"
rtmpAddress: {ip}:{RTMP_PORT}
hls: true
hlsAddress: {ip}:{HLS_PORT}
hlsEncryption: true
hlsServerCert: {cert}
hlsServerKey: {key}
hlsAlwaysRemux: true
hlsVariant: lowLatency
hlsSegmentDuration: 1s
hlsPartDuration: 200ms
paths:
  all_others:
