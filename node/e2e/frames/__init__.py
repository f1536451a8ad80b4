"""Compares which damaged compressed batches the broker and the client libraries reject."""
