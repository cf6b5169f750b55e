#!/usr/bin/env bash
# Runs Redis's own tests, and three client libraries, against a node. Five minutes on two cores.
#
# The tests come from Debian's source package of Redis. skipped.txt lists those that are left out,
# with reasons. `.ci/redis/run.sh unit/type/zset` runs one file.
set -euo pipefail
cd "$(dirname "$0")"
here=$PWD
root=$(cd ../.. && pwd)
work=$root/target/redis
port=${PORT:-6900}
files=(unit/type/string unit/type/incr unit/type/hash unit/type/set unit/type/zset unit/type/list   unit/expire unit/scan unit/multi unit/keyspace unit/pubsub unit/protocol unit/quit unit/sort unit/bitops
  unit/bitfield unit/dump unit/slowlog)
[ $# -gt 0 ] && files=("$@")

mkdir -p "$work"
missing=()
for program in tclsh:tcl redis-cli:redis-tools dpkg-source:dpkg-dev; do
  command -v "${program%%:*}" >/dev/null || missing+=("${program##*:}")
done
if [ ${#missing[@]} -gt 0 ]; then
  apt-get update -qq && apt-get install -qq -y "${missing[@]}"
fi

# The source packages come from the configured mirrors. The lists of the system stay unchanged.
if ! ls -d "$work"/redis-*/tests >/dev/null 2>&1; then
  lists=$work/lists
  mkdir -p "$lists/partial"
  {
    sed -n 's/^deb /deb-src /p' /etc/apt/sources.list 2>/dev/null || true
    awk 'BEGIN { RS = "" } /deb.debian.org|debian.org\/debian/ { for (i = 1; i <= NF; i++) {
        if ($i == "URIs:") uri = $(i + 1); if ($i == "Suites:") suite = $(i + 1) }
        print "deb-src " uri " " suite " main" }' /etc/apt/sources.list.d/*.sources 2>/dev/null || true
  } | grep -vE 'google|nodesource' | sort -u >"$work/sources"
  options=(-o "Dir::Etc::sourcelist=$work/sources" -o Dir::Etc::sourceparts=- -o "Dir::State::lists=$lists")
  apt-get "${options[@]}" update -qq
  (cd "$work" && apt-get "${options[@]}" source -qq redis >/dev/null)
fi
tests=$(echo "$work"/redis-*/)

rejoin=${REJOIN:-}
if [ -z "$rejoin" ]; then
  (cd "$root" && cargo build --quiet --release --package rejoin-node --features nats)
  rejoin=$root/target/release/rejoin
fi
start() {
  rm -rf "$work/data"
  # These tests check answers, and would spend most of their time waiting for the disk.
  "$rejoin" serve $((port - 1000)) --redis "$port" --durability relaxed --data "$work/data" >"$work/log" 2>&1 &
  node=$!
  for _ in $(seq 100); do
    kill -0 $node 2>/dev/null || break
    redis-cli -p "$port" ping >/dev/null 2>&1 && return
    sleep 0.1
  done
  cat "$work/log" >&2
  exit 1
}
trap 'kill $node 2>/dev/null || true' EXIT

skipped=()
while IFS='|' read -r name _; do skipped+=(--skiptest "$name"); done <"$here/skipped.txt"
status=0
for file in "${files[@]}"; do
  start
  if (cd "$tests" && timeout 300 ./runtest --host 127.0.0.1 --port "$port" --singledb --ignore-encoding \
    --tags "-needs:debug -needs:config -needs:repl -slow" "${skipped[@]}" --single "$file") >"$work/out" 2>&1; then
    passed=$(grep -ac 'ok.*\]: ' "$work/out" || true)
    printf '%-22s %4s tests passed\n' "$file" "$passed"
    [ "$passed" -gt 0 ] || status=1
  else
    printf '%s failed\n' "$file"
    grep -aE 'err.*\]: |exception' -A 3 "$work/out" | head -n 40 || tail -n 20 "$work/out"
    status=1
  fi
  kill "$node" && wait "$node" 2>/dev/null || true
done

if [ $# -eq 0 ]; then
  start
  python3 -m venv "$work/python"
  "$work/python/bin/pip" install --quiet --disable-pip-version-check redis==8.2.1
  "$work/python/bin/python" "$here/client.py" "$port" || status=1
  cp "$here/package.json" "$work"
  (cd "$work" && npm install --silent --no-audit --no-fund && cp "$here/client.mjs" . && node client.mjs "$port") || status=1
fi
exit $status
