# Added to the values of the manual's installation. The secrets under `config` are as in values of earlier releases.
config:
  http: { max_connections: 2000000 }
  room: { shop_key: inline-secret-of-the-shop-0123456789 }
  auth: { tx_play_key: inline-secret-for-urls }
  transcode: { ladder: [144p], viewers: 0 }
  record: { store: "file:/archive", min_free: 1MiB }
extraVolumes: [{ name: archive, persistentVolumeClaim: { claimName: archive } }]
extraVolumeMounts: [{ name: archive, mountPath: /archive }]
edges: { count: 1 }
recorders: { count: 1 }
transcoders: { count: 1 }
api: { enabled: true }
