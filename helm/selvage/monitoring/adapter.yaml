# Values of prometheus-adapter: what edge.autoscaling.viewers, connections and egressBytes ask for, as
# metrics of pods.
rules:
  custom:
  - seriesQuery: selvage_viewers{namespace!="",pod!=""}
    resources: {overrides: {namespace: {resource: namespace}, pod: {resource: pod}}}
    name: {as: selvage_viewers}
    metricsQuery: sum by (<<.GroupBy>>) (selvage_viewers{<<.LabelMatchers>>})
  - seriesQuery: selvage_connections{namespace!="",pod!=""}
    resources: {overrides: {namespace: {resource: namespace}, pod: {resource: pod}}}
    name: {as: selvage_connections}
    metricsQuery: sum by (<<.GroupBy>>) (selvage_connections{<<.LabelMatchers>>})
  - seriesQuery: selvage_client_bytes_total{direction="out",namespace!="",pod!=""}
    resources: {overrides: {namespace: {resource: namespace}, pod: {resource: pod}}}
    name: {as: selvage_client_out_bytes_per_second}
    metricsQuery: sum by (<<.GroupBy>>) (rate(selvage_client_bytes_total{direction="out",<<.LabelMatchers>>}[2m]))
