"""A single Apache Kafka broker with a secure listener."""

import harness
from harness import Certificates

USER, PASSWORD = "mirror", "kafka-secret"


class Kafka(harness.Kafka):
    """Clients of `address` may do everything. `secure_address` needs TLS, the SCRAM-SHA-512 login of USER, and ACLs."""

    def __init__(self, certificates: Certificates) -> None:
        login_module = "org.apache.kafka.common.security.scram.ScramLoginModule"
        settings = {
            "ssl.keystore.type": "PEM",
            "ssl.keystore.location": certificates["server.pem"],
            "sasl.enabled.mechanisms": "SCRAM-SHA-512",
            "listener.name.sasl_ssl.scram-sha-512.sasl.jaas.config": f"{login_module} required;",
            "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users": "User:ANONYMOUS",
            "log.cleaner.dedupe.buffer.size": 4_000_000,
            "group.initial.rebalance.delay.ms": 0,
            "offsets.topic.num.partitions": 1,
            "transaction.state.log.num.partitions": 1,
        }
        super().__init__(settings=settings, listeners=("PLAINTEXT", "SASL_SSL"))
        self.secure_address = self.addresses["SASL_SSL"]
        self.format_flags = ["--add-scram", f"SCRAM-SHA-512=[name={USER},password={PASSWORD}]"]
