"""Checks of the files in node/deploy. `.ci/deploy` runs each as a program in a network namespace of its own."""
