#!/usr/bin/env bash
# Posts, likes and followers of a social network with a node in Europe and one in Asia.
#
# People write to the nearest node. No write waits for the other continent, even while the cable is
# cut.
#
# The scene shows the result of concurrent writes for each kind of data:
#   posts      a list: the posts of both sides are kept, each once
#   likes      a set: a person that likes a post twice, or on both nodes, counts once
#   views      a number: all additions count
#   followers  a set: a follower that is added on one node and removed on the other stays, since the removal applies
#              only to the writes that its node had
#   names      a text: the later write wins on both nodes
. "$(dirname "$0")/common.sh"

europe=5130 asia=5131

start $europe $asia
start $asia $europe

say "Ada writes in Europe, and Bo reads it in Asia."
on $europe RPUSH posts "Ada: hello" >/dev/null
on $europe SADD followers:ada bo cy >/dev/null
on $europe SET name:ada Ada >/dev/null
agree $europe $asia
is "Posts in Asia" "$(on $asia LRANGE posts 0 -1)" "Ada: hello"

say "The cable is cut. Both sides continue to write."
stop $europe $asia
start $europe
start $asia
on $europe RPUSH posts "Ada: is anybody there?" >/dev/null
on $asia RPUSH posts "Bo: hello Ada" >/dev/null
for user in cy di cy; do on $europe SADD likes:1 $user >/dev/null; done
for user in bo cy; do on $asia SADD likes:1 $user >/dev/null; done
for _ in 1 2 3; do on $europe INCR views:1 >/dev/null; done
for _ in 1 2; do on $asia INCR views:1 >/dev/null; done
on $europe SREM followers:ada bo cy >/dev/null
on $asia SADD followers:ada bo >/dev/null
on $europe SET name:ada "Ada L." >/dev/null
sleep 0.1
on $asia SET name:ada "Ada Lovelace" >/dev/null
is "Likes in Europe, and in Asia" "$(on $europe SCARD likes:1) $(on $asia SCARD likes:1)" "2 2"

say "The cable is repaired. Both nodes have the same data."
stop $europe
start $europe $asia
agree $europe $asia
for port in $europe $asia; do
  is "Posts" "$(on "$port" LLEN posts)" 3
  is "Likes" "$(on "$port" SMEMBERS likes:1)" $'bo\ncy\ndi'
  is "Views" "$(on "$port" GET views:1)" 5
  is "Followers" "$(on "$port" SMEMBERS followers:ada)" bo
  is "Name" "$(on "$port" GET name:ada)" "Ada Lovelace"
done
is "Both nodes have the same order of posts" "$(on $europe LRANGE posts 0 -1)" "$(on $asia LRANGE posts 0 -1)"
