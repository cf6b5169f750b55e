#!/bin/sh
# Compares texts with those of other libraries on recorded edits, and updates the table in
# docs/performance.md. Takes three minutes, after building for some more.
#
#     benches/sequences.sh
set -eu
cd "$(dirname "$0")"
cargo run --quiet --release --bin sequences ../docs/performance.md
