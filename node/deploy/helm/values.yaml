# The number of brokers: 1, 3 or 5. It is FIXED at installation, and the chart refuses to change it.
brokers: 3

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

# Further broker settings by their Kafka names, such as `num.partitions: 6`. They are visible in the pod's arguments,
# so pass a secret as ${env:NAME} with extraEnv.
config: {}
# Further flags of `tidelog node`. With --connect, set tidelog.rest.auth in the worker's file, so that its REST API
# requires a login.
extraArgs: []
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

resources:
  requests: { cpu: 500m, memory: 1Gi }
podAnnotations: {}
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 1000
  runAsGroup: 1000
  fsGroup: 1000
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
nodeSelector: {}
tolerations: []
# Replaces the default, which prefers a different Kubernetes node for each broker.
affinity: {}
clusterDomain: cluster.local
