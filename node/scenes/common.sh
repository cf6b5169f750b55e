# shellcheck shell=bash
# Functions for all scenes. Each node has a port for HTTP. Its port for Redis clients is greater by
# 1000, the one for its strong keys by 2000, and the one for S3, if a scene sets `s3_key`, by 3000.
set -euo pipefail

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
PATH="$(dirname "${REJOIN:-${CARGO_TARGET_DIR:-$root/target}/release/rejoin}"):$PATH"
for program in rejoin curl redis-cli; do
  if ! command -v "$program" >/dev/null; then
    echo "$program is missing: build rejoin with \`cargo build --release --features s3\`, and install curl and redis-tools" >&2
    exit 2
  fi
done

data=$(mktemp -d)
trap 'kill $(jobs -p) 2>/dev/null || true; wait; rm -rf "$data"' EXIT

# start PORT [PORT]...: starts a node on the first port, and connects it with the nodes on the
# others. It does not look for further members, so a scene can keep nodes apart.
start() {
  local port=$1
  rm -f "$data/$port.log"
  rejoin serve "$port" "${@/#/http://localhost:}" --no-discovery ${s3_key:+--s3 $((port + 3000)) --s3-key "$s3_key"} \
    --redis $((port + 1000)) --strong $((port + 2000)) --data "$data/$port" >"$data/$port.log" &
  echo $! >"$data/$port.pid"
  # The node prints its address when it is ready.
  until [ -s "$data/$port.log" ]; do
    kill -0 "$(cat "$data/$port.pid")" 2>/dev/null || exit 1
    sleep 0.02
  done
}

# stop PORT...: stops nodes. They keep their data.
stop() {
  for port; do
    kill "$(cat "$data/$port.pid")"
    wait "$(cat "$data/$port.pid")"
  done
}

# on PORT COMMAND...: sends a Redis command to a node.
on() { redis-cli -p $(($1 + 1000)) "${@:2}"; }

# agree PORT...: waits until nodes have the same data.
agree() { rejoin status "${@/#/http://localhost:}" --wait 10 >/dev/null; }

say() { printf '\n%s\n' "$*"; }

# is LABEL FOUND EXPECTED: prints a result, and ends the scene with an error if it is wrong.
is() {
  printf '  %-52s %s\n' "$1" "${2//$'\n'/, }"
  if [ "$2" != "$3" ]; then
    echo "expected: $3" >&2
    exit 1
  fi
}
