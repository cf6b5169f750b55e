#!/bin/sh
# Compares lists, boards and trees with those of loro.
#
#     benches/moves.sh           updates the table in docs/performance.md
#     benches/moves.sh SIZE      with another size than 100,000; only prints the table
set -eu
cd "$(dirname "$0")"
[ $# -gt 0 ] || set -- 100000 ../docs/performance.md
cargo run --quiet --release --bin moves "$@"
