# values.schema.json has the type and the limits of each value.

# Push the image of scripts/package.sh to a registry of your own, and name it here.
image: shardkv:0.6.0
# The pull secrets of all pods, such as [{name: my-registry}].
imagePullSecrets: []

# A larger number adds nodes, and the cluster moves shards to them. Before you lower it, run shardkv node remove.
nodes: 3
# These two apply only to the first install. The number of shards is permanent.
replicas: 3
shards: 256

# The chart generates the next two Secrets unless you name your own. Tools that only run helm template, such as Argo CD,
# must name both, and etcd.tlsSecret: they would generate new ones each time.
# A Secret with tls.crt, tls.key and ca.crt, as cert-manager writes it. docs/guides/kubernetes.md lists the names that
# it needs.
tlsSecret: ""
# A Secret with tokens, the file that shardkv token writes. For backups it also needs backup.token.
tokensSecret: ""
# Disables TLS and tokens, so that everyone in the network may read and write. It excludes those Secrets.
insecure: false

# A node takes three quarters of the memory limit as its --max-memory.
resources:
  requests: {cpu: "1", memory: 2Gi}
  limits: {memory: 2Gi}
# An upgrade cannot change these two: resize the claims instead. An empty class selects the cluster's default.
storage: 8Gi
storageClass: ""

# These apply to all pods. Pods spread over zones and hosts, where there are enough.
nodeSelector: {}
tolerations: []
podAnnotations: {}

# How long a terminating pod waits until its shards can do without it, and how long it then hands them over.
stopWaitSeconds: 300
drainSeconds: 60

# The field of a pod that names its zone. Where pods have their node's topology labels, use
# metadata.labels['topology.kubernetes.io/zone'].
zoneField: spec.nodeName
clusterDomain: cluster.local
# More options for shardkv server, such as --threads=2. The size limits apply only to a new cluster: later,
# run shardkv settings.
options: []

backups:
  # Turns on continuous backups, with a full one at this interval, such as 6h. If it is empty, none is taken.
  every: ""
  # How many of those stay on the claim RELEASE-backups. docs/guides/backup-and-restore.md says how much room that
  # needs.
  keep: 7
  # At least two full backups must fit. If the history does not, the oldest backups are deleted early.
  storage: 16Gi
  # A shell command that copies each file off the site: rclone copyto "$BACKUP" "offsite:kv/$BACKUP_NAME"
  copy: ""
  # That command needs an image that has a shell and its program besides shardkv.
  image: ""
  # A Secret whose entries become the command's variables, such as RCLONE_CONFIG_OFFSITE_TYPE.
  secret: ""
  resources:
    requests: {cpu: 100m, memory: 256Mi}

# etcd://HOST:PORT,… of your own etcd. If it is empty, the chart runs three members.
registry: ""
etcd:
  # Before 3.5.23, a defragmentation can corrupt etcd's data.
  image: quay.io/coreos/etcd:v3.5.36
  # A Secret with tls.crt, tls.key and ca.crt, from a CA that issues nothing else. The chart generates one for its own
  # etcd. With your own etcd, this is the nodes' client certificate, and turns TLS on.
  tlsSecret: ""
  # Also keeps the ports without TLS open, for a step of an upgrade or a rollback. See docs/guides/kubernetes.md.
  allowPlaintext: false
  storage: 4Gi
  resources:
    requests: {cpu: 100m, memory: 256Mi}
