# Builds an archive and a Python wheel for each supported system. For a tag, it attaches them to a draft release.
name: Archives

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  build:
    strategy:
      fail-fast: false
      matrix:
        # Each target is built natively. An older Linux gives programs that need an older C library.
        include:
          - {runner: ubuntu-22.04, target: x86_64-unknown-linux-gnu}
          - {runner: ubuntu-22.04-arm, target: aarch64-unknown-linux-gnu}
          - {runner: macos-15, target: aarch64-apple-darwin}
          - {runner: macos-15-intel, target: x86_64-apple-darwin}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    env:
      TARGET: ${{ matrix.target }}
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-python@v7
        with:
          python-version: "3.15"
      - name: Install Rust
        run: rustup toolchain install stable --profile minimal --no-self-update && rustup default stable
      - name: Build the archive
        run: node/deploy/archive/build --target "$TARGET" --out target/archives
      - name: Unpack it, and run the node's program
        run: |
          mkdir "$RUNNER_TEMP/unpacked"
          tar -xzf target/archives/*.tar.gz -C "$RUNNER_TEMP/unpacked" --strip-components 1
          "$RUNNER_TEMP/unpacked/bin/tidelog" --version
      - uses: actions/upload-artifact@v7
        with:
          name: ${{ matrix.target }}
          path: target/archives/*
          if-no-files-found: error

  release:
    if: github.ref_type == 'tag'
    needs: build
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          merge-multiple: true
      - name: Create a draft release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          sha256sum --check -- *.sha256
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag --title "tidelog ${GITHUB_REF_NAME#v}" \
            --notes "See CHANGELOG.md." ./*.tar.gz ./*.sha256 ./*.whl
