name: test

on:
  pull_request:
  push:
    branches: [main]
  workflow_call:

permissions:
  contents: read

concurrency:
  group: test-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    name: make ${{ matrix.target }}
    strategy:
      fail-fast: false
      matrix:
        target: [test, test-all]
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    # Debian 12, as root. Testnets and the test cluster make namespaces, mounts and control groups.
    container:
      image: rust:1.100-bookworm
      options: --privileged --init
    env:
      CARGO_INCREMENTAL: 0
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version-file: e2e/cluster/tools/go.mod
          cache: false
      - uses: actions/setup-node@v6
        with:
          node-version-file: e2e/tools/package.json
      # The builds of actions/setup-python need the runner's glibc, which is newer than the container's.
      - uses: astral-sh/setup-uv@v7
        with:
          activate-environment: true
      - uses: actions/cache@v5
        with:
          path: |
            ~/.cache/netsplit
            target
          key: ${{ matrix.target }}-${{ hashFiles('Cargo.lock', 'rust-toolchain.toml', '**/go.sum') }}
      - run: make ${{ matrix.target }}
      - if: always()
        uses: actions/upload-artifact@v7
        with:
          name: junit-${{ matrix.target }}-${{ github.run_attempt }}
          path: target/nextest/*/junit.xml
          if-no-files-found: ignore
