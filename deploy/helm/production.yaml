# An example of values for production: PostgreSQL, S3, a private registry, a node pool, an Ingress and Prometheus.
# Copy it and replace the names. Every Secret and ConfigMap that it names must exist.

image: { repository: registry.example.org/tidewater }
imagePullSecrets: [{ name: registry }]

secrets: { store: tidewater-store, files: true }
secretRefs:
  auth.token_secret: { name: tidewater-auth, key: token_secret }
  hooks.secret: { name: tidewater-auth, key: hooks_secret }
  room.shop_key: { name: tidewater-auth, key: shop_key }
  events.store: { name: tidewater-database, key: uri }

config:
  auth: { allow_guests: false }
  rtmp: { advertise: "push.example.org:1935" }
  # The network of the Ingress controller's pods.
  http: { max_connections: 20000, trusted_proxies: [10.244.0.0/16] }
  hooks: { url: "https://app.example.org/hooks" }
  transcode: { ladder: [720p, 480p], viewers: 50 }
  record:
    store: s3://media/live
    s3: { endpoint: "https://s3.eu-west-1.amazonaws.com", region: eu-west-1 }

nodeSelector: { example.org/pool: video }
tolerations: [{ key: example.org/pool, value: video, effect: NoSchedule }]
priorityClassName: video
podLabels: { example.org/team: video }
extraEnv: [{ name: TIDEWATER_NODE__REGION, value: eu }]

origins:
  topologySpreadConstraints:
    - { maxSkew: 1, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: DoNotSchedule }
  extraVolumes: [{ name: words, configMap: { name: tidewater-words } }]
  extraVolumeMounts: [{ name: words, mountPath: /words, readOnly: true }]
  config:
    room: { filter: /words/words.txt }

edges:
  count: 3
  service: { type: ClusterIP }

recorders:
  count: 2
  podAnnotations: { cluster-autoscaler.kubernetes.io/safe-to-evict: "false" }

transcoders:
  count: 2
  affinity:
    nodeAffinity:
      preferredDuringSchedulingIgnoredDuringExecution:
        - weight: 1
          preference: { matchExpressions: [{ key: example.org/cpu, operator: In, values: [fast] }] }
  config:
    transcode: { jobs: 4 }

ingress: { enabled: true, className: nginx, host: live.example.org, tlsSecret: tidewater-tls }
api: { enabled: true, tlsSecret: tidewater-api-tls }
monitoring: { serviceMonitor: true, labels: { release: prometheus } }
