#!/usr/bin/env bash
# Tests the page of the nodes in headless Chromium, and the examples of docs/http.md with curl. On
# Debian and Ubuntu, it installs missing programs. `.ci/page/run.sh update` also renews the pictures
# in docs/node.
set -euo pipefail
cd "$(dirname "$0")/../.."
export CARGO_TARGET_DIR="${CARGO_TARGET_DIR:-$PWD/target}"

missing=()
type node >/dev/null 2>&1 || missing+=(nodejs)
type curl >/dev/null 2>&1 || missing+=(curl)
type chromedriver >/dev/null 2>&1 || missing+=(chromium chromium-driver)
if ((${#missing[@]})); then
  apt-get update -qq && apt-get install -qq -y --no-install-recommends "${missing[@]}" >/dev/null
fi

pictures="$CARGO_TARGET_DIR/page"
[[ "${1:-}" == update ]] && pictures=docs/node
mkdir -p "$pictures"
# The other scripts use the same build.
cargo build --quiet --release --package rejoin-node --features nats
node .ci/page/test.mjs "$CARGO_TARGET_DIR/release/rejoin" "$pictures"
