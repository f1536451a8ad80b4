"""Runs standalone Connect workers from the files of Kafka's quick start, and compares them with Kafka's worker."""
