apiVersion: v2
name: selvage
description: A cluster-aware media fabric. Edges face RTMP, RTMPS and RTMFP clients, origins own the streams and keep one replicated log.
type: application
version: 0.6.0
appVersion: "0.6.0"
kubeVersion: ">=1.28.0-0"
keywords: [rtmp, rtmfp, streaming, raft]
