"""Draws schemas and values from a seed, and moves the values through each way in and out of a topic."""
