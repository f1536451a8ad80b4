# Runs the Rust tests on each supported system. `.ci/run` has the other checks.
name: Test

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

env:
  CARGO_INCREMENTAL: "0"
  RUST_BACKTRACE: "1"

jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm, macos-15]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-python@v7
        with:
          python-version: "3.15"
      - name: Install Rust
        run: rustup toolchain install stable --profile minimal --no-self-update && rustup default stable
      - name: Test the workspace
        run: cargo test --locked --no-fail-fast
      - name: Run the slow tests
        if: ${{ !cancelled() }}
        run: cargo test --locked --no-fail-fast --profile sim --features mutants --test 'slow-*'
      - name: Test the connectors
        if: ${{ !cancelled() }}
        run: cargo test --locked --no-fail-fast --manifest-path node/connectors/Cargo.toml --workspace
      - name: Test the Python SDK
        if: ${{ !cancelled() }}
        run: python3 -B -m unittest discover --start-directory node/sdk/python
