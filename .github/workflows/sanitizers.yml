name: Sanitizers

on:
  schedule:
    - cron: "47 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  sanitize:
    name: ${{ matrix.sanitizer }}
    runs-on: ubuntu-24.04
    container:
      image: swift:6.3-bookworm
      # ThreadSanitizer may have to turn off address randomization, which Docker's seccomp profile forbids.
      options: --init --security-opt seccomp=unconfined
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        sanitizer: [address, thread]
    steps:
      - uses: actions/checkout@v4
      # The checkout belongs to another user than the container's, so git would refuse it.
      - name: Read the revision
        run: git config --system --add safe.directory "$GITHUB_WORKSPACE" && git rev-parse --verify HEAD
      - run: apt-get update -q && apt-get install -q -y --no-install-recommends python3-venv python3-dev
      - run: scripts/test.sh sanitizers ${{ matrix.sanitizer }}
