"""The Python benchmarks. `python3 -m benches` runs them, and README.md gives their methods."""

import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent

# The benchmarks start their servers with the package `harness` of the end-to-end tests.
sys.path.insert(0, str(ROOT / "node/e2e"))
