# A trial on any cluster, even with a single node: three small origins, two edges, and Jaeger.
origin:
  antiAffinity: preferred
  persistence: {size: 1Gi}
  config:
    limits: {backlog_total: 128MiB}
    # The default would keep the whole volume free.
    record: {keep_free: 256MiB}
  resources:
    requests: {cpu: 50m, memory: 128Mi}
    limits: {memory: 512Mi}
edge:
  drain: {seconds: 20, preStopSeconds: 5}
  service: {type: ClusterIP}
  resources:
    requests: {cpu: 50m, memory: 128Mi}
    limits: {memory: 512Mi}
tracing: {enabled: true}
jaeger: {enabled: true}
