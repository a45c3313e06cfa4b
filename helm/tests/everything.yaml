# Every value that adds something, all at once: no example, but what the manifests are judged by.
nameOverride: media
commonLabels: {team: video}
image: {digest: "sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef", pullSecrets: [registry]}
listenAddress: "[::]"
origin:
  replicas: 5
  config: {publish_grace: 5s, limits: {streams: 2000, backlog_total: 1GiB}}
  remove: {members: [4, origin-5]}
  updateStrategy: OnDelete
  persistence: {storageClass: fast, annotations: {backup: "no"}, whenDeleted: Delete}
  zoneSpread: DoNotSchedule
  nodeSelector: {disk: nvme}
  tolerations: [{key: media, operator: Exists}]
  priorityClassName: high
  podAnnotations: {a: b}
  podLabels: {c: d}
  extraEnv: [{name: RUST_LOG, value: info}]
edge:
  config: {play: {coalesce: 40ms, join_age: 4s, republish_wait: 10s}, objects: {last_writer_wins: [chat, board]}}
  proxyProtocol: true
  tls: {enabled: true, existingSecret: edge-certificate}
  drain: {preStop: command}
  service:
    split: false
    loadBalancerClass: example.org/lb
    loadBalancerSourceRanges: [192.0.2.0/24]
    tcp: {nodePort: 31935, annotations: {a: b}}
    udp: {nodePort: 31936, annotations: {c: d}}
  autoscaling:
    enabled: true
    connections: 5000
    egressBytes: 100000000
    extraMetrics: [{type: Resource, resource: {name: memory, target: {type: Utilization, averageUtilization: 80}}}]
  antiAffinity: required
linkSecret: {mode: optional, existingSecret: links}
linkTLS: {enabled: true, certManager: {enabled: true, issuerRef: {name: ca}}}
probes: {kind: exec}
admin: {existingSecret: admin-token}
tracing: {enabled: true, sample: 0.01}
jaeger: {enabled: true}
monitoring:
  streams: 100
  serviceMonitor: {enabled: true, labels: {release: prometheus}}
  prometheusRule: {enabled: true}
  dashboard: {enabled: true}
access: {existingSecret: publishers}
apps: {configMaps: {chat: chat-scripts}}
networkPolicy:
  restrictEgress: true
  monitoringFrom: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}}]
  extraEgress: [{ports: [{protocol: TCP, port: 443}]}]
