# Three or five nodes that hold the metadata. Remove a node from the cluster before you lower this.
# operations/kubernetes.md in the manual has the procedures.
replicas: 3

# In maintenance mode, nodes open no data and serve no requests, so that they can be recovered or restored.
maintenance: false

image:
  # Where the image is that deploy/Dockerfile builds.
  repository: vaultaire
  # The release of the chart, if left out.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Keys of vaultaire.toml, which win over those that the chart sets. For example:
#
#   config:
#     write_to: [hot]
#     s3: { base_domain: s3.example.com }
#     backends:
#       warm: { kind: s3, region: eu-central-1, bucket: my-vaultaire, access_key: AKIA..., secret_key: { env: WARM_SECRET_KEY } }
config: {}

# More variables for the program, as in the specification of a container: for example
#
#   env:
#     - name: WARM_SECRET_KEY
#       valueFrom: { secretKeyRef: { name: warm, key: secret-key } }
env: []

# Keys of secrets that the nodes find as files beside vaultaire.toml, as NAME/KEY. For example:
#
#   secrets:
#     - { name: backup, key: passphrase }
#   config:
#     backup: { to: [warm], passphrase_file: backup/passphrase }
secrets: []

# The journal and the metadata of each node. It needs a disk that honours fsync.
data:
  size: 20Gi
  # The cluster's default, if left out.
  storageClass: ""

# A disk of each node for each name: a backend that stores objects. `hot: null` removes this one.
disks:
  hot:
    size: 100Gi
    storageClass: ""

# The secret with the token that lets nodes join, under the key `token`; RELEASE-join, if left out. Nodes
# wait until it exists.
joinSecret: ""

# The first user of a new cluster. Without it, `vaultaire access-key create` makes the first key.
first:
  accessKey: ""
  # A secret that has the secret key under `secret-key`.
  existingSecret: ""

# A secret of the type kubernetes.io/tls with the certificate for S3 clients. Without it, S3 is plain HTTP.
tlsSecret: ""

service:
  type: ClusterIP
  port: 9000
  annotations: {}

# Who may connect, as in the `from` of a NetworkPolicy: an empty list is everybody. Nodes reach each other in any case.
networkPolicy:
  enabled: true
  s3From: []
  # Health checks and metrics: every pod of the Kubernetes cluster.
  httpFrom:
    - namespaceSelector: {}

# A ServiceMonitor and a PrometheusRule with the alerts, for the Prometheus operator.
monitoring:
  enabled: false
  # Those by which the operator selects them, such as `release: kube-prometheus-stack`.
  labels: {}
  # With `config.http.tls`, how Prometheus verifies the nodes: the `tlsConfig` of a ServiceMonitor endpoint. Prometheus
  # connects to pod addresses, so give at least `serverName`.
  tlsConfig: {}

resources:
  requests:
    cpu: 250m
    memory: 512Mi

# DoNotSchedule lets a node wait rather than stand in a zone that has more of them than another. All machines
# need the label topology.kubernetes.io/zone then.
zoneSpread: ScheduleAnyway
nodeSelector: {}
tolerations: []
priorityClassName: ""

# One that may use the buckets behind the backends, where these need no keys.
serviceAccountName: ""
podAnnotations: {}
