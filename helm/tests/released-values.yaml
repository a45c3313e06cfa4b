# The default values of the released chart, which `helm upgrade --reuse-values` uses in place of today's. Never change them.
nameOverride: ''
fullnameOverride: ''
clusterDomain: cluster.local
commonLabels: {}
image:
  repository: localhost/selvage
  tag: ''
  digest: ''
  pullPolicy: IfNotPresent
  pullSecrets: []
log: {filter: info, format: json}
listenAddress: 0.0.0.0
origin:
  replicas: 3
  founders: 3
  clusterName: ''
  port: 9350
  httpPort: 9351
  config: {}
  drainSeconds: 20
  remove:
    members: []
    deadlineSeconds: 120
  updateStrategy: RollingUpdate
  minReadySeconds: 10
  persistence:
    enabled: true
    size: 10Gi
    storageClass: ''
    annotations: {}
    whenDeleted: Retain
    whenScaled: Retain
  antiAffinity: required
  zoneSpread: ScheduleAnyway
  resources:
    requests: {cpu: 250m, memory: 1Gi}
    limits: {memory: 4Gi}
  nodeSelector: {}
  tolerations: []
  priorityClassName: ''
  podAnnotations: {}
  podLabels: {}
  extraEnv: []
edge:
  replicas: 2
  ports: {rtmp: 1935, rtmps: 1936, http: 8080}
  config: {}
  rtmfp: {enabled: true}
  proxyProtocol: false
  tls:
    enabled: false
    existingSecret: ''
    certManager:
      enabled: false
      dnsNames: []
      issuerRef: {name: '', kind: ClusterIssuer}
  drain: {seconds: 300, preStop: sleep, preStopSeconds: 30}
  hostNetwork: false
  service:
    type: LoadBalancer
    split: true
    externalTrafficPolicy: Local
    loadBalancerClass: ''
    loadBalancerSourceRanges: []
    tcp:
      rtmpPorts: [1935, 80]
      rtmpsPort: 443
      annotations: {}
      nodePort: 0
    udp:
      type: ''
      port: 1935
      annotations: {}
      nodePort: 0
  autoscaling:
    enabled: false
    minReplicas: 2
    maxReplicas: 10
    cpuPercent: 60
    connections: 0
    connectionsMetric: selvage_connections
    egressBytes: 0
    egressMetric: selvage_client_out_bytes_per_second
    extraMetrics: []
    scaleDown: {stabilizationSeconds: 600, pods: 1, periodSeconds: 300}
  maxUnavailable: 1
  antiAffinity: preferred
  zoneSpread: ScheduleAnyway
  resources:
    requests: {cpu: 500m, memory: 512Mi}
    limits: {memory: 4Gi}
  nodeSelector: {}
  tolerations: []
  priorityClassName: ''
  podAnnotations: {}
  podLabels: {}
  extraEnv: []
access: {open: false, existingSecret: ''}
linkTLS:
  enabled: false
  serverName: ''
  origin: {existingSecret: ''}
  edge: {existingSecret: ''}
  certManager:
    enabled: false
    issuerRef: {name: '', kind: Issuer}
probes: {kind: http}
admin: {enabled: true, port: 9352, existingSecret: '', secretKey: token}
tracing: {enabled: false, endpoint: '', sample: 1, clients: false, frames: 0}
jaeger:
  enabled: false
  image: cr.jaegertracing.io/jaegertracing/jaeger:2.15.0
  resources:
    requests: {cpu: 100m, memory: 256Mi}
    limits: {memory: 1Gi}
monitoring:
  streams: 0
  serviceMonitor:
    enabled: false
    interval: 30s
    labels: {}
  prometheusRule:
    enabled: false
    labels: {}
  dashboard:
    enabled: false
    labels: {grafana_dashboard: '1'}
apps:
  configMaps: {}
  existingClaim: ''
networkPolicy:
  enabled: true
  nodeCIDRs: []
  monitoringFrom: []
  restrictEgress: false
  extraEgress: []
serviceAccount:
  create: true
  name: ''
  annotations: {}
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
containerSecurityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  privileged: false
  capabilities:
    drop: [ALL]
