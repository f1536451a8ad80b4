"""Tests of backups with real clients. Those with object stores are in node/connectors/tests/tiered_storage."""
