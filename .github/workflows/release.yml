name: Release

# Started by hand, on the branch that is to be released.
on:
  workflow_dispatch:

permissions:
  contents: read

jobs:
  package:
    runs-on: ubuntu-24.04
    container:
      image: swift:6.3-bookworm
      # The script tries each part in a fresh root, with mounts and a network of its own.
      options: --init --privileged
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v4
      # The checkout belongs to another user than the container's, so git would refuse it.
      - name: Read the revision
        run: git config --system --add safe.directory "$GITHUB_WORKSPACE" && git rev-parse --verify HEAD
      - run: apt-get update -q && apt-get install -q -y --no-install-recommends python3-venv
      - uses: mamba-org/setup-micromamba@v2
      - run: scripts/package.sh release
      - name: Check that the program names its commit
        run: .build/release/shardkv --version | grep "+$(git rev-parse --short=8 HEAD)$"
      - uses: actions/upload-artifact@v4
        with:
          name: release
          path: release

  draft:
    needs: package
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          name: release
          path: release
      - name: Draft the release of this commit
        run: |
          version=$(dpkg-deb --field release/shardkv_*.deb Version)
          gh release create "v$version" release/* --draft --target "$GITHUB_SHA" \
            --repo "$GITHUB_REPOSITORY" --notes "See CHANGELOG.md."
        env:
          GH_TOKEN: ${{ github.token }}
