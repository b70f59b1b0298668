name: Test

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  test:
    runs-on: ubuntu-24.04
    container:
      image: swift:6.3-bookworm
      # The tests need a first process that collects ended processes.
      options: --init
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
      # The checkout belongs to another user than the container's, so git would refuse it.
      - name: Read the revision
        run: git config --system --add safe.directory "$GITHUB_WORKSPACE" && git rev-parse --verify HEAD
      - run: apt-get update -q && apt-get install -q -y --no-install-recommends python3-venv python3-dev openssl procps
      - uses: mamba-org/setup-micromamba@v2
      - run: .ci/run

  client-on-macos:
    name: the Swift client builds on macOS
    runs-on: macos-26
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v4
      - run: brew install openssl@3 pkgconf protobuf-c
      # The runner's default Xcode may be older than the manifest's version of Swift.
      - run: sudo xcode-select --switch "$(printf '%s\n' /Applications/Xcode_*.app | sort -V | tail -1)"
      - run: swift build --target ShardKV && swift build --target ShardKVTesting
