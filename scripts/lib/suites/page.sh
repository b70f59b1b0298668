#!/usr/bin/env bash
# Drives the dashboard in headless Chromium: it moves shards and kills nodes of a real cluster, and checks what
# the dashboard says. It also shows made-up clusters of 3 and 50 nodes.
#
#   scripts/test-page.sh          leaves its screenshots, light and dark, in .build/page
#   scripts/test-page.sh --save   also writes docs/results/operations.md#dashboard and the README's picture
#
# SHARDKV_BINARY=PROGRAM is the server to test; without it one is built.
set -euo pipefail
# shellcheck source=scripts/requirements.sh
source "$(dirname "$0")/requirements.sh"
help_if_asked "$@"
[ -z "${1:-}" ] || [ "$1" = --save ] || fail "unknown option $1; there is --save"
cd "$(dirname "$0")/.."
install_missing chromium:chromium python3:python3 pngquant:pngquant
[ -d /usr/share/fonts/opentype/inter ] || install_packages fonts-inter
provide_server
PYTHONPATH=Tests/Support exec python3 Tests/Process/Page/drive.py "$@"
