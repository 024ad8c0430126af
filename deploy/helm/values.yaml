# Settings of the chart. values.schema.json holds their types; deploy/README.md says how to begin.

image:
  repository: tidewater
  # Default: appVersion of the chart.
  tag: ""
  pullPolicy: IfNotPresent

# Names of Secrets that must exist.
secrets:
  # Key `token`: the admin token, which all nodes share.
  admin: tidewater-admin
  # ca.pem, and ID.pem with ID.key for each origin.
  certificates: tidewater-certificates
  # Key `ca.key`: with it the origins sign certificates for edges.
  ca: tidewater-ca
  # Optional. Keys `access_key` and `secret_key`: the credentials of the bucket in config.record.store.
  store: ""

store:
  # Instead of secrets.store: gives each node a service account token for this audience, such as sts.amazonaws.com.
  # Needs role_arn and sts_endpoint in config.record.s3.
  tokenAudience: ""

# Further configuration of all nodes, by section and key: { hls: { part: 200ms } }
config: {}

# Nodes that vote on placement, take pushes and are the homes of rooms.
origins:
  # 1, 3 or 5. To change it later see "Grow" in docs/operations.md.
  count: 3
  storage: 20Gi
  # Default: that of the cluster.
  storageClass: ""
  resources:
    requests: { cpu: "1", memory: 1Gi }
  # Where encoders push, 1935/tcp.
  service:
    type: LoadBalancer
    annotations: {}

# Nodes that serve viewers. They get their certificates by themselves.
edges:
  # Their number, or the least with autoscaling.
  count: 2
  resources:
    requests: { cpu: "1", memory: 1Gi }
  autoscaling:
    # Needs a metrics adapter that serves tidewater_edge_sent_bytes_per_second for pods.
    enabled: false
    max: 20
    # Mean of the edges, in bytes a second: 70 % of what one machine can send.
    sentBytesPerSecond: 90M
  # Where viewers connect, 80/tcp.
  service:
    type: LoadBalancer
    annotations: {}

# Edges that only record, with their spools on persistent volumes.
recorders:
  # Use 2 or more. With 0 all edges record, and a pod's spool is lost with the pod.
  count: 0
  # More than record.spool and record.min_free together, which are 17Gi by default.
  storage: 20Gi
  # Default: that of the cluster.
  storageClass: ""
  resources:
    requests: { cpu: 500m, memory: 1Gi }

# Lets only publishers, viewers, nodes and pods with these labels in.
networkPolicy:
  enabled: true
  # Pods that may use the admin listener, such as Prometheus; from any namespace.
  admins:
    app.kubernetes.io/name: prometheus

# Both backups, into a volume of their own.
backup:
  enabled: true
  schedule: "17 3 * * *"
  keepDays: 14
  storage: 20Gi
