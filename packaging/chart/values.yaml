# docs/start/helm.md explains the chart. A value that Bitnami's etcd chart has too has the same name there.

# 1, 3 or 5. Change it with `helm upgrade`, never with `kubectl scale`.
replicaCount: 3

# The objects are called RELEASE-etcd, or RELEASE if that contains "etcd".
nameOverride: ""
fullnameOverride: ""
clusterDomain: cluster.local
commonLabels: {}
commonAnnotations: {}

global:
  imageRegistry: ""
  imagePullSecrets: []
  defaultStorageClass: ""
  compatibility:
    openshift:
      # Leaves runAsUser, runAsGroup and fsGroup to OpenShift: auto (where its API exists), force or disabled.
      adaptSecurityContext: auto

# The project publishes no image. Push the image of packaging/build to your own registry, and set `registry` and `repository`.
# The default name only finds an image that was loaded into the node: the chart never pulls it, whatever `pullPolicy` says.
image:
  registry: localhost
  repository: sternpost/etcd
  # The default is the chart's appVersion. A digest replaces the tag.
  tag: ""
  digest: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

auth:
  rbac:
    # Creates the user root and turns authentication on, at each start that finds it off.
    create: true
    # Without a password and a Secret, the chart draws a password, and makes its Secret immutable.
    # A changed password restarts the pods, and replaces the old one.
    rootPassword: ""
    existingSecret: ""
    existingSecretPasswordKey: etcd-root-password
  client:
    secureTransport: false
    # Either a Secret with the files below, or a certificate that each member signs itself.
    existingSecret: ""
    useAutoTLS: false
    # Clients need a certificate of the authority in caFilename.
    enableAuthentication: false
    certFilename: cert.pem
    certKeyFilename: key.pem
    # The default is ca.crt.
    caFilename: ""
  # Choose this at the installation: the scheme is part of each member's URL.
  peer:
    # true, false, or auto: true, unless the members have plaintext URLs already.
    secureTransport: auto
    # Members check each other's certificates. Without a Secret, the chart draws a CA and a certificate.
    existingSecret: ""
    # Only encrypts: members accept any certificate.
    useAutoTLS: false
    certFilename: cert.pem
    certKeyFilename: key.pem
    # The default is ca.crt.
    caFilename: ""

backup:
  # s3://BUCKET/PREFIX, gs://, az:// or file://. Empty means no backup.
  # A prefix belongs to one store: a new installation beside an existing backup does not start.
  to: ""
  # Public keys of age, as a list or one per line. A backup needs them, or `unencrypted`.
  recipients: []
  unencrypted: false
  endpoint: ""
  region: ""
  # A Secret whose keys become variables, such as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
  existingSecret: ""
  # Durations. Empty means the server's default.
  interval: ""
  full: ""
  keep: ""

autoCompactionMode: ""
autoCompactionRetention: ""
# Empty gives a new installation a token of its own. An upgrade keeps the token in use.
initialClusterToken: ""
logLevel: info

# Further flags, such as --quota-backend-bytes=4GiB. A flag that the chart sets is changed through extraEnvVars.
extraArgs: []
# Further variables, as in a container's `env`. They replace the chart's variables of the same name.
extraEnvVars: []
# The names of a ConfigMap and a Secret whose keys become variables.
extraEnvVarsCM: ""
extraEnvVarsSecret: ""
# Sets ETCDCTL_ENDPOINTS and the variables for TLS in the pods. etcdctl then refuses the flags of the same names.
# true, false, or auto: only with client TLS or another client port.
etcdctlVariables: auto

# Only after a majority is lost for good: the pod that becomes the only member at its next start.
survivor: ""

# The Job that adds and removes members before an upgrade or a rollback that changes replicaCount.
resizeJob:
  enabled: true
  # Also with an unchanged replicaCount. Set it for one upgrade, to undo a resize that failed halfway.
  always: false
  timeout: 2m
  # Ends a Job whose pod never starts. Keep it above the timeout.
  activeDeadlineSeconds: 900
  # A sidecar that a service mesh injects would keep the Job from ending.
  podAnnotations: {}

persistence:
  # Without it a pod loses its data when it is deleted, and the others replace it.
  enabled: true
  # "-" turns dynamic provisioning off.
  storageClass: ""
  accessModes: [ReadWriteOnce]
  size: 8Gi
  annotations: {}
  labels: {}
  selector: {}

persistentVolumeClaimRetentionPolicy:
  enabled: false
  whenScaled: Retain
  whenDeleted: Retain

containerPorts:
  client: 2379
  peer: 2380
  # Probes and metrics, without TLS.
  metrics: 9090

service:
  enabled: true
  type: ClusterIP
  clusterIP: ""
  ports:
    client: 2379
  nodePorts:
    client: ""
  loadBalancerSourceRanges: []
  annotations: {}
  headless:
    annotations: {}

networkPolicy:
  # Only the pods of this release reach the peer port.
  enabled: true
  # If false, clients need the label FULLNAME-client: "true", or a rule in extraIngress.
  allowExternal: true
  extraIngress: []

pdb:
  create: true
  # The default is maxUnavailable: 1.
  minAvailable: ""
  maxUnavailable: ""

metrics:
  # Creates the Service FULLNAME-metrics. The objects below need it, and the first two the Prometheus operator.
  enabled: false
  serviceMonitor:
    enabled: false
    interval: 30s
    additionalLabels: {}
    relabelings: []
  prometheusRule:
    # Sternpost's alert rules, and those in `rules`.
    enabled: false
    additionalLabels: {}
    rules: []
  dashboard:
    # A ConfigMap with Sternpost's Grafana dashboard. Grafana's sidecar finds it by these labels.
    enabled: false
    labels: {grafana_dashboard: "1"}

# /livez answers during a long start too, so there is no probe for the start.
livenessProbe:
  enabled: true
  initialDelaySeconds: 10
  periodSeconds: 10
  timeoutSeconds: 10
  failureThreshold: 6
readinessProbe:
  enabled: true
  periodSeconds: 2
  timeoutSeconds: 10
  failureThreshold: 3

resources:
  requests:
    cpu: 100m
    memory: 256Mi

podSecurityContext:
  enabled: true
  fsGroup: 1001
  fsGroupChangePolicy: OnRootMismatch
containerSecurityContext:
  enabled: true
  runAsUser: 1001
  runAsGroup: 1001
  runAsNonRoot: true
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
  seccompProfile:
    type: RuntimeDefault

serviceAccount:
  create: true
  name: ""
  # For example the role with which backups are written.
  annotations: {}

podLabels: {}
podAnnotations: {}
# soft, hard or "": members prefer, or need, nodes of their own. `affinity` replaces it.
podAntiAffinityPreset: soft
affinity: {}
nodeSelector: {}
tolerations: []
topologySpreadConstraints: []
priorityClassName: ""
terminationGracePeriodSeconds: 30
updateStrategy: {}
initContainers: []
sidecars: []
extraVolumes: []
extraVolumeMounts: []
