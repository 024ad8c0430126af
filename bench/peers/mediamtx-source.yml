# A format string of bench/src/measure/mediamtx.rs: the server that the measured ones pull from.
logLevel: warn
rtmp: false
webrtc: false
srtAddress: {ip}:8890
rtspAddress: {ip}:8554
rtspTransports: [tcp]
hlsAddress: {ip}:8888
hlsVariant: mpegts
hlsAlwaysRemux: true
paths:
  all_others:
