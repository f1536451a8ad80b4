"""Tests of share groups with the share consumers of real clients."""
