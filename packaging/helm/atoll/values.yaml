# See docs/deploy/kubernetes.md.

# Build the image from the Containerfile, and push it to your registry. Give each build its own tag: only a change starts a rollout.
# A new release can be rolled back until you run `atoll upgrade finalize`. The chart never does that.
image: localhost/atoll:0.1.5
imagePullPolicy: IfNotPresent
imagePullSecrets: []

# Number of nodes, distributed evenly over the zones. Change it with `helm upgrade`.
replicas: 3

# The values from here to `clusterDomain` cannot be changed after installation.
cluster: atoll
datacenter: dc1
# Each zone is a rack, with the pods RELEASE-ZONE-ORDINAL. Without zones, the pods RELEASE-ORDINAL are all in the rack `default`.
zones: []
# A power of two: about 100 per node at the largest planned datacenter size.
partitions: 1024
# Initial replication factor of the keyspace `default`.
replicationFactor: 3
# Number of nodes that bootstrap the cluster. `replicas` cannot be lower.
seeds: 3
clusterDomain: cluster.local

# To join a running cluster as another datacenter: the contents of its topology file.
joinTopology: ""

# Node addresses for datacenters outside this Kubernetes cluster. Traffic within the datacenter does not use them.
external:
  # Each node has the address POD.DOMAIN:7400.
  domain: ""
  # HOST:PORT by pod name, for fixed addresses or node ports, such as {atoll-zone-a-0: "203.0.113.1:30400"}. Takes precedence over `domain`.
  addresses: {}
  # If set, each node gets a UDP Service named POD-external. It takes `annotations` and the fields of
  # a Service's spec, such as {type: LoadBalancer}. A NodePort uses the port of the node's address.
  service: {}

# Problem codes of `atoll status` that do not hold up restarts, such as [dc-down]. The check covers all datacenters, and
# always ignores an expired gateway certificate. The rollout still waits for this release's pods to be ready.
# With remote replicas down, a restart can interrupt QUORUM requests and serial keyspaces.
rolloutIgnores: []

# RELEASE-drain runs before an upgrade or rollback, and removes nodes. RELEASE-rollout runs afterwards, adds nodes and restarts pods.
# It replaces outdated pods that are not ready first: together if they have not passed their startup probe, and otherwise one at a
# time, once all pods have passed it. A restarted pod keeps its name and volume, and its peers look up its new address.
# The hooks continue after Helm's timeout.
# Argo CD syncs the ConfigMap and the hooks' account and role in wave -2, the drain in wave -1, and everything else in wave 0.
hooks:
  # A drain or rollout fails after this long without a replaced pod or a moved partition.
  progressDeadlineSeconds: 1800
  # The total time limit of each hook. It also ends one whose own pod cannot start.
  activeDeadlineSeconds: 86400

certificates:
  # Secret with ca.crt, and POD.crt and POD.key for each pod. Default: RELEASE-nodes.
  nodeSecret: ""
  # Secret with ca.crt, admin.crt and admin.key. Default: RELEASE-admin.
  adminSecret: ""

gateway:
  # The HTTP gateway. `tlsSecret` and `allowPlaintext` also apply to Redis and memcached.
  enabled: true
  # Secret with tls.crt and tls.key. Default: RELEASE-gateway.
  tlsSecret: ""
  # Serve without TLS. Use this only behind a TLS proxy or service mesh.
  allowPlaintext: false
  # Each entry is a Service named RELEASE-KEY. It takes `port`, `annotations`, and other fields of a
  # Service's spec, such as `type` and `loadBalancerSourceRanges`. The web console accepts all DNS names of these Services.
  services:
    gateway:
      type: ClusterIP

redis:
  enabled: false
  # As `gateway.services`. A load balancer for HTTP does not expose Redis or memcached.
  services:
    redis:
      type: ClusterIP

memcached:
  enabled: false
  database: 0
  # The client name of connections without credentials. If empty, they are refused. Requires `allowFrom`.
  client: ""
  # Serve memcached without TLS. Requires `allowFrom`.
  plaintext: false
  # Who may connect: the `from` entries of a NetworkPolicy, such as {ipBlock: {cidr: 10.9.1.0/24}}.
  # If the network plugin does not enforce policies, every pod can connect. So can any pod that another policy admits to all ports.
  # Helm removes the policy before the pods restart: unset `client` and `plaintext` in one upgrade, and `allowFrom` or `enabled` in the next.
  allowFrom: []
  # Required with `allowFrom`. `open` admits everyone to the nodes' other ports, including the admin port. `closed` leaves them
  # to your own NetworkPolicies, which must allow 7400/UDP.
  otherPorts: ""
  # As `gateway.services`. With `allowFrom`, an external Service needs `externalTrafficPolicy: Local`, and a load balancer also
  # `loadBalancerSourceRanges`.
  services:
    memcached:
      type: ClusterIP

# Node settings by section, such as {storage: {cache_bytes: 1GiB}}. See docs/reference/configuration.md.
settings: {}
# Environment of the nodes, such as the OTEL_* variables.
env: []
envFrom: []

# Cannot be changed after installation. To grow a volume, edit its claim.
storage:
  size: 20Gi
  # A class from `kubectl get storageclass`. If empty, the cluster needs a default class, which new EKS clusters lack.
  className: ""

# Nodes size their caches and threads from the limits.
resources:
  requests:
    cpu: "1"
    memory: 2Gi
  limits:
    memory: 2Gi

admin:
  # Run a pod for `kubectl exec deploy/RELEASE-admin -- atoll ...`.
  enabled: true
  # For this pod and the hooks.
  resources:
    requests:
      cpu: 10m
      memory: 64Mi
    limits:
      memory: 512Mi

backup:
  # Run scheduled backups in the Deployment RELEASE-backup. Requires `s3.url` or `existingClaim`.
  # Its pod has the repository, the key and the admin certificate.
  enabled: false
  # Stop backing up and pruning, but keep the pod for restores. It serves no metrics, so AtollBackupJobDown fires meanwhile.
  suspend: false
  every: 1h
  # Retention, as in `atoll backup prune`. 0 turns a rule off; if all rules are 0, all backups are kept.
  keep: {last: 0, hourly: 24, daily: 7, weekly: 4, monthly: 0}
  # The datacenter in which the repository is stored. Keyspaces with a residency rule are backed up only if it permits this one.
  # While this is empty, such a keyspace makes every backup partial. If no location suits all rules, enable backups in one
  # release for each location.
  location: ""
  # Secret with backup.key, from `atoll backup keygen`. Default: RELEASE-backup.
  keySecret: ""
  noEncryption: false
  s3:
    # s3://BUCKET/PREFIX
    url: ""
    region: ""
    # URL of an S3-compatible server.
    endpoint: ""
    # Secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. After changing it, run `kubectl rollout restart deploy/RELEASE-backup`.
    credentialsSecret: ""
    # Secret with ca.crt, if the server's certificate is from a private CA.
    caSecret: ""
  # An existing ServiceAccount with an IAM role (IRSA or EKS Pod Identity), instead of `s3.credentialsSecret`.
  serviceAccountName: ""
  # An existing PersistentVolumeClaim, instead of S3. Backups are stored in its folder `repository`.
  # Create it on storage that survives the loss of the cluster.
  existingClaim: ""
  # More options for `atoll backup create`, such as [--follow].
  extraArgs: []
  env: []
  podAnnotations: {}
  podLabels: {}
  resources:
    requests:
      cpu: 100m
      memory: 256Mi
    limits:
      memory: 2Gi

# The label of Kubernetes nodes whose values `zones` lists.
zoneLabel: topology.kubernetes.io/zone
# Set to false only for tests: one host failure can then take down several replicas.
onePodPerHost: true
nodeSelector: {}
tolerations: []
priorityClassName: ""
podAnnotations: {}
podLabels: {}
# Seconds that a terminating pod keeps serving while Services stop routing to it.
shutdownDelaySeconds: 5

podSecurityContext:
  runAsNonRoot: true
  runAsUser: 999
  runAsGroup: 999
  fsGroup: 999
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault
