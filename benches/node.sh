#!/bin/sh
# Compares the node with redis-server, in a few minutes: `benches/node.sh [DIRECTORY FOR PICTURES] [PART]...`.
# The parts are rates, memory, counter, large, replication and consistency; with --quick each is a tenth as long.
#
# `benches/node.sh cluster [DIRECTORY FOR PICTURES] [PART]...` measures nodes with NATS, in eight minutes.
# Its parts are opening, throughput, lag, healing, budget and hanging.
#
# On Debian and Ubuntu it installs the servers and redis-benchmark.
set -eu
cd "$(dirname "$0")/.."
PATH=$PATH:/usr/sbin
script=node server=redis-server features=
if [ "${1:-}" = cluster ]; then
  script=cluster server=nats-server features=nats
  shift
fi
if ! command -v $server >/dev/null || ! command -v redis-benchmark >/dev/null; then
  apt-get update -qq && apt-get install -qq -y $server redis-tools
fi
cargo build --quiet --release --package rejoin-node --features "$features"
out=${1:-target/$script-figures}
[ $# -gt 0 ] && shift
exec python3 -B benches/$script.py target/release/rejoin "$out" "$@"
