"""Tests brokers as processes: signals, malformed requests, and kills and damaged disks in a cluster."""
