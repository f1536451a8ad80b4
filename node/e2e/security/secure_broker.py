"""Starts brokers with security settings."""

import pathlib

from harness import TIDELOG, Broker, Settings, run, scratch_directory

from .identity_provider import IdentityProvider

AUTHORIZER: Settings = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:admin",
}


def password(user: str) -> str:
    return f"{user}-secret"


def plain_users(*users: str) -> str:
    """Returns the `sasl.jaas.config` of a broker that accepts these users with PLAIN."""
    entries = " ".join(f'user_{user}="{password(user)}"' for user in users)
    return f"org.apache.kafka.common.security.plain.PlainLoginModule required {entries};"


class SecureNode(Broker):
    """A node with ACLs, the bootstrap user admin and three TLS listeners.

    SASL_SSL offers every mechanism, REAUTH does the same with sessions of two seconds, and SSL requires a certificate.
    """

    def __init__(self) -> None:
        directory = scratch_directory()
        self.trusted, self.untrusted = directory / "trusted", directory / "untrusted"
        for authority in (self.trusted, self.untrusted):
            run(TIDELOG, "cert", "--dir", authority, "broker", "alice")
        (directory / "password").write_text(password("admin"))
        self.provider = IdentityProvider(directory)
        super().__init__(listeners=["SASL_SSL", "REAUTH", "SSL"], settings={
            **AUTHORIZER,
            "listener.security.protocol.map": "SASL_SSL:SASL_SSL,REAUTH:SASL_SSL,SSL:SSL",
            "listener.name.reauth.connections.max.reauth.ms": 2000,
            "listener.name.ssl.ssl.client.auth": "required",
            "ssl.keystore.location": self.trusted / "broker.pem",
            "ssl.truststore.location": self.trusted / "ca.crt",
            "ssl.principal.mapping.rules": "RULE:^CN=(.*)$/$1/",
            "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER",
            "sasl.oauthbearer.jwks.endpoint.url": f"{self.provider.url}/keys",
            "sasl.oauthbearer.expected.issuer": self.provider.url,
            "sasl.oauthbearer.expected.audience": "tidelog",
            "tidelog.bootstrap.user": "admin",
            "tidelog.bootstrap.password.file": directory / "password",
            "tidelog.audit.file": "audit",
            "group.initial.rebalance.delay.ms": 0,
        })

    # These methods return client settings with librdkafka's names.

    def tls(self, listener: str) -> dict[str, str]:
        return {"bootstrap.servers": self.addresses[listener], "ssl.ca.location": str(self.trusted / "ca.crt"),
                "security.protocol": "SSL" if listener == "SSL" else "SASL_SSL"}

    def login(self, user: str, mechanism: str = "SCRAM-SHA-512") -> dict[str, str]:
        credentials = {"sasl.mechanism": mechanism, "sasl.username": user, "sasl.password": password(user)}
        return self.tls("SASL_SSL") | credentials

    def certificate(self, path: pathlib.Path) -> dict[str, str]:
        return self.tls("SSL") | {"ssl.certificate.location": str(path), "ssl.key.location": str(path)}

    def oauth(self, user: str, audience: str) -> dict[str, str]:
        return self.tls("SASL_SSL") | {
            "sasl.mechanism": "OAUTHBEARER",
            "sasl.oauthbearer.method": "oidc",
            "sasl.oauthbearer.client.id": user,
            "sasl.oauthbearer.client.secret": "unchecked",
            "sasl.oauthbearer.token.endpoint.url": f"{self.provider.url}/{audience}",
        }


def for_java(settings: dict[str, str]) -> dict[str, str]:
    """Translates client settings from librdkafka's names to Java's."""
    names = {"ssl.ca.location": "ssl.truststore.location", "ssl.key.location": "ssl.keystore.location",
             "sasl.oauthbearer.client.id": "sasl.oauthbearer.client.credentials.client.id",
             "sasl.oauthbearer.client.secret": "sasl.oauthbearer.client.credentials.client.secret"}
    java = {names.get(key, key): value for key, value in settings.items()}
    java |= {"ssl.truststore.type": "PEM", "ssl.keystore.type": "PEM"}
    package, mechanism = "org.apache.kafka.common.security", settings.get("sasl.mechanism")
    if mechanism == "OAUTHBEARER":
        java["sasl.jaas.config"] = f"{package}.oauthbearer.OAuthBearerLoginModule required;"
        java["sasl.login.callback.handler.class"] = f"{package}.oauthbearer.OAuthBearerLoginCallbackHandler"
    elif mechanism:
        module = "plain.PlainLoginModule" if mechanism == "PLAIN" else "scram.ScramLoginModule"
        user, secret = java.pop("sasl.username"), java.pop("sasl.password")
        java["sasl.jaas.config"] = f'{package}.{module} required username="{user}" password="{secret}";'
    return java
