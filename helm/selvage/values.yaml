# The values of this chart. The comment above a value is its documentation: docs/reference/chart.md is generated from
# these comments and values.schema.json. Unknown values are refused. The commands in the comments assume a release
# named media, and leave out the namespace.

# Replaces the chart's name in the names of all objects.
nameOverride: ""
# Replaces "release-chart" in the names of all objects. Do not change it after the installation: the
# origins' volumes are bound to these names.
fullnameOverride: ""
# DNS domain of the Kubernetes cluster.
clusterDomain: cluster.local
# Labels of all objects. Selectors and volume claims do not get them.
commonLabels: {}

image:
  # Repository of the image. There is no public image: build it (helm/image) and push it to a
  # registry that your nodes can reach.
  repository: localhost/selvage
  # Tag. Default: the chart's appVersion.
  tag: ""
  # Digest, such as sha256:...; takes precedence over the tag.
  digest: ""
  # Always, IfNotPresent or Never.
  pullPolicy: IfNotPresent
  # Names of the Secrets for pulling the image.
  pullSecrets: []

log:
  # Log levels by module, such as info,selvage_edge=debug.
  filter: info
  # json or human.
  format: json

# Address that all ports listen on: 0.0.0.0 for IPv4, or [::] for IPv6 and IPv4.
listenAddress: 0.0.0.0

# Origins hold the streams and the replicated log. Each has a volume.
origin:
  # Number of origins: 1, 3, 5 or 7. Even numbers are refused, because they tolerate no more failures than the odd
  # number below. When you raise the number, the new origins vote as soon as they have caught up, and no running pod
  # restarts. To reduce the number, also set origin.remove.members.
  replicas: 3
  # Number of origins that founded the cluster: the replicas of the first installation. Do not
  # change it.
  founders: 3
  # Name of the cluster. Default: the full name of the release. Do not change it: origins ignore
  # other clusters and do not open their logs.
  clusterName: ""
  # Port for links from edges and between origins (gRPC).
  port: 9350
  # Port for health and metrics.
  httpPort: 9351
  # Further keys of the origin's configuration, as in origin.toml: {publish_grace: 5s, limits:
  # {streams: 2000}}. A key that the chart sets is refused, with the value to use instead.
  config: {}
  # Seconds that a terminating origin waits for its publishes to move to others. The pod's grace
  # period is 20 seconds longer.
  drainSeconds: 20
  # Removal of origins from the cluster. An origin stays a member when its pod is deleted. `helm rollback` to a revision
  # with fewer origins removes the other members first, each after all recordings have their copies. From three origins
  # to one, recording segments that only the other two have stay on their volumes. If the removal fails, the rollback is
  # refused, and `kubectl logs job/media-selvage-retire` has the reason. `kubectl scale`, `--no-hooks`, a rollback to a
  # chart without this hook, and Argo CD without origin.remove.members leave members without pods. One eviction can then
  # stop all writes; `helm test` fails, and the alert SelvageVotersDifferFromPods fires. To repair that, run `/selvage
  # cluster retire POD...` in a remaining origin.
  remove:
    # Members to remove at the start of the next upgrade: their pods' names, or their numbers from `selvage cluster
    # status`. Lower origin.replicas in the same upgrade, and name the pods with the highest ordinals: `--set
    # origin.replicas=3 --set 'origin.remove.members={media-selvage-origin-4,media-selvage-origin-3}'`. Members that are
    # down can be removed, too. The upgrade fails unless a majority of the remaining members is reachable. Empty the
    # list with the next upgrade, because new origins reuse the names: `--set-json 'origin.remove.members=[]'`. With
    # `helm template`, pass `--is-upgrade`.
    members: []
    # Timeout of a removal, in seconds; also of the one in a rollback to this revision.
    deadlineSeconds: 120
  # RollingUpdate replaces the origins one by one, from the last to the first, and waits until each
  # is ready: it votes and has applied the latest entries. With OnDelete, you delete the pods
  # yourself.
  updateStrategy: RollingUpdate
  # Seconds that an origin must have been ready before the next one is replaced.
  minReadySeconds: 10
  # The volumes of the origins. If a volume is lost, delete its claim and its pod. The origin then joins under a new
  # number, which replaces the old one.
  persistence:
    # Whether each origin has a volume. Without one, a rescheduled origin returns with an empty
    # folder and rejoins as a new member: for trials only.
    enabled: true
    # Size of each volume. Kubernetes refuses an upgrade that only changes this value. If the storage class allows
    # expansion, first raise spec.resources.requests.storage of each origin's claim. Then run `kubectl delete
    # statefulset media-selvage-origin --cascade=orphan`, which keeps the pods running, and upgrade with the new size.
    # If a claim shows FileSystemResizePending, restart the origins with `kubectl rollout restart`. Without expansion,
    # replace one volume at a time as if it were lost, and wait until its origin is ready.
    size: 10Gi
    # Storage class. Default: that of the cluster. Fast fsync matters more than size.
    storageClass: ""
    # Annotations of the volume claims. Do not change them: claims are immutable.
    annotations: {}
    # Retain or Delete the volumes when the release is deleted.
    whenDeleted: Retain
    # Retain or Delete the volumes of removed origins. An origin that starts with a retained volume waits for
    # cluster.rejoin_after (30 seconds), sets the old files aside, and joins as a new member. Delete the files that end
    # with `.removed-...` when you no longer need them.
    whenScaled: Retain
  # Whether two origins may share a node: required forbids it, preferred avoids it, none allows it.
  # The guarantees for a lost disk assume required.
  antiAffinity: required
  # Spread over zones: DoNotSchedule, ScheduleAnyway, or empty for none.
  zoneSpread: ScheduleAnyway
  # Resource requests and limits. The memory must fit limits.backlog_total (2 GiB).
  resources:
    requests: {cpu: 250m, memory: 1Gi}
    limits: {memory: 4Gi}
  # Labels of eligible nodes.
  nodeSelector: {}
  # Tolerated taints.
  tolerations: []
  # Name of a PriorityClass.
  priorityClassName: ""
  # Annotations of the pods.
  podAnnotations: {}
  # Labels of the pods.
  podLabels: {}
  # Further environment variables of the container.
  extraEnv: []
  # Affinities, as in a pod. They are added to those of antiAffinity.
  affinity: {}
  # Secrets and ConfigMaps with further variables, as in a container.
  envFrom: []
  # Further volumes, as in a pod: [{name: videos, persistentVolumeClaim: {claimName: videos}}].
  extraVolumes: []
  # Mounts of those volumes, as in a container: [{name: videos, mountPath: /videos, readOnly: true}].
  extraVolumeMounts: []

# Edges serve the clients, and have no volumes. They run in up to three pools: the edges for viewers, edge.ingest and
# workers. An upgrade replaces a pool only if the settings of that pool change.
edge:
  # Number of edges, unless autoscaling is on.
  replicas: 2
  # Whether a Job sets the number of edges after each installation, upgrade and rollback: to edge.replicas, or with
  # autoscaling to at least the minimum. The Deployments then have no `replicas`, a field that Helm 3 would reset at
  # each rollback and that would make Helm 4 fail with a conflict. The Job has a Role for this release's edges and
  # autoscaler, so the installer must be allowed to create Roles. `--wait` does not wait for the edges that the Job
  # adds; `kubectl rollout status` does. With false, `helm template` or Argo CD, the manifest has `replicas` instead.
  # With false and autoscaling, a rollback returns to the number of edges that its revision had. With `helm template`,
  # turning autoscaling on leaves a single edge until the autoscaler reacts.
  scaleJob: true
  # How encoders reach the Services of the ingest pool, or of the edges if there is none. The chart fills publish.urls
  # from these values, so that commands and the console show the URLs for RTMP, SRT and WHIP. The pool also announces
  # these addresses to WHIP encoders, so its pods must be able to resolve the names. A change replaces only that pool. A
  # NodePort Service needs a fixed nodePort, for SRT also on the UDP Service, and its URLs have no TLS. If a router
  # changes the ports, set edge.ingest.config.publish.urls and edge.ingest.webrtc.addresses; without an ingest pool, set
  # edge.config.publish.urls and edge.webrtc.addresses.
  encoders:
    # DNS name or IP address of the TCP Service. With edge.tls and a DNS name, the URLs use RTMPS and HTTPS, and the
    # certificate must contain the name. Default: the placeholder HOST. If the release has no ingest pool, no web proxy
    # and no http.cdn, the default is the host of config.http.public_url, or with hostNetwork a node's address.
    host: ""
    # The same for the UDP Service, if its address differs.
    udpHost: ""
  # A second pool of edges, for encoders. It has its own Service and is not autoscaled. Values that it
  # does not have are those of the other edges.
  ingest:
    # Whether it exists.
    enabled: false
    # Number of its edges.
    replicas: 2
    service:
      # LoadBalancer, NodePort or ClusterIP. Default: that of the other edges.
      type: ""
      # Annotations, which are merged over those of the other edges' Services.
      annotations: {}
      # Allowed networks of encoders. Default: those of the other edges.
      loadBalancerSourceRanges: []
      # Node port for the first of rtmpPorts and for UDP; 0 lets Kubernetes choose.
      nodePort: 0
    webrtc:
      # The addresses that the pool announces to WHIP encoders. Default: those of edge.encoders.
      addresses: []
    # Resource requests and limits. Default: those of the other edges.
    resources: {}
    # Labels of eligible nodes. Default: those of the other edges.
    nodeSelector: {}
    # Tolerated taints. Default: those of the other edges.
    tolerations: []
    # Annotations of the pods. Default: those of the other edges.
    podAnnotations: {}
    # Keys that are merged over edge.config for this pool. The pool does not inherit the keys for viewers, which
    # edge.config lists. Here webrtc.convert is "none" by default.
    config: {}
    # Affinities, as in a pod. They are added to those of antiAffinity. Default: those of the other edges.
    affinity: {}
    # Secrets and ConfigMaps with further variables, as in a container. Default: those of the other edges.
    envFrom: []
    # Further volumes, as in a pod. Default: those of the other edges.
    extraVolumes: []
    # Their mounts, as in a container. Default: those of the other edges.
    extraVolumeMounts: []
  # Ports of the pods. Services map the well-known ports to them, so edges need no privilege to bind
  # ports below 1024.
  ports:
    # RTMP (TCP), and RTMFP, SRT and WebRTC (UDP).
    rtmp: 1935
    # RTMPS (TCP), if tls.enabled.
    rtmps: 1936
    # Health and metrics.
    http: 8080
  # Further keys of the edge's configuration, as in edge.toml: {play: {coalesce: 40ms, join_age: 4s, republish_wait:
  # 10s}}. A key that the chart sets is refused, with the value to use instead. The ingest pool and the workers get
  # these keys too, except the keys for viewers: `play.*`, `http.*`, limits.connections, limits.connections_per_address,
  # limits.connections_per_second, limits.encoder_reserve, webrtc.viewers, webrtc.convert, listen.trusted_proxies and
  # rtmfp.late_after. All pools do get http.streams and http.pages, and workers get play.interrupted and
  # play.republish_wait. Each configuration has its own ConfigMap, so old pods restart with the old one. `helm upgrade`
  # and Argo CD delete unused ConfigMaps; with `kubectl apply`, apply again after the rollout with `--prune
  # --prune-allowlist=core/v1/ConfigMap --selector=app.kubernetes.io/instance=media`.
  config: {}
  rtmfp:
    # Whether edges accept RTMFP (UDP). A node's connection tracking can keep sending a client's datagrams to a
    # terminated pod, so the UDP Service has session affinity by address; edge.hostNetwork avoids Services altogether. A
    # terminating edge keeps passing its readiness probe (/servingz), so kube-proxy keeps its sessions during the drain.
    enabled: true
  srt:
    # Whether SRT encoders and players reach the edges, at the UDP port of RTMFP. Default: as
    # rtmfp.enabled. Its other settings go into config: {srt: {latency: 500ms}}.
    enabled: null
  webrtc:
    # Whether edges serve WHIP and WHEP. Default: yes, by TCP, and by UDP if RTMFP or SRT is on. With
    # true, UDP is always on.
    enabled: null
    # The addresses of the viewers' Services, as clients reach them: [udp://198.51.100.7:1935,
    # tcp://tv.example.com:443]. Default: those of edge.encoders if there is no ingest pool; otherwise the host of
    # the offer's URL, with the ports of the pods.
    addresses: []
  # Whether the load balancer sends PROXY protocol v1 or v2 on TCP: true, or the networks of the load balancer, such as
  # [10.0.0.0/8]. With true, the header of any sender is trusted. Connections without a header are refused, also those
  # from inside the cluster. An AWS Network Load Balancer preserves the client's address for instance targets, so a list
  # of networks would refuse all clients. There, set the annotation
  # service.beta.kubernetes.io/aws-load-balancer-target-group-attributes to
  # `proxy_protocol_v2.enabled=true,preserve_client_ip.enabled=false` in edge.service.tcp.annotations.
  proxyProtocol: false
  tls:
    # Whether edges accept RTMPS.
    enabled: false
    # Secret of type kubernetes.io/tls with the certificate; empty with certManager. Changes are
    # loaded without a restart.
    existingSecret: ""
    certManager:
      # Whether cert-manager issues the certificate.
      enabled: false
      # DNS names of the certificate.
      dnsNames: []
      issuerRef:
        # Name of the issuer.
        name: ""
        # Issuer or ClusterIssuer.
        kind: ClusterIssuer
  # How an edge ends. Deleting its pod starts the drain. `/selvage drain` in a pod also ends the process, but Kubernetes
  # then restarts it.
  drain:
    # Seconds that viewers may stay on a terminating edge. Clients that support ReconnectRequest move within the first
    # seconds. HLS players are sent to other edges after half of this time.
    seconds: 300
    # Seconds that a terminating pod of any pool keeps its encoders and pushes; 0 treats encoders as viewers. The pod's
    # grace period is the longer time, plus preStopSeconds, plus 15 seconds. A running push keeps its old settings.
    # `helm upgrade --wait` does not wait for such a pod, and `/selvage drain --now` in the pod ends the wait. With
    # hostNetwork or required antiAffinity, the successor needs a spare node. According to their manuals, other systems
    # wait less. In a node upgrade, GKE ends pods after an hour, EKS fails after 15 minutes unless forced, and AKS fails
    # after 30 minutes. The cluster autoscaler waits 10 minutes, unless the pod has the annotation
    # cluster-autoscaler.kubernetes.io/safe-to-evict: "false"; the ingest pool and the workers have it, and other edges
    # need edge.podAnnotations. An AWS Network Load Balancer ends the connections unless
    # target_health_state.unhealthy.connection_termination.enabled and
    # deregistration_delay.connection_termination.enabled are false.
    publisherSeconds: 43200
    # What precedes SIGTERM. sleep waits for preStopSeconds, so that load balancers remove the edge
    # first (Kubernetes 1.30 and later). command runs `selvage drain`: it needs admin.enabled, and
    # the edge accepts no new clients from then on. none: SIGTERM alone starts the drain.
    preStop: sleep
    # Seconds during which the edge still accepts clients. Cloud load balancers need 25 to 30
    # seconds to stop sending new ones; without a load balancer, 5 are enough.
    preStopSeconds: 30
  # Whether pods use their node's network: RTMFP clients then reach the edge without NAT and
  # connection tracking. One edge per node.
  hostNetwork: false
  service:
    # LoadBalancer, NodePort or ClusterIP.
    type: LoadBalancer
    # Whether TCP and UDP have separate Services. Many cloud load balancers cannot mix them. To give both Services one
    # address, set the annotation of your load balancer on both, such as metallb.universe.tf/allow-shared-ip. Kubernetes
    # merges the ports of a Service by their numbers alone, so delete the Services before you change this value, or
    # before you turn RTMFP on for a common Service. The chart refuses both changes if it can look up the Service.
    split: true
    # Local preserves client addresses and keeps UDP on the node that received it. Cluster hides the addresses, so
    # limits.connections_per_address counts connections by node. Applies to LoadBalancer and NodePort. MetalLB in layer
    # 2 sends all traffic to one node, so with Local only the edges on that node get clients: use BGP, edge.hostNetwork
    # or Cluster.
    externalTrafficPolicy: Local
    # Load balancer implementation. Default: that of the cluster.
    loadBalancerClass: ""
    # Allowed client networks. Default: all.
    loadBalancerSourceRanges: []
    tcp:
      # External ports for RTMP. Port 80 passes many firewalls.
      rtmpPorts: [1935, 80]
      # External port for RTMPS, if tls.enabled.
      rtmpsPort: 443
      # Annotations, such as metallb.universe.tf/allow-shared-ip.
      annotations: {}
      # Node port for the first of rtmpPorts; 0 lets Kubernetes choose.
      nodePort: 0
    udp:
      # Type of the UDP Service, if split. Default: that of the TCP Service.
      type: ""
      # External port for RTMFP, SRT and WebRTC.
      port: 1935
      # Annotations.
      annotations: {}
      # Node port for RTMFP, SRT and WebRTC; 0 lets Kubernetes choose.
      nodePort: 0
  # The autoscaler of the edges for viewers. The chart installs no source of metrics. A target without its source adds
  # no edges, and keeps the autoscaler from removing any: set that target to 0.
  autoscaling:
    # Whether the number of edges follows their load. Turning it on keeps the existing edges.
    enabled: false
    # Minimum number of edges.
    minReplicas: 2
    # Maximum number of edges.
    maxReplicas: 10
    # Target CPU usage in per cent of the request; 0 disables it. It needs metrics-server. CPU usage rises only after
    # the viewers have arrived, so prefer the target viewers.
    cpuPercent: 60
    # Target number of viewers per edge, over all protocols; 0 disables it. Behind a CDN, use egressBytes instead,
    # because this number includes the viewers whom the CDN serves. The target needs Prometheus,
    # monitoring.serviceMonitor, and an adapter that serves pod metrics: `helm install adapter
    # prometheus-community/prometheus-adapter -f helm/selvage/monitoring/adapter.yaml --set
    # prometheus.url=http://YOURS`.
    viewers: 0
    # Name of that metric.
    viewersMetric: selvage_viewers
    # Target number of clients per edge; 0 disables it. It needs the adapter, too.
    connections: 0
    # Name of that metric.
    connectionsMetric: selvage_connections
    # Target bytes per second that an edge sends to clients; 0 disables it. It needs the adapter,
    # too.
    egressBytes: 0
    # Name of that metric.
    egressMetric: selvage_client_out_bytes_per_second
    # Further metrics, as in autoscaling/v2.
    extraMetrics: []
    # Times with a higher minimum: [{from: "2030-05-01T17:45:00Z", until: "2030-05-01T20:00:00Z", minReplicas: 8}]. A
    # CronJob raises the minimum at `from` and lowers it at `until`, which needs no metrics and restarts no pod. With
    # Argo CD, ignore differences in the autoscaler's spec.minReplicas.
    events: []
    scaleDown:
      # Seconds of low load before edges are removed.
      stabilizationSeconds: 600
      # Edges removed per period.
      pods: 1
      # Length of the period in seconds. If it is shorter than drain.seconds, several edges drain at
      # once.
      periodSeconds: 300
  # Edges that may be unavailable when nodes are drained: a number or a percentage.
  maxUnavailable: 1
  # Whether two edges may share a node: required, preferred or none. hostNetwork always requires separate nodes. With
  # required, an upgrade ends one old edge before its successor is ready. If no node is free, the successor starts when
  # that edge has drained.
  antiAffinity: preferred
  # Spread over zones: DoNotSchedule, ScheduleAnyway, or empty for none.
  zoneSpread: ScheduleAnyway
  # Resource requests and limits. A CPU limit would delay media.
  resources:
    requests: {cpu: 500m, memory: 512Mi}
    limits: {memory: 4Gi}
  # Labels of eligible nodes.
  nodeSelector: {}
  # Tolerated taints.
  tolerations: []
  # Name of a PriorityClass.
  priorityClassName: ""
  # Annotations of the pods.
  podAnnotations: {}
  # Labels of the pods.
  podLabels: {}
  # Further environment variables of the container.
  extraEnv: []
  # Affinities, as in a pod. They are added to those of antiAffinity.
  affinity: {}
  # Secrets and ConfigMaps with further variables, as in a container.
  envFrom: []
  # Further volumes, as in a pod.
  extraVolumes: []
  # Their mounts, as in a container.
  extraVolumeMounts: []
  # Seconds for which the edges of all pools stay on a node that Kubernetes has found lost, before others replace them.
  # Kubernetes takes about 50 seconds to find a node lost, and sends no new clients there from then on.
  lostNodeSeconds: 15

# A pool of edges that runs all jobs: pushes, pulls and transcodes. The pool is not autoscaled and gets no viewers, so
# scaling in interrupts no job. Values that the pool does not have are those of the other edges. A change of the jobs
# replaces only the workers. A terminating worker hands over all jobs at once, except its running pushes.
# helm/examples/workers.yaml has one job of each kind.
workers:
  # Whether it exists. The other edges then run no jobs; a change replaces their pods.
  enabled: false
  # Number of workers.
  replicas: 2
  # The image with Debian's FFmpeg, which is under the GPL. Build it with `helm/image/build --ffmpeg`, and again for
  # Debian's security updates. Workers that neither transcode nor convert audio can use the tag of the plain image.
  image:
    # Repository of the image with FFmpeg. Default: image.repository.
    repository: ""
    # Tag. Default: that of the other pods, followed by -ffmpeg.
    tag: ""
    # Digest; takes precedence over the tag.
    digest: ""
  # Entries of [[push]], as in edge.toml: [{streams: live/a, url: "rtmps://a.rtmps.youtube.com/live2",
  # key_file: /etc/selvage/secrets/youtube/key}]. An inline key is refused.
  push: []
  # Entries of [[pull]]: [{streams: live/door, url_file: /etc/selvage/secrets/cameras/door}].
  pull: []
  # Entries of [[renditions]]: [{streams: live/a, transcode: true}].
  renditions: []
  # Entries of [[fallback]]: [{streams: live/a, file: vod/break}].
  fallback: []
  # Hosts that jobs from the admin API may connect to, such as ["*.example.com"]. Default: those of the server's
  # jobs.hosts. Add such a job without an upgrade: `kubectl exec deployment/media-selvage-worker -- /selvage push add
  # live/a URL`.
  hosts: null
  # Streams that one worker transcodes at a time. Default: that of the server's jobs.transcodes.
  transcodes: null
  # Existing Secrets for key_file, url_file and ca. Each entry is the file /etc/selvage/secrets/SECRET/ENTRY. The
  # configuration is a ConfigMap, so the chart refuses an inline key, a URL with a password or a query (other than SRT's
  # mode and latency), and a push URL that ends with a fixed stream key. The chart cannot recognize a secret in the path
  # of a pull's URL; use url_file for such a URL, too.
  secrets: []
  # Destinations and sources that workers can reach with networkPolicy.restrictEgress, as in `egress` of a
  # NetworkPolicy. The default allows RTMP, RTMPS and HTTPS at their usual ports, to any address. Add the ports of
  # cameras and SRT sources.
  egress: [{ports: [{protocol: TCP, port: 1935}, {protocol: TCP, port: 443}]}]
  srt:
    # UDP ports of pulls that are SRT listeners, such as [9000] for "srt://0.0.0.0:9000?mode=listener". If there are
    # any, the chart creates the Service -worker-srt. Only the worker that has the job listens, but the Service chooses
    # among all workers, so use one worker. With N workers, one attempt in N succeeds, and the encoder must retry from a
    # new source port. A listener's URL needs a passphrase, so put it into a url_file.
    ports: []
    # LoadBalancer, NodePort or ClusterIP. Default: that of the other edges' UDP Service.
    type: ""
    # Annotations of the Service.
    annotations: {}
    # Allowed networks of encoders. Default: those of the other edges.
    loadBalancerSourceRanges: []
  # Resource requests and limits, which FFmpeg shares. Default: those of the other edges. Size them for
  # workers.transcodes streams, and leave room for the jobs of a lost worker. The alert for memory does not cover
  # workers.
  resources: {}
  # Whether two workers may share a node: required, preferred or none.
  antiAffinity: preferred
  # Labels of eligible nodes. Default: those of the other edges.
  nodeSelector: {}
  # Tolerated taints. Default: those of the other edges.
  tolerations: []
  # Name of a PriorityClass. Default: that of the other edges.
  priorityClassName: ""
  # Annotations of the pods. Default: those of the other edges.
  podAnnotations: {}
  # Keys that are merged over edge.config, such as {jobs: {default_fallback: 10m}}.
  config: {}
  # Affinities, as in a pod. They are added to those of antiAffinity. Default: those of the other edges.
  affinity: {}
  # Secrets and ConfigMaps with further variables, as in a container. Default: those of the other edges.
  envFrom: []
  # Further volumes, as in a pod. Default: those of the other edges.
  extraVolumes: []
  # Their mounts, as in a container. Default: those of the other edges.
  extraVolumeMounts: []

# Player pages, HLS and HTTP-FLV through an HTTP proxy of the cluster. The chart sets http.public_url and
# listen.trusted_proxies from these values. Encoders and RTMP players still need the Service. Playlist requests wait for
# the next part, and FLV responses never end, so the HTTPRoute has no timeout and the Ingress has annotations for
# ingress-nginx. For another controller, turn off buffering and allow responses of any length.
web:
  # Host name that viewers use.
  host: ""
  # Whether they use HTTPS there.
  https: true
  # Networks of the proxy's pods, such as [10.244.0.0/16]. Any pod in these networks can forge a client's address, so
  # keep them narrow.
  trustedProxies: []
  ingress:
    # Whether the chart creates an Ingress.
    enabled: false
    # Its class. Default: that of the cluster.
    className: ""
    # Secret with the certificate for the host.
    tlsSecret: ""
    # Annotations, which are merged over the timeouts for ingress-nginx.
    annotations: {}
  httpRoute:
    # Whether the chart creates an HTTPRoute of the Gateway API.
    enabled: false
    # Its Gateways: [{name: public, namespace: gateways}].
    parentRefs: []

# Scheduled backups, and a restore into a new release. Nothing deletes old backups.
backup:
  # When a backup is made, as in a CronJob: "0 3 * * *". It needs admin.existingSecret. Default: never. A CronJob runs
  # `selvage backup` at the origins' admin port, which then listens on the pod network and requires the admin token.
  # Turning backups on replaces the origins once. `kubectl create job now --from=cronjob/media-selvage-backup` makes a
  # backup at once.
  schedule: ""
  # Time zone of the schedule.
  timeZone: Etc/UTC
  # Folder for the backups: s3://BUCKET/PREFIX/, or /backup/ with existingClaim.
  to: ""
  # Further arguments of `selvage backup`, such as [--no-media].
  extraArgs: []
  # Backup, or folder of backups, that `helm install` restores before the origins start. Upgrades ignore it. Install a
  # new release with the same envFrom or claim, and with a long timeout, such as `--timeout 2h`. A hook fills the first
  # origin's volume, which needs room for all recordings. The installation is refused if an origin already has a claim.
  # The Secrets of the old namespace, including the publish key, are not in the backup. admin.existingSecret must have
  # the admin token that encrypted the backup. The cluster admits only operators until `/selvage open`. After a failed
  # restore, run `helm uninstall`, and delete the Job media-selvage-from-backup and that claim. The hook runs as
  # serviceAccount.name if that account is your own, and otherwise as the namespace's default account.
  restoreFrom: ""
  # Further arguments of `selvage restore`, such as [--partial].
  restoreArgs: []
  # Volume claim that both commands have at /backup.
  existingClaim: ""
  # Secrets with the AWS_ variables of the bucket: [{secretRef: {name: aws}}].
  envFrom: []
  # What both can reach with networkPolicy.restrictEgress, as in `egress` of a NetworkPolicy.
  egress: [{ports: [{protocol: TCP, port: 443}]}]
  # Resource requests and limits.
  resources:
    requests: {cpu: 100m, memory: 128Mi}
    limits: {memory: 1Gi}

# The pods of hooks, CronJobs and `helm test`.
tools:
  # Whether a hook checks new configurations before an upgrade or a sync of Argo CD changes anything. The hook fails if
  # a pod needs a Secret, a ConfigMap or a claim that does not exist, or if `--check` fails in a copy of a changed pod.
  # The copy has empty folders in place of volume claims. Set false if the configuration names a file on a claim, or if
  # the same upgrade creates a Secret or a ConfigMap of yours that the pods need. `helm install` and a rollback run no
  # check. Helm keeps a refused upgrade as a revision, so always give `helm rollback` the number of a good one. `kubectl
  # apply` waits for no hook: apply `--show-only templates/jobs/check.yaml` first, and wait for its Jobs.
  checkConfig: true
  # Annotations, such as {sidecar.istio.io/inject: "false"}.
  podAnnotations: {}
  # Labels, besides commonLabels.
  podLabels: {}

# Who may publish streams and write shared objects; everybody may play and read. Rules in edge.config.access replace
# this rule, and apply to all pools. To give each publisher a key of its own, run `/selvage key new NAME` in an origin.
access:
  # Whether everybody may publish and write. Otherwise clients need a key, also inside the cluster. For OBS, the server
  # is then rtmp://HOST/live, and the stream key is `a?key=KEY` for the stream live/a.
  open: false
  # Secret with the key in its entry "key", without a line end. Edges mount the Secret at /etc/selvage/access, so rules
  # in edge.config.access can name its files. Default: the chart creates media-selvage-publish-key once, and upgrades,
  # rollbacks and `helm uninstall` leave it as it is. With Argo CD or `helm template`, a Job with a Role for this one
  # Secret creates the key. To replace the key, run `kubectl patch secret media-selvage-publish-key --patch
  # '{"stringData": {"key": "NEW"}}'`. Within about two minutes, edges disconnect the users of the old key, without a
  # restart. To avoid that interruption, first set both keys, one in each line; `helm test` fails while there are two.
  existingSecret: ""
  # Whether clients on an edge's loopback need no key. That includes all clients of a sidecar, such as a service mesh's
  # proxy. auto is the same as false.
  trustLoopback: false

# The secret by which edges and origins authenticate each other.
linkSecret:
  # required, or optional while a running release gets its secret: connections without the secret are then accepted,
  # too. auto is required, except that `helm upgrade` takes a release without a secret to optional, and the next
  # upgrade takes it to required.
  mode: auto
  # Secret with the link secret in its entry "secret". Default: the chart creates media-selvage-link-secret once, and
  # upgrades, rollbacks and `helm uninstall` leave it as it is. With Argo CD or `helm template`, a Job fills it. To
  # rotate the secret, put the new and the old one into the entry, one in each line. Wait two minutes, and remove the
  # old one. No pod restarts. If you change this value, the two Secrets must have a line in common until all pods are
  # replaced.
  existingSecret: ""

# Mutual TLS between edges and origins, and between origins. To replace the CA without an interruption, change both
# Secrets in three steps: put the old and the new CA into ca.crt; replace tls.crt and tls.key; remove the old CA from
# ca.crt. After each step, wait until every pod has logged `roots of trust replaced` or `certificate replaced`, which
# takes up to two minutes.
linkTLS:
  # Whether links use mutual TLS; certificates must be signed by the CA below. Turning it on or off
  # restarts all pods, and old and new pods cannot connect to each other meanwhile.
  enabled: false
  # DNS name in the origins' certificates, which the edges' must not have. Default: link.<full
  # name>.
  serverName: ""
  origin:
    # Secret with tls.crt, tls.key and ca.crt of the origins; empty with certManager. The certificate must be valid for
    # servers and clients, and have the DNS name linkTLS.serverName.
    existingSecret: ""
  edge:
    # Secret with tls.crt, tls.key and ca.crt of the edges; empty with certManager. The certificate must be valid for
    # clients, and must not have the DNS name linkTLS.serverName.
    existingSecret: ""
  certManager:
    # Whether cert-manager issues both certificates. Each ca.crt then holds only the CA that signed the certificate
    # beside it, so switch to existingSecret before the issuer's CA changes.
    enabled: false
    issuerRef:
      # Name of the issuer. It must sign for this fabric only, as a CA issuer does.
      name: ""
      # Issuer or ClusterIssuer.
      kind: Issuer

probes:
  # How the kubelet probes the pods: http requests the health port, exec runs `selvage probe` in the
  # container.
  kind: http

# The admin port, on the loopback of each pod. Commands run by `kubectl exec` can reach it
# (`/selvage status`, `/selvage drain`), other pods cannot.
admin:
  # Whether it is open. With edge.hostNetwork the loopback is that of the node, so edges open it
  # only if existingSecret is set.
  enabled: true
  # Port.
  port: 9352
  # Secret with the admin token, which each request must carry. Commands in the pods read it themselves. Default: the
  # chart creates media-selvage-admin-token once, like the link secret. To serve the console as /selvage/admin/ at the
  # public ports, set edge.config.admin.public. With edge.tls or HTTPS at web.host, the chart then sets
  # admin.require_tls.
  existingSecret: ""
  # Key of the Secret.
  secretKey: token
  service:
    # Whether the Service for the console exists. Run `kubectl port-forward service/media-selvage-admin 9352`, and
    # open http://localhost:9352/. The console shows the placeholder HOST
    # in URLs until you set edge.config.http.public_url and edge.encoders.host. Links to traces lead to the forwarded
    # port of the chart's Jaeger, or to edge.config.admin.trace_url; a change of that key replaces all pools.
    enabled: true
    # Sources in the cluster that can reach it, as in `from` of a NetworkPolicy.
    # Default: only `kubectl port-forward`.
    from: []

tracing:
  # Whether traces are exported by OTLP over gRPC.
  enabled: false
  # Collector, such as http://collector.observability:4317. Default: the Jaeger of this chart, if
  # enabled.
  endpoint: ""
  # Share of successful plays, writes and calls that is traced, 0 to 1.
  sample: 1
  # Whether clients may set the trace of their requests, which is then exported regardless of the
  # share. Not for public edges.
  clients: false
  # One in this many key frames of each stream is traced from its publisher to its viewers,
  # regardless of the share. 0 traces only frames requested by `selvage trace`.
  frames: 0

# A Jaeger with storage in memory, for trials. If networkPolicy.enabled, its page is reachable only
# by kubectl port-forward.
jaeger:
  # Whether it is installed.
  enabled: false
  # Image.
  image: cr.jaegertracing.io/jaegertracing/jaeger:2.15.0
  # Resource requests and limits. The memory limits the number of traces.
  resources:
    requests: {cpu: 100m, memory: 256Mi}
    limits: {memory: 1Gi}

monitoring:
  # Number of streams with metrics of their own in each process, labelled with their names; 0 is
  # none. Anyone who may scrape can read these names, which may be all that a viewer needs.
  streams: 0
  serviceMonitor:
    # Whether Prometheus Operator scrapes all processes, at /metrics of their health ports. If
    # networkPolicy.enabled, set networkPolicy.monitoringFrom.
    enabled: false
    # Scrape interval.
    interval: 30s
    # Labels by which your Prometheus selects it.
    labels: {}
  prometheusRule:
    # Whether the alerts of monitoring/rules.yaml are installed. They use the labels that serviceMonitor sets. The alert
    # for full disks needs the kubelet's metrics, and the alert for memory needs the limits in resources.
    # SelvageProblemCritical and SelvageProblemWarning fire for every problem that Selvage reports.
    enabled: false
    # Labels by which your Prometheus selects them.
    labels: {}
  dashboard:
    # Whether the dashboards of monitoring/ are installed as a ConfigMap for Grafana's sidecar. You can also import
    # monitoring/dashboard.json by hand. Its last row shows single streams if monitoring.streams is set.
    enabled: false
    # Label by which the sidecar selects it.
    labels: {grafana_dashboard: "1"}

# Applications with scripts (main.asc), for the origins.
apps:
  # ConfigMaps by application: {chat: my-chat-scripts}.
  configMaps: {}
  # Volume claim with the folders. Excludes configMaps.
  existingClaim: ""

networkPolicy:
  # Whether only edges, origins and jobs of this release can reach origins. Whoever is admitted at the origins' port can
  # make the same calls as an origin, including changes of the membership.
  enabled: true
  # With edge.hostNetwork: the networks of the nodes, because policies cannot identify pods on their
  # node's network. Every process on those nodes can then reach origins: use linkTLS.
  nodeCIDRs: []
  # Sources that can reach health and metrics, as in `from` of a NetworkPolicy. The kubelet always
  # can.
  monitoringFrom: []
  # Whether edges and origins can reach only each other, DNS and the trace collector, and tools only what they need.
  # Edges and scripts that are members of groups need UDP to the other members: use extraEgress. The pods of hooks,
  # CronJobs and the test can reach DNS, origins and edges; some also reach apiServerEgress or backup.egress.
  restrictEgress: false
  # Further destinations with restrictEgress, as in `egress` of a NetworkPolicy.
  extraEgress: []
  # With restrictEgress: the Kubernetes API, for the Jobs that use it.
  apiServerEgress: [{ports: [{protocol: TCP, port: 443}, {protocol: TCP, port: 6443}]}]

serviceAccount:
  # Whether to create a ServiceAccount. It has no rights and no token, because edges and origins do not use the
  # Kubernetes API. Only the Jobs that set the number of edges or create the publish key have a token.
  create: true
  # Name. Default: the full name of the release.
  name: ""
  # Annotations.
  annotations: {}

# Security context of the pods. Set runAsUser and fsGroup to null if the platform assigns them.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}

# Security context of the containers.
containerSecurityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  privileged: false
  capabilities: {drop: [ALL]}
