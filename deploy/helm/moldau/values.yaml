# The values of the Moldau chart. docs/operations/kubernetes.md has an example for each task.

# The number of brokers. 'helm upgrade' fills new brokers, and drains brokers before it removes them.
replicaCount: 3

image:
  repository: moldau
  # The default is the appVersion of the chart.
  tag: ""
  pullPolicy: IfNotPresent
  # The names of Secrets with registry credentials.
  pullSecrets: []

# Settings of server.properties for all nodes. They take precedence over the chart's defaults. A change restarts the
# nodes one at a time. They are stored in a ConfigMap, so pass passwords from a Secret with extraEnv instead.
settings: {}

# The volume of each broker. Kubernetes does not allow a change of these values after the installation.
storage:
  size: 20Gi
  # The default is the cluster's default storage class.
  className: ""

# The object store for tiered storage and backups.
store:
  # s3://BUCKET/PREFIX or azure://ACCOUNT/CONTAINER/PREFIX. An empty value turns the store off.
  url: ""
  # A Secret whose keys become environment variables of the brokers, such as AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY
  # or AZURE_STORAGE_KEY. It is not needed with a workload identity: see serviceAccount.
  secretName: ""
  # The space on each broker's volume for records that were read from the store.
  cacheMiB: 1024
  # The time between automatic restore points. 0 turns them off.
  backupIntervalMinutes: 60
  # Restores a new cluster from the store: "latest", or the ID of a restore point. Remove it after the restore.
  restorePoint: ""

# A ServiceAccount for the brokers, through which a cloud can grant access to the store. It has the name of the brokers'
# StatefulSet. To use an existing one, set serviceAccountName instead.
serviceAccount:
  create: false
  # For example eks.amazonaws.com/role-arn or azure.workload.identity/client-id.
  annotations: {}
  labels: {}

# The page cache counts towards the memory limit, so a higher limit serves more reads from memory.
resources:
  requests:
    cpu: 250m
    memory: 1Gi
  limits:
    memory: 2Gi

nodeSelector: {}
tolerations: []

# Separate controllers. With 0, every broker is also a controller. Choose before the installation: the number of
# separate controllers can change later, but not from 0 or to 0.
controllers:
  replicaCount: 0
  storage:
    size: 5Gi
    className: ""
  resources:
    requests:
      cpu: 100m
      memory: 256Mi
    limits:
      memory: 1Gi
  nodeSelector: {}
  tolerations: []

# With "required", two brokers or two controllers never share a Kubernetes node. With "preferred", they share one only
# if there are too few nodes.
antiAffinity: preferred

racks:
  # Sets broker.rack to the zone, so that the replicas of a partition are in different zones.
  enabled: false
  # The pod label that holds the zone. Kubernetes 1.35 and later copy this label from the node to the pod.
  label: topology.kubernetes.io/zone

restart:
  # How long a pod that was asked to stop keeps serving while it is not safe to stop. After this time it stops anyway.
  maxWaitSeconds: 1800

# Access from outside Kubernetes, with one Service for each broker.
external:
  # "NodePort" or "LoadBalancer". An empty value turns external access off.
  type: ""
  # The host name under which clients reach a broker. {id} is replaced with the broker's ID. It is required for
  # LoadBalancer. For NodePort, the default is the IP address of the broker's Kubernetes node.
  host: ""
  # With NodePort, broker N uses this port plus N.
  firstNodePort: 30092
  # Annotations of each Service. {id} is replaced with the broker's ID.
  annotations: {}
  # With LoadBalancer, the CIDR ranges from which clients may connect.
  sourceRanges: []

tls:
  # Encrypts all connections. The nodes authenticate to each other with their certificate. Choose before the
  # installation, because a change needs a restart of all nodes at the same time.
  enabled: false
  # The Secret with tls.crt, tls.key and ca.crt. The default is the name of the brokers' StatefulSet followed by "-tls".
  # The nodes reload a changed Secret without a restart.
  secretName: ""
  # If this is set, the chart asks cert-manager for the certificate, for example {name: moldau-ca, kind: Issuer}.
  issuerRef: {}
  # The subject of the certificate, which has full access. The default is "CN=" followed by the name of the brokers'
  # StatefulSet.
  subject: ""

sasl:
  # Requires a login from clients, and denies everything that no ACL allows. It needs tls.enabled.
  enabled: false
  mechanisms: [SCRAM-SHA-512]
  # Principals that have full access, such as "User:admin".
  superUsers: []

# The HTTP services. They are reachable through the Service whose name ends with "-http". Without sasl.enabled, they
# need no login.
console:
  enabled: false
  # The host names under which browsers reach the console, other than localhost.
  hosts: []
schemaRegistry:
  enabled: false
restProxy:
  enabled: false
connect:
  # Runs a Kafka Connect worker in each broker. Its tasks may use half of resources.limits.memory.
  enabled: false
  # Worker properties, such as value.converter or moldau.connect.task.memory.bytes.
  settings: {}
  # The names of Secrets that all connectors may read, as ${dir:/etc/kafka/connect/SECRET:KEY}.
  secrets: []
sql:
  # Runs streaming SQL in each broker. It may use a third of resources.limits.memory, but at most 2 GiB.
  enabled: false

# Objects for the Prometheus Operator. The pods always serve their metrics on port 9080.
monitoring:
  # Creates a PodMonitor.
  enabled: false
  interval: 30s
  # The labels by which your Prometheus selects PodMonitors and PrometheusRules.
  labels: {}
  # The content of a PrometheusRule: --set-file monitoring.rules=deploy/prometheus/alerts.yml
  rules: ""
  # A dashboard for Grafana's sidecar: --set-file monitoring.dashboard=deploy/grafana/moldau.json
  dashboard: ""

# A Job runs 'moldau apply' after each installation and upgrade. It deletes nothing.
apply:
  # The content of the file: --set-file apply.file=cluster.yaml
  file: ""
  # The names of Secrets whose keys become environment variables of the Job, for 'passwordEnv' and 'secretEnv'.
  secrets: []
  # With sasl.enabled, the Job's login for schemas, connectors and SQL. Connectors and queries get its permissions.
  # The file may itself create the user and its ACLs.
  registryLogin:
    user: ""
    # The environment variable that holds the password.
    passwordEnv: ""

# Mirrors that copy other clusters to this one. The Job of 'apply' creates and updates them. It never deletes a mirror,
# fails over, or restarts a mirror that has failed over. An entry has the keys that docs/operations/apply.md describes,
# with sourceSecret in place of secretEnv:
#
#   - name: east
#     source: {bootstrap.servers: "east.example.com:9092", security.protocol: SASL_SSL, sasl.mechanism: SCRAM-SHA-512}
#     sourceSecret:
#       name: east-login
#       # Further client properties, each with the key of the Secret that holds its value.
#       keys: {sasl.jaas.config: jaas}
mirrors: []

# The following values apply to all pods, including those of the Jobs.
podLabels: {}
podAnnotations: {}
priorityClassName: ""
serviceAccountName: ""
# On OpenShift, set runAsUser, runAsGroup and fsGroup to null, because the platform assigns them.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile:
    type: RuntimeDefault

# Additional environment variables, volumes and mounts of the nodes, for example for a Kerberos keytab.
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

# The DNS suffix of the Kubernetes cluster.
clusterDomain: cluster.local
