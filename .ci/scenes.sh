#!/usr/bin/env bash
# Runs the scenes of the store: `.ci/scenes.sh`. Each scene starts its own nodes, and checks its
# results.
set -euo pipefail
cd "$(dirname "$0")/.."

if ! command -v redis-cli >/dev/null || ! command -v curl >/dev/null; then
  apt-get update -qq && apt-get install -qq -y redis-tools curl
fi
cargo build --quiet --release --package rejoin-node --features nats
for scene in scenes/*.sh; do
  [ "$scene" = scenes/common.sh ] && continue
  begun=$SECONDS
  if ! told=$(timeout 20 "$scene" 2>&1); then
    printf '%s\n%s has failed\n' "$told" "$scene" >&2
    exit 1
  fi
  echo "$scene: $((SECONDS - begun)) s"
done
