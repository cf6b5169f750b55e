#!/usr/bin/env bash
# Files on two nodes: small ones over HTTP, and large ones with the `aws` command.
#
# Two people edit one file. Each sends the token (`ETag`) of the version that they have read, as
# `If-Match`. So a write replaces only the version that its author has seen.
#
# The scene shows:
#   * A file that was written to one node can be read from the other one, even if the first one is
#     down.
#   * Two concurrent edits are both kept. Readers get the later one on both nodes, and /v1/siblings
#     has both.
#   * A write with the token of the merged file replaces both.
#   * The same for objects: two puts during a partition both stay, as versions.
. "$(dirname "$0")/common.sh"

one=5140 two=5141
if ! command -v "${AWS:=aws}" >/dev/null; then
  echo "aws is missing: install awscli" >&2
  exit 2
fi
unset "${!AWS_@}"
export AWS_ACCESS_KEY_ID=films AWS_SECRET_ACCESS_KEY=tea-for-two AWS_DEFAULT_REGION=us-east-1
s3_key=$data/s3.key
echo "$AWS_ACCESS_KEY_ID:$AWS_SECRET_ACCESS_KEY" >"$s3_key"

# s3 PORT ARGUMENT...: runs the `aws` command against a node.
s3() { "$AWS" --endpoint-url "http://localhost:$(($1 + 3000))" "${@:2}"; }

# get PORT NAME: prints a file, and remembers its token.
get() { curl -fs -D "$data/head" "http://localhost:$1/v1/keys/$2"; }
token() { tr -d '\r' <"$data/head" | sed -n 's/^etag: //p'; }

# put PORT NAME [TOKEN]: writes a file from the standard input. It replaces the version that the
# token stands for.
put() { curl -fs -T - ${3:+-H "If-Match: $3"} "http://localhost:$1/v1/keys/$2"; }

# versions PORT NAME: prints the number of concurrent versions of a file.
versions() { curl -fs "http://localhost:$1/v1/siblings/$2" | grep -o '"value"' | wc -l | tr -d ' '; }

start $one $two
start $two $one

say "A picture is written to the first node, which then stops. The second one has the same bytes."
head -c 100000 /dev/urandom >"$data/picture"
put $one pictures/tea.jpg <"$data/picture"
echo "buy tea" | put $one notes/plan.txt
agree $one $two
stop $one
is "The same picture" "$(get $two pictures/tea.jpg | cmp - "$data/picture" && echo yes)" yes

say "Two people edit a note concurrently, on nodes that are not connected."
stop $two
start $one
start $two
get $one notes/plan.txt >/dev/null
echo "buy tea and milk" | put $one notes/plan.txt "$(token)"
sleep 0.1
get $two notes/plan.txt >/dev/null
echo "buy green tea" | put $two notes/plan.txt "$(token)"

say "The nodes are connected again. Both edits are kept, and readers get the later one."
stop $one
start $one $two
agree $one $two
is "From the first node" "$(get $one notes/plan.txt)" "buy green tea"
is "The number of versions" "$(versions $one notes/plan.txt)" 2

say "A person reads both, and writes a merged note, which replaces them on both nodes."
echo "buy green tea and milk" | put $one notes/plan.txt "$(token)"
agree $one $two
is "From the second node" "$(get $two notes/plan.txt)" "buy green tea and milk"
is "The number of versions" "$(versions $two notes/plan.txt)" 1

say "A film may be larger than the memory, so it is an object. It is put on one node, and read on the other."
head -c 9000000 /dev/urandom >"$data/film"
s3 $one s3 mb s3://films >/dev/null
s3 $one s3 cp --quiet "$data/film" s3://films/tea.mp4
agree $one $two
stop $one
is "The same film" "$(s3 $two s3 cp s3://films/tea.mp4 - | cmp - "$data/film" && echo yes)" yes

say "Two people put subtitles during a partition. Afterwards both nodes read the later ones, and keep both."
stop $two
start $one
start $two
echo "Tea time" | s3 $one s3 cp - s3://films/tea.srt
echo "La hora del té" | s3 $two s3 cp - s3://films/tea.srt
stop $one
start $one $two
agree $one $two
is "From the first node" "$(s3 $one s3 cp s3://films/tea.srt -)" "La hora del té"
earlier=$(s3 $two s3api list-object-versions --bucket films --query 'Versions[?!IsLatest].VersionId' --output text)
s3 $two s3api get-object --bucket films --key tea.srt --version-id "$earlier" "$data/earlier" >/dev/null
is "The other version, from the second node" "$(cat "$data/earlier")" "Tea time"
