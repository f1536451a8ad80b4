//! The table of security settings, for validation, DescribeConfigs and `docs/reference/broker-settings.md`.

// The type codes of DescribeConfigs.
const BOOLEAN: i8 = 1;
const STRING: i8 = 2;
const INT: i8 = 3;
const LONG: i8 = 5;
const LIST: i8 = 7;
/// The value is hidden.
pub(super) const PASSWORD: i8 = 9;

/// A supported security setting. `default` and `doc` are Markdown.
#[allow(dead_code, reason = "`default` and `doc` are read by the test that generates the reference page")]
pub struct SecuritySetting {
    pub name: &'static str,
    pub(super) type_code: i8,
    pub default: &'static str,
    pub doc: &'static str,
}

const fn setting(name: &'static str, type_code: i8, default: &'static str, doc: &'static str) -> SecuritySetting {
    SecuritySetting { name, type_code, default, doc }
}

pub const SECURITY_SETTINGS: &[SecuritySetting] = &[
    setting(
        "ssl.keystore.location",
        STRING,
        "none",
        "A PEM, PKCS12, JKS or JCEKS file with the private key and its certificate chain.",
    ),
    setting("ssl.keystore.password", PASSWORD, "none", "The password of the key store."),
    setting(
        "ssl.keystore.type",
        STRING,
        "none",
        "Only validated (PEM, PKCS12, JKS or JCEKS), because the content decides the format.",
    ),
    setting("ssl.keystore.key", PASSWORD, "none", "The private key as PEM text."),
    setting("ssl.keystore.certificate.chain", PASSWORD, "none", "The certificate chain as PEM text."),
    setting("ssl.key.location", STRING, "none", "A PEM file with the private key, as in librdkafka."),
    setting("ssl.certificate.location", STRING, "none", "A PEM file with the certificate chain, as in librdkafka."),
    setting("ssl.key.password", PASSWORD, "the key store's password", "The password of the private key."),
    setting(
        "ssl.truststore.location",
        STRING,
        "none",
        "A PEM, PKCS12, JKS or JCEKS file with the trusted certificates.",
    ),
    setting("ssl.ca.location", STRING, "none", "librdkafka's name for `ssl.truststore.location`."),
    setting("ssl.truststore.password", PASSWORD, "none", "The password of the trust store. JKS and JCEKS need none."),
    setting("ssl.truststore.type", STRING, "none", "Only validated, like `ssl.keystore.type`."),
    setting("ssl.truststore.certificates", PASSWORD, "none", "The trusted certificates as PEM text."),
    setting(
        "ssl.client.auth",
        STRING,
        "`none`",
        "Whether a client certificate is `required` or `requested`. A SASL_SSL listener uses only the setting with \
         its own prefix.",
    ),
    setting(
        "ssl.principal.mapping.rules",
        STRING,
        "`DEFAULT`",
        "The rules that derive a user name from a certificate's subject.",
    ),
    setting("ssl.allow.san.changes", BOOLEAN, "`false`", "Whether a reloaded certificate may have fewer host names."),
    setting(
        "ssl.enabled.protocols",
        LIST,
        "`TLSv1.2,TLSv1.3`",
        "The allowed versions. Older ones in the list stay disabled.",
    ),
    setting(
        "ssl.cipher.suites",
        LIST,
        "all supported",
        "The allowed cipher suites. Unsupported ones in the list stay disabled.",
    ),
    setting(
        "ssl.endpoint.identification.algorithm",
        STRING,
        "`https`",
        "If empty, a broker does not check the host names of other brokers.",
    ),
    setting(
        "sasl.enabled.mechanisms",
        LIST,
        "none",
        "Some of PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 and OAUTHBEARER. A SASL listener requires it.",
    ),
    setting(
        "sasl.jaas.config",
        PASSWORD,
        "none",
        "A login module of Kafka. The `user_NAME` options of PlainLoginModule define users for PLAIN.",
    ),
    setting(
        "tidelog.jaas.file",
        STRING,
        "none",
        "A JAAS file whose `KafkaServer` section applies where `sasl.jaas.config` is not set.",
    ),
    setting(
        "sasl.oauthbearer.jwks.endpoint.url",
        PASSWORD,
        "none",
        "The `https:`, `http:` or `file:` URL of the keys that sign tokens. OAUTHBEARER requires it.",
    ),
    setting("sasl.oauthbearer.expected.issuer", STRING, "none", "The issuer of tokens, which OAUTHBEARER requires."),
    setting(
        "sasl.oauthbearer.expected.audience",
        LIST,
        "none",
        "A token must name one of these audiences. Without the setting, it must name none.",
    ),
    setting(
        "sasl.oauthbearer.allow.unverified.issuer",
        BOOLEAN,
        "`false`",
        "Whether a token may name any issuer, if no issuer is expected.",
    ),
    setting(
        "sasl.oauthbearer.allow.unverified.audience",
        BOOLEAN,
        "`false`",
        "Whether a token may name any audience, if no audience is expected.",
    ),
    setting("sasl.oauthbearer.sub.claim.name", STRING, "`sub`", "The claim that holds the user name."),
    setting("sasl.oauthbearer.clock.skew.seconds", INT, "`30`", "The tolerance for the times in a token."),
    setting("sasl.oauthbearer.jwks.endpoint.refresh.ms", LONG, "`3600000`", "How often the signing keys are fetched."),
    setting(
        "tidelog.oauthbearer.ca.file",
        STRING,
        "the `ssl.*` options of the login module, else the public authorities",
        "The certificates that verify the server of the signing keys.",
    ),
    setting(
        "connections.max.reauth.ms",
        LONG,
        "`0` (no limit)",
        "How long a SASL login lasts. If a listener's mechanisms differ, the shortest time applies.",
    ),
    setting("sasl.server.max.receive.size", INT, "`524288`", "The largest request before a login, on all listeners."),
    setting("connection.failed.authentication.delay.ms", INT, "`100`", "The delay of the response to a failed login."),
    setting(
        "tidelog.authentication.timeout.ms",
        INT,
        "`10000`",
        "The time in which a client must finish both TLS and SASL.",
    ),
    setting(
        "tidelog.bootstrap.user",
        STRING,
        "none",
        "A super user for PLAIN and SCRAM that the cluster does not store.",
    ),
    setting(
        "tidelog.bootstrap.password.file",
        STRING,
        "none",
        "The file with the password of `tidelog.bootstrap.user`.",
    ),
    setting(
        "tidelog.scram.decoy.key.file",
        STRING,
        "the cluster id is the key",
        "A file with a random secret, equal on all brokers, from which the salts of unknown users derive.",
    ),
    setting(
        "authorizer.class.name",
        STRING,
        "none",
        "`org.apache.kafka.metadata.authorizer.StandardAuthorizer` enforces ACLs. So do the names of Kafka's \
         authorizers for ZooKeeper.",
    ),
    setting("super.users", STRING, "none", "The principals that ACLs do not restrict, separated by semicolons."),
    setting("allow.everyone.if.no.acl.found", BOOLEAN, "`false`", "Whether a resource without any ACL is open to all."),
    setting(
        "tidelog.allow.without.authorizer",
        BOOLEAN,
        "`false`",
        "Whether this broker serves clients without the authorizer after all brokers have had it enabled.",
    ),
    setting(
        "tidelog.audit.file",
        STRING,
        "none",
        "The file that receives logins, denials and administrative changes as JSON lines.",
    ),
    setting("max.connections", INT, "what the open file limit allows", "The most client connections."),
    setting("max.connections.per.ip", INT, "no limit", "The most client connections from one address."),
    setting(
        "max.connections.per.ip.overrides",
        STRING,
        "none",
        "Other limits for some addresses, as `HOST:LIMIT,...`.",
    ),
    setting(
        "tidelog.peer.tls",
        STRING,
        "`required` if the controller or inter-broker listener uses TLS, else `off`",
        "Whether mutual TLS between brokers is `off`, `optional` or `required`. A broker whose clients are secured \
         does not default to `off`, and needs this setting.",
    ),
    setting(
        "tidelog.peer.principals",
        STRING,
        "`super.users`",
        "The principals of all brokers, separated by semicolons.",
    ),
    setting(
        "tidelog.peer.principals.file",
        STRING,
        "none",
        "A file with further principals of brokers, one on each line. It is reloaded when it changes. With it, \
         `super.users` is not the default.",
    ),
    setting(
        "tidelog.peer.allow.unauthenticated.join",
        BOOLEAN,
        "false",
        "Lets any process that reaches the peer port [join](../operate/scaling.md#secured-clusters), although the node \
         uses TLS, SASL or ACLs.",
    ),
    setting(
        "tidelog.peer.listen",
        STRING,
        "the controller listener",
        "The address of the peer port. With it, a single node lets others join. Same as `--peer-listen`.",
    ),
    setting(
        "tidelog.peer.advertise",
        STRING,
        "the node's entry in `controller.quorum.voters`, or else the listen address",
        "The address at which the other nodes reach the peer port. Same as `--peer-advertise`.",
    ),
    setting(
        "tidelog.join",
        STRING,
        "none",
        "The peer addresses of members of [the cluster to join](../operate/scaling.md#add-a-broker). Same as `--join`.",
    ),
    setting(
        "tidelog.controller.voters",
        INT,
        "3, or the number of founders if higher",
        "How many nodes [vote in the controller quorum](../operate/scaling.md#voters). The highest value of any node \
         applies.",
    ),
    setting(
        "tidelog.admin.tls",
        BOOLEAN,
        "`false`",
        "Whether the admin port serves HTTPS, with `listener.name.admin.ssl.*` or else `ssl.*`.",
    ),
];
