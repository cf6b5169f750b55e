#!/usr/bin/env bash
# Nodes and NATS servers as real processes, with faults of every kind: see docs/chaos.md. Needs root.
#
#   .ci/cluster.sh            all tests, with 6 random runs, 3 at a time
#   .ci/cluster.sh NAME...    the tests with such a name: chaos, engine, regions, stream_deleted
#   .ci/cluster.sh campaign   200 random runs, 8 at a time
#
# REJOIN_RUNS and REJOIN_JOBS replace these numbers. REJOIN_SEED is the first seed, REJOIN_SECONDS
# the time in which a run begins faults (10), and REJOIN a program to test instead of a release build.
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
tests=$(cargo test --quiet --package rejoin-node --features nats --test cluster --no-run \
  --message-format json-render-diagnostics | sed -n 's/.*"executable":"\([^"]*\/cluster-[^"]*\)".*/\1/p')

# Both programs are started again and again, so a build must not replace them meanwhile.
cp "$tests" "$work/tests"
cp "${REJOIN:-$target/release/rejoin}" "$work/rejoin"
export REJOIN=$work/rejoin

if [ "${1:-}" = campaign ]; then
  export REJOIN_RUNS=${REJOIN_RUNS:-200} REJOIN_JOBS=${REJOIN_JOBS:-8}
  set -- chaos
fi
# The tests mostly wait, so there are more threads than cores.
"$work/tests" --nocapture --test-threads 4 "$@"
