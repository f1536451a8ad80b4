"""Tests of `tidelog sql` and of `tidelog apply` with SQL files."""
