# docs/operating/kubernetes.md explains these values, and values.schema.json checks them.

# The number of nodes. Changing it restarts no pod. Before you lower it, decommission the pods with
# the highest numbers: `kvctl node leave NAME --wait`.
replicas: 3

# Used when the cluster is created. Leave these as they are when you scale.
bootstrap:
  # The number of nodes to wait for; at most `replicas`. The first three of them are the seeds.
  nodes: 3
  replication: 3
  # A power of two. It cannot be changed later.
  partitions: 256

# No registry holds this image. Build it from deploy/docker, and push it to your own.
image:
  repository: kvorum
  # Defaults to the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
  # Names of Secrets.
  pullSecrets: []

# That of the StatefulSet. With `rollingUpdate.partition: N`, an upgrade replaces only the pods from
# number N up, and with `type: OnDelete` only those that you delete.
updateStrategy: {}

# The volume of each pod. Kubernetes does not let an upgrade change these.
storage:
  size: 10Gi
  # Empty for the default StorageClass.
  className: ""

resources:
  # The request. There is no limit, because throttling delays heartbeats.
  cpu: 1
  # The request and the limit, in Mi or Gi. The node's memory budget is two thirds of it.
  memory: 1536Mi

# Further settings of docs/reference/configuration.md, such as `log-format: json`. Put "off" in
# quotes, or Helm reads it as false.
settings:
  # About half of `resources.cpu`. The node's own default counts all cores of the machine.
  shards: 1

# Names of existing Secrets, with the files of `kvctl cert create`. Both are required, unless `open`
# is set. A new cluster then requires TLS and tokens. The chart generates no key, because a rendered
# manifest would publish it.
secrets:
  # With the entry cluster.key. It secures the traffic between nodes, and is the first admin.
  clusterKey: ""
  # With the entries tls.crt and tls.key, for the gRPC, Redis and HTTP ports.
  tls: ""

# Lets every pod that reaches a port read and change all data, until `kvctl security require`.
open: false

grpc:
  serviceType: ClusterIP
  serviceAnnotations: {}

# The Redis port (6379), and those for Sentinel (26379) and Cluster (7000) clients, in one Service.
redis:
  enabled: true
  serviceType: ClusterIP
  serviceAnnotations: {}

# The memcached port (11211), with a Service of its own.
memcached:
  enabled: false
  serviceType: ClusterIP
  serviceAnnotations: {}

console:
  # Further host names under which browsers reach the console, such as that of an Ingress.
  hosts: []

# A job before each `helm upgrade`, which stops it unless `kvctl health` and `node ok-to-stop` pass.
# It would also stop an upgrade that repairs a cluster, and any upgrade of one or two nodes.
upgradeGate:
  enabled: false
  # How long the cluster has to become healthy.
  wait: 2m
  # The entry of `secrets.tls` that holds the nodes' CA. Empty if a public CA signed for them.
  tlsCaEntry: ca.crt

# A CronJob that runs `kvctl backup create` and then `prune`. See docs/operating/backup.md.
backup:
  enabled: false
  schedule: "0 */6 * * *"
  # Ends a job that hangs, because no other starts meanwhile. Keep it above the time of a backup.
  activeDeadlineSeconds: 86400
  # s3://BUCKET/PATH, or /backups with `claim`. Empty if the Secret has KVORUM_BACKUP_LOCATION.
  location: ""
  # Keeps every backup of this period, and the last one of each of so many days.
  keepWithin: 2d
  keepDaily: 14
  # Confirms a keepWithin under an hour. Otherwise the job refuses to prune, because 6m is minutes.
  allowShortRetention: false
  # A Secret whose entries become environment variables: AWS_ACCESS_KEY_ID and
  # AWS_SECRET_ACCESS_KEY for a bucket, and KVORUM_TOKEN for a secured cluster.
  credentialsSecret: ""
  # A Secret with the entry backup.key, which encrypts the backups.
  keySecret: ""
  # A Secret with the entry ca.crt, for an S3 server with a private CA.
  s3CaSecret: ""
  # The entry of `secrets.tls` that holds the nodes' CA. Empty if a public CA signed for them.
  tlsCaEntry: ca.crt
  # An existing PersistentVolumeClaim, which is mounted at /backups.
  claim: ""
  # Further variables, such as AWS_REGION, KVORUM_BACKUP_S3_ENDPOINT or KVORUM_BACKUP_RATE.
  env: {}
  serviceAccount: ""
  resources:
    cpu: 500m
    # The request and the limit.
    memory: 512Mi

# Adds the prometheus.io annotations to the pods. They cannot carry a token or a CA, so a secured
# cluster needs the job in docs/alerts.md instead.
prometheusAnnotations: true
podAnnotations: {}

# With `required`, a pod stays pending rather than share a machine with another one. With
# `preferred`, the loss of one machine can take several replicas of a key.
antiAffinity: required
nodeSelector: {}
tolerations: []

clusterDomain: cluster.local
# "[::]" if pods have IPv6 addresses.
listenAddress: 0.0.0.0
