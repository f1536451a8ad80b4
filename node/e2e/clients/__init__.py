"""Runs each tested client library, and the command line of tidelog, against brokers that are killed."""
