#!/bin/sh
# Measures watchers, undo and earlier versions beside those of other libraries, and brings the table in
# docs/performance.md up to date. It takes half a minute, after building for some minutes.
#
#     benches/apps.sh
set -eu
cd "$(dirname "$0")"
cargo run --quiet --release --bin apps ../docs/performance.md
