"""Clusters of distributed Connect workers."""
