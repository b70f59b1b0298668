name: Simulate

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
    inputs:
      minutes:
        description: For how many minutes new histories begin
        type: number
        default: 120

permissions:
  contents: read

jobs:
  simulate:
    runs-on: ubuntu-24.04
    container:
      image: swift:6.3-bookworm
      options: --init
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@v4
      # The checkout belongs to another user than the container's, so git would refuse it.
      - name: Read the revision
        run: git config --system --add safe.directory "$GITHUB_WORKSPACE" && git rev-parse --verify HEAD
      - run: apt-get update -q && apt-get install -q -y --no-install-recommends python3-venv python3-dev
      # Each run has a million seeds of its own. It prints them, and those of its violations.
      - name: Check histories with new seeds
        run: scripts/test.sh simulate --minutes "$MINUTES" --seed "${GITHUB_RUN_NUMBER}000000" --jobs "$(nproc)"
        env:
          MINUTES: ${{ inputs.minutes || 120 }}
