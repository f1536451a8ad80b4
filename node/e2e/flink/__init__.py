"""Streaming SQL on a real Apache Flink, compared with the native engine."""
