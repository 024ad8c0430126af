# Settings of the chart. values.schema.json holds their types; docs/operate/kubernetes.md is the manual.

image:
  repository: tidewater
  # Default: appVersion of the chart.
  tag: ""
  pullPolicy: IfNotPresent
# As in [{ name: registry }].
imagePullSecrets: []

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
  # Whether nodes read secrets from files, so that they rotate without a restart. Needs an image from 0.2.0 on.
  files: false

# Secret keys of the configuration that existing Secrets hold. These override `config`.
#   auth.token_secret: { name: tidewater-auth, key: token_secret }
secretRefs: {}

store:
  # Instead of secrets.store: gives each node a service account token for this audience, such as sts.amazonaws.com.
  # Needs role_arn and sts_endpoint in config.record.s3.
  tokenAudience: ""

# Further configuration of all nodes, by section and key: { hls: { part: 200ms } }
# Secret keys go into a Secret, but also stay in Helm's history: prefer secretRefs.
config: {}

# Options of all nodes' pods, in the format of Kubernetes. origins, edges, recorders and transcoders take the same keys,
# and a `config` of their own. There, extra* lists are appended, labels and annotations merged, and the rest replaced.
extraEnv: []
extraEnvFrom: []
extraVolumes: []
extraVolumeMounts: []
podLabels: {}
podAnnotations: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""
affinity: {}
# Default: across machines. A constraint without labelSelector selects the pods of the same component.
topologySpreadConstraints: []

# Nodes that vote on placement, take pushes and are the homes of rooms.
origins:
  # 1, 3 or 5. To change it later see "Grow" in docs/operate/maintenance.md.
  count: 3
  storage: 20Gi
  # Default: that of the cluster.
  storageClass: ""
  resources:
    requests: { cpu: "1", memory: 1Gi }
  # Where encoders push. Every `service` also takes loadBalancerClass, loadBalancerSourceRanges and ipFamilyPolicy,
  # which is PreferDualStack by default.
  service:
    type: LoadBalancer
    port: 1935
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
  # Where viewers connect. Use ClusterIP with an Ingress.
  service:
    type: LoadBalancer
    port: 80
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

# Nodes that run ffmpeg; see docs/publish/transcoding.md.
transcoders:
  count: 0
  # An image with ffmpeg. Default: image.repository, and image.tag with the suffix -ffmpeg.
  image:
    repository: ""
    tag: ""
  resources:
    requests: { cpu: "2", memory: 2Gi }

# A Service for encoders that publish over SRT.
srt:
  enabled: false
  service:
    type: LoadBalancer
    port: 9000
    ipFamilyPolicy: SingleStack

# WHIP and WHEP. Media must reach one particular pod, so each opens a UDP and TCP port on its host.
webrtc:
  enabled: false
  edgePort: 8189
  originPort: 8190
  # The public address or name of a pod's host. $(HOST_IP) and $(HOST_NAME) are those that Kubernetes knows.
  advertise: $(HOST_IP)

# An Ingress for viewers.
ingress:
  enabled: false
  className: ""
  host: ""
  # Secret with the certificate of `host`. Without it, URLs start with http://.
  tlsSecret: ""
  # Added to those that turn off buffering and raise the timeouts of ingress-nginx.
  annotations: {}

# A Service for application back-ends: the API of the origins, on port 80, or 443 with TLS.
api:
  enabled: false
  # Secret with tls.crt and tls.key. Required unless the type is ClusterIP.
  tlsSecret: ""
  service:
    type: ClusterIP
    annotations: {}

# Objects for the Prometheus Operator.
monitoring:
  serviceMonitor: false
  interval: 10s
  # The label `cluster` of all metrics. Default: the name of the release.
  cluster: ""
  # Text of a PrometheusRule: --set-file monitoring.rules=deploy/prometheus/alerts.yml
  rules: ""
  # Replaces https://example.org/tidewater in the links from alerts to the runbook.
  docsUrl: ""
  # Labels by which your Prometheus selects both objects.
  labels: {}

# Lets only publishers, viewers, nodes and pods with these labels in.
networkPolicy:
  enabled: true
  # Pods that may use the admin listener, such as Prometheus; from any namespace.
  admins:
    app.kubernetes.io/name: prometheus
  # NetworkPolicy peers that may use the API Service. Default: the pods of this namespace; with TLS, any address.
  apiClients: []

# Both backups, into a volume of their own. The job has the nodeSelector, tolerations and priorityClassName of the
# origins, and takes the pod options above except affinity and topologySpreadConstraints.
backup:
  enabled: true
  schedule: "17 3 * * *"
  keepDays: 14
  storage: 20Gi
  # Includes a SQLite ledger. Set it to false if extraEnv or a file selects PostgreSQL.
  ledger: true
  resources: {}

# Stops all origins and starts an idle pod on the volume of each; see "Disaster recovery" in docs/operate/kubernetes.md.
maintenance: false
