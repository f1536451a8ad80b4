"""Transactions in client libraries, in the tools of Apache Kafka, and in stream processing frameworks."""
