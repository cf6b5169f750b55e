#!/usr/bin/env bash
# A cache for web pages that take long to render. Two web servers keep them for a minute:
#
#   SET page:tea "<html>" EX 60
#
# Each web server uses the node beside it. In this scene a page expires after 4 seconds.
#
# The scene shows:
#   * A page that one server has rendered is available to the other one a moment later.
#   * It expires on every node at the time that its writer has set, even on a node that is cut off.
#   * DEL removes only the writes that this node has. A server that is cut off may write the old
#     page again, and that write survives the removal. So give every entry an expiry, which limits
#     how long an old page can be seen.
. "$(dirname "$0")/common.sh"

one=5120 two=5121

# page PORT TEXT: returns the page from the cache, or renders it. TEXT is what the server would
# render now.
page() {
  local found
  found=$(on "$1" GET page:tea)
  if [ -z "$found" ]; then
    found=$2
    on "$1" SET page:tea "$found" EX 4 >/dev/null
    printf 'rendered '
  fi
  echo "$found"
}

start $one $two
start $two $one

say "The first server renders a page, and the second one finds it in the cache."
is "First server" "$(page $one '<p>5 euros</p>')" "rendered <p>5 euros</p>"
agree $one $two
is "Second server" "$(page $two '<p>5 euros</p>')" "<p>5 euros</p>"

say "The page expires on both nodes."
sleep 4
is "Entries on the first, and on the second" "$(on $one EXISTS page:tea) $(on $two EXISTS page:tea)" "0 0"

say "The nodes are disconnected. The price changes, and the first server removes the page. The second one renders the old price."
stop $one $two
start $one
start $two
on $one DEL page:tea >/dev/null
is "Second server" "$(page $two '<p>5 euros</p>')" "rendered <p>5 euros</p>"

say "The nodes are connected again. The old page is on both nodes until it expires."
stop $one
start $one $two
agree $one $two
is "First server" "$(page $one '<p>6 euros</p>')" "<p>5 euros</p>"
sleep 4
is "First server, 4 seconds later" "$(page $one '<p>6 euros</p>')" "rendered <p>6 euros</p>"
