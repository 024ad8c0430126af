apiVersion: v2
name: tidewater
description: Live relay cluster - RTMP in, HLS, LL-HLS, HTTP-FLV and WebSocket-FLV out, with chat
type: application
version: 0.3.0
appVersion: 0.3.0
kubeVersion: ">=1.32.0-0"
