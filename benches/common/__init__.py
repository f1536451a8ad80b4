"""What several benchmarks share: clusters, a minimal Kafka client, measurements and tables."""

#: Measured values by their names.
Figures = dict[str, float]


class BenchmarkError(Exception):
    """A measurement cannot be completed, or a broker returned wrong data."""
