# A format string of bench/src/measure/mediamtx.rs. web/e2e/webrtc-latency.ts reads it too.
logLevel: warn
api: false
pprof: false
playback: false
rtsp: false
rtmp: false
hls: false
metrics: true
metricsAddress: {ip}:9998
authInternalUsers:
  - user: any
    permissions:
      - action: publish
      - action: read
      - action: metrics
srt: true
srtAddress: {ip}:8890
webrtc: true
webrtcAddress: {ip}:8889
webrtcLocalUDPAddress: {ip}:8189
webrtcIPsFromInterfaces: false
webrtcAdditionalHosts: [{ip}]
paths:
  all_others:
