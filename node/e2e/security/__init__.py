"""TLS, SASL, ACLs and quotas with real clients, and a comparison with Apache Kafka."""
