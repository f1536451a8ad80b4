# The number of brokers: 1, or 3 to 50. Before you lower it, run `tidelog cluster decommission` for the highest ids.
brokers: 3
# How many brokers form the cluster: 1, 3 or 5. The others join it. It is FIXED at installation, and a cluster with one
# founder cannot grow. 0 selects the installed value, else `brokers` if that is 1, 3 or 5, else 3. Set it if you deploy
# with `helm template`, which cannot read the installed value.
founders: 0

image:
  # Required. No image is published: build node/deploy/docker/Dockerfile and push it to your registry.
  repository: ""
  # Defaults to the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# Each broker's volume. It is kept when the release is uninstalled.
storage:
  size: 20Gi
  # Empty selects the default storage class.
  className: ""

# An object store for the old records of topics with remote.storage.enable=true. See docs/operate/tiered-storage.md.
tieredStorage:
  # s3, gcs or azure. It turns tiered storage on.
  provider: ""
  # The bucket, or Azure's container. It must exist.
  bucket: ""
  # A folder in the bucket.
  keyPrefix: ""
  # The address of a store that is not the provider's own, such as http://minio:9000.
  endpoint: ""
  # Only for s3.
  region: ""
  # The storage account. Only for azure.
  account: ""
  # A Secret with these keys. Without one, the brokers use the identity of their pod or of its machine.
  #   s3:    credentials, in the format of ~/.aws/credentials
  #   gcs:   credentials, the JSON key of a service account
  #   azure: accountKey
  secretName: ""

# A CronJob that creates a backup, verifies it, and only then deletes old ones. See docs/operate/backup.md.
backup:
  # When it runs, such as "0 3 * * *". It turns the CronJob on.
  schedule: ""
  # The store is one of these. The first is an existing PersistentVolumeClaim.
  claimName: ""
  # The second is a Secret with the rsm.config.* settings of a bucket under the key `properties`. Its other keys are
  # files in /etc/tidelog/backup-store.
  storeSecretName: ""
  # The age at which backups are deleted.
  keep: 30d
  # A Secret with the job's client settings under the key `properties`. Its other keys are files in /etc/tidelog/client.
  # By default the job logs in as sasl.user. It needs this Secret for a client certificate or OAuth.
  configSecretName: ""
  # Further flags of `tidelog backup create`, such as --rate=50MB.
  extraArgs: []
  # By default, the brokers' ServiceAccount. The job also has their extraEnv, podLabels and podAnnotations.
  serviceAccountName: ""
  resources:
    requests: { cpu: 100m, memory: 512Mi }

tls:
  # A Secret with tls.crt, tls.key and ca.crt. It turns on TLS for clients, between brokers and on the admin port.
  # The certificate must allow server and client use, and cover these names:
  #   RELEASE.NAMESPACE.svc.cluster.local
  #   *.RELEASE-brokers.NAMESPACE.svc.cluster.local
  secretName: ""
  # The principal of that certificate. Any certificate of the CA with this subject can act as a broker.
  principal: User:CN=tidelog
  # Whether clients must present a certificate: none, requested or required.
  clientAuth: none
  # TLS between brokers. To add TLS to a running cluster, upgrade with `optional` first, and then with `required`.
  peer: required

sasl:
  # A Secret with the first user's password under the key `password`. It turns on logins, and needs TLS.
  secretName: ""
  # The first user, which is a super user.
  user: admin
  mechanisms: [SCRAM-SHA-512]
  # A Secret with 32 or more random characters under the key `key`, which hide from clients which users exist. By
  # default the chart creates one. Set it if you deploy with `helm template`, which would create a new key each time.
  decoyKeySecretName: ""

acls:
  # Denies every request that no ACL allows. Needs SASL, or client certificates and a super user.
  enabled: false
  # Further super users, such as User:CN=operator.
  superUsers: []

# A second listener on port 9094, for clients outside Kubernetes. It has the TLS and SASL settings of the first.
external:
  # The address at which those clients reach a broker, with {id} in place of its node id, such as
  # kafka-{id}.example.com:9094 or nodes.example.com:3100{id}. It turns the listener on, and gives each broker a Service
  # named RELEASE-ID-external with that port. The certificate must cover the host names.
  address: ""
  # The type of those Services: LoadBalancer, NodePort, or ClusterIP for a gateway of your own.
  type: LoadBalancer
  # Their annotations, in which {id} is replaced too.
  annotations: {}
  # Allows the listener although clients need no login.
  allowAnonymous: false

# A schema registry in each broker's pod, on port 8081 of the Service RELEASE. With TLS it serves HTTPS. With SASL its
# callers log in as Kafka users. If clients need no login, neither do they, unless extraArgs has --http-auth.
schemaRegistry:
  enabled: false
  # A Secret with the registry's settings file under the key `properties`. It is required if clients need a login, and
  # then holds the registry's own.
  configSecretName: ""

# A REST proxy in each broker's pod, on port 8082, with the same logins. It uses the registry in its pod.
restProxy:
  enabled: false
  # A Secret with the proxy's settings file under the key `properties`. It is required with tls.clientAuth=required.
  configSecretName: ""

# Further broker settings by their Kafka names, such as `num.partitions: 6`. They are visible in the pod's arguments,
# so pass a secret as ${env:NAME} with extraEnv.
config: {}
# Further flags of `tidelog node`. With --connect and TLS, the worker's REST API needs tidelog.rest.auth in the worker's
# file.
extraArgs: []
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

# A broker's memory budget is half of limits.memory, or without a limit half of its machine's memory.
# tidelog.memory.bytes in `config` overrides that.
resources:
  requests: { cpu: 500m, memory: 1Gi }
podAnnotations: {}
# Azure's workload identity needs `azure.workload.identity/use: "true"` here.
podLabels: {}
# An existing ServiceAccount for the brokers, such as one with access to the object store.
serviceAccountName: ""
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
nodeSelector: {}
tolerations: []
# Whether a different Kubernetes node for each broker is `required` or `preferred`. By default, a new cluster requires
# it, and an existing one keeps its rule. Brokers that share a node fail together, so use `preferred` only for tests.
podAntiAffinity: ""
# The pods' affinity. It replaces a preference for different nodes, but a requirement only with its own podAntiAffinity.
affinity: {}
clusterDomain: cluster.local
