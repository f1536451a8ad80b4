"""Runs programs of Apache Kafka, unmodified, against three brokers."""
