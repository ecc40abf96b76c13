name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  test:
    uses: ./.github/workflows/test.yml

  dist:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    # Programs need the glibc that they were built with, and the runner's own is too new for Debian 12.
    container: rust:1.100-bookworm
    env:
      # In a container the checkout belongs to another user, so git does not read it.
      NETSPLIT_COMMIT: ${{ github.sha }}
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: make dist
      - uses: actions/upload-artifact@v7
        with:
          name: dist
          path: target/dist
          if-no-files-found: error
          overwrite: true

  release:
    needs: [test, dist]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v7
        with:
          name: dist
          path: target/dist
      - run: sudo make allow-namespaces
      - run: make dist-try
      - uses: ./
        with:
          archive: target/dist/netsplit-*-linux-*.tar.gz
          experiments: examples/split-brain.yaml
      - run: make release TAG="$GITHUB_REF_NAME"
        env:
          GH_TOKEN: ${{ github.token }}
