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

# The volumes for objects. Each name is a tier of disk backends. `hot: null` removes this one.
disks:
  hot:
    # How many volumes of this size each node has in the tier.
    count: 1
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

# The Service for S3. Without an Ingress or `config.s3.public_url`, share links use its name.
service:
  type: ClusterIP
  port: 9000
  annotations: {}

# The Ingress for S3. The first host that is not a wildcard is the default of `config.s3.public_url`, with https
# if `tls` covers it. For example:
#
#   ingress:
#     enabled: true
#     hosts: [s3.example.com]
#     tls:
#       - { secretName: s3-certificate, hosts: [s3.example.com] }
ingress:
  enabled: false
  # The cluster's default, if left out.
  className: ""
  annotations: {}
  hosts: []
  tls: []

# The web console. Its port also serves health checks and metrics, which need no credentials.
console:
  # For clients outside Kubernetes, also add their addresses to `networkPolicy.httpFrom`.
  service:
    type: ClusterIP
    port: 9002
    annotations: {}
  # Like `ingress`, and the default of `config.http.public_url`. Without either, sign-in links use
  # localhost:9002, for `kubectl port-forward`.
  ingress:
    enabled: false
    className: ""
    annotations: {}
    hosts: []
    tls: []

# Who may connect, as in the `from` of a NetworkPolicy: an empty list is everybody. Nodes reach each other in any case.
networkPolicy:
  enabled: true
  s3From: []
  # The console, health checks and metrics: every pod of the Kubernetes cluster.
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
# As in the specification of a pod. The pods are spread over machines and zones without it.
affinity: {}
priorityClassName: ""

# One that may use the buckets behind the backends, where these need no keys.
serviceAccountName: ""
podAnnotations: {}

# Labels for every resource and pod, except for the volume claims. They cannot replace the chart's own labels.
commonLabels: {}
# Labels for the pods. They replace `commonLabels`, but not the selector: app.kubernetes.io/name and
# app.kubernetes.io/instance.
podLabels: {}

# The defaults of the security contexts meet the restricted Pod Security Standard. Each field that you set
# replaces its default, and "" removes it. So does null, but Helm 3 drops a null in an upgrade with
# `--reuse-values`. The defaults of the pod:
#
#   runAsNonRoot: true
#   runAsUser: 65532
#   runAsGroup: 65532
#   fsGroup: 65532
#   fsGroupChangePolicy: OnRootMismatch
#   seccompProfile: { type: RuntimeDefault }
podSecurityContext: {}
# The defaults of the container:
#
#   allowPrivilegeEscalation: false
#   readOnlyRootFilesystem: true
#   capabilities: { drop: [ALL] }
securityContext: {}
