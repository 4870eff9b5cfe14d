# The chart of release 0bab28d: its default values, and the fields of the StatefulSet that it rendered from other
# values and that Kubernetes does not let an upgrade change. Never regenerate this file from a later chart.
defaults:
  config: {}
  data: {size: 20Gi, storageClass: ''}
  disks:
    hot: {size: 100Gi, storageClass: ''}
  env: []
  first: {accessKey: '', existingSecret: ''}
  image: {pullPolicy: IfNotPresent, repository: vaultaire, tag: ''}
  imagePullSecrets: []
  joinSecret: ''
  maintenance: false
  monitoring:
    enabled: false
    labels: {}
    tlsConfig: {}
  networkPolicy:
    enabled: true
    httpFrom:
    - namespaceSelector: {}
    s3From: []
  nodeSelector: {}
  podAnnotations: {}
  priorityClassName: ''
  replicas: 3
  resources:
    requests: {cpu: 250m, memory: 512Mi}
  secrets: []
  service:
    annotations: {}
    port: 9000
    type: ClusterIP
  serviceAccountName: ''
  tlsSecret: ''
  tolerations: []
  zoneSpread: ScheduleAnyway
installations:
- values: {}
  immutable:
    selector:
      matchLabels: {app.kubernetes.io/name: vaultaire, app.kubernetes.io/instance: photos}
    serviceName: photos-vaultaire-nodes
    podManagementPolicy: Parallel
    volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 20Gi}
    - metadata: {name: disk-hot}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 100Gi}
- values:
    replicas: 5
    maintenance: true
    image: {repository: registry.example.com/vaultaire, tag: next, pullPolicy: Always}
    imagePullSecrets:
    - {name: registry}
    config:
      write_to: [hot, warm]
      region: eu-central-1
      s3:
        base_domain: s3.example.com
        trusted_proxies: [10.0.0.0/8]
      http:
        tls: {cert_file: tls/tls.crt, key_file: tls/tls.key}
      gc:
        deletes_per_second: 1000000
        resweep: []
      access_log: {enabled: false}
      first: {bucket: data}
      backup:
        to: [warm]
        passphrase_file: backup/passphrase
        every: 3d
        keep: 30d
      backends:
        warm:
          kind: s3
          region: eu-central-1
          bucket: my-vaultaire
          access_key: AKIAQWERTYUIOPASDFGH
          secret_key: {env: WARM_SECRET_KEY}
          month_max: {requests: 10000000, read: 500GB}
        google:
          kind: gcs
          bucket: my-vaultaire
          service_account: {file: google/account.json}
    env:
    - name: WARM_SECRET_KEY
      valueFrom:
        secretKeyRef: {name: warm, key: secret}
    secrets:
    - {name: backup, key: passphrase}
    - {name: google, key: account.json}
    data: {size: 50Gi, storageClass: fast}
    disks:
      hot: {size: 1Ti, storageClass: fast}
      cold-1: {size: 1.5Ti}
    joinSecret: token
    first: {accessKey: VTAQWERTYUIOPASDFGHJ, existingSecret: first}
    tlsSecret: certificate
    service:
      type: LoadBalancer
      port: 443
      annotations: {example.com/balancer: internal}
    networkPolicy:
      enabled: true
      s3From:
      - ipBlock: {cidr: 10.0.0.0/8}
      httpFrom:
      - podSelector: {}
    monitoring:
      enabled: true
      labels: {release: prometheus}
      tlsConfig: {serverName: s3.example.com}
    resources:
      requests: {cpu: 2, memory: 4Gi}
      limits: {memory: 4Gi}
    zoneSpread: DoNotSchedule
    nodeSelector: {disk: nvme}
    tolerations:
    - {key: storage, operator: Exists}
    priorityClassName: storage
    serviceAccountName: vaultaire
    podAnnotations: {example.com/owner: storage}
  immutable:
    selector:
      matchLabels: {app.kubernetes.io/name: vaultaire, app.kubernetes.io/instance: photos}
    serviceName: photos-vaultaire-nodes
    podManagementPolicy: Parallel
    volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        storageClassName: fast
        resources:
          requests: {storage: 50Gi}
    - metadata: {name: disk-cold-1}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 1.5Ti}
    - metadata: {name: disk-hot}
      spec:
        accessModes: [ReadWriteOnce]
        storageClassName: fast
        resources:
          requests: {storage: 1Ti}
- values:
    disks:
      hot: null
      bulk: {size: 4Ti}
  immutable:
    selector:
      matchLabels: {app.kubernetes.io/name: vaultaire, app.kubernetes.io/instance: photos}
    serviceName: photos-vaultaire-nodes
    podManagementPolicy: Parallel
    volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 20Gi}
    - metadata: {name: disk-bulk}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 4Ti}
