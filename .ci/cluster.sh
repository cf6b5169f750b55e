#!/usr/bin/env bash
# Nodes and NATS servers as real processes, with faults of every kind: see docs/chaos.md. Needs root.
#
#   .ci/cluster.sh            all tests, with 12 random runs of 30 seconds, 6 at a time
#   .ci/cluster.sh NAME...    the tests with such a name: chaos, engine, regions, stream_deleted
#   .ci/cluster.sh campaign   1,000 random runs of 60 seconds, 24 at a time
#
# REJOIN_RUNS, REJOIN_SECONDS and REJOIN_JOBS replace these numbers. REJOIN_SEED is the first seed,
# REJOIN_RATE the requests per second of a run (20; 10 in a campaign), and REJOIN a program to test
# instead of a release build.
set -euo pipefail
[ -z "${REJOIN:-}" ] || REJOIN=$(realpath "$REJOIN")
cd "$(dirname "$0")/.."
export PATH=$PATH:/usr/sbin
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
work=$(mktemp -d)
trap 'rm -r "$work"' EXIT

packages=(nats-server libfaketime iproute2 strace)
dpkg -s "${packages[@]}" >/dev/null 2>&1 || { apt-get update -qq && apt-get install -qq -y "${packages[@]}"; }

[ -n "${REJOIN:-}" ] || cargo build --quiet --release --package rejoin-node --features nats
tests=$(cargo test --quiet --package rejoin-node --all-features --test cluster --no-run \
  --message-format json-render-diagnostics | sed -n 's/.*"executable":"\([^"]*\/cluster-[^"]*\)".*/\1/p')

# Both programs are started again and again, so a build must not replace them meanwhile.
cp "$tests" "$work/tests"
cp "${REJOIN:-$target/release/rejoin}" "$work/rejoin"
export REJOIN=$work/rejoin

if [ "${1:-}" = campaign ]; then
  export REJOIN_RUNS=${REJOIN_RUNS:-1000} REJOIN_SECONDS=${REJOIN_SECONDS:-60} REJOIN_JOBS=${REJOIN_JOBS:-24}
  export REJOIN_RATE=${REJOIN_RATE:-10}
  set -- chaos
fi
# The tests mostly wait, so there are more threads than cores.
"$work/tests" --nocapture --test-threads 4 "$@"
