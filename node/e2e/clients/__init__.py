"""Runs kcat, the Java client and the command line of tidelog against one broker that is killed."""
