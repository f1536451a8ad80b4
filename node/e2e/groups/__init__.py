"""Tests of consumer groups (KIP-848) and share groups with real clients and tools."""
