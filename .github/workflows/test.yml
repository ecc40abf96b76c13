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
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    # Debian 12, as root. Testnets and the test cluster make namespaces, mounts and control groups.
    container:
      image: rust:1.95-bookworm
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
      - uses: actions/cache@v5
        with:
          path: |
            ~/.cache/netsplit
            target
          key: test-${{ hashFiles('Cargo.lock', 'rust-toolchain.toml', '**/go.sum') }}
      - run: make test
      - if: always()
        uses: actions/upload-artifact@v7
        with:
          name: junit-${{ github.run_attempt }}
          path: target/nextest/default/junit.xml
          if-no-files-found: ignore
