"""Tests in which nodes join and leave a cluster, with real clients."""
