#!/usr/bin/env bash
# A warehouse that sells in three regions, and never more than it has.
#
# A single node cannot know what the others sell at the same time. So each packet comes with the
# right to sell it, and a region sells only as many packets as it has rights for, without asking the
# others. A region with too few rights asks for a part of theirs.
#
# The scene shows:
#   * Regions that are cut off continue to sell, and together they never sell more than the stock.
#   * A region can be sold out while others still have packets, because they cannot be asked.
. "$(dirname "$0")/common.sh"

north=5110 south=5111 west=5112

# buy PORT: sells a packet of tea, or refuses. After a refusal the other regions may send rights, so
# it tries again.
buy() {
  local answer
  for _ in 1 2 3; do
    answer=$(on "$1" REJOIN.BOUNDED DECRBY tea 1)
    [[ $answer == NOTENOUGH* ]] || { echo sold; return; }
    sleep 0.05
  done
  echo refused
}

# customers PORT COUNT: serves COUNT customers. Prints the number of packets that were sold.
customers() { for ((i = 0; i < $2; i++)); do buy "$1"; done | grep -c sold || true; }

# rights PORT: prints the number of packets that a region may sell. The first line of the answer
# counts all packets.
rights() { on "$1" REJOIN.BOUNDED GET tea | tail -1; }

least() { echo $(($1 < $2 ? $1 : $2)); }

say "The north gets 30 packets of tea. Then a customer comes in the south, and one in the west."
start $north $south $west
start $south $north $west
start $west $north $south
agree $north $south $west
on $north REJOIN.BOUNDED INCRBY tea 30 >/dev/null
sleep 0.2
is "The south" "$(buy $south)" sold
is "The west" "$(buy $west)" sold
sleep 0.2
has=("$(rights $north)" "$(rights $south)" "$(rights $west)")
is "The rights of all regions" "$((has[0] + has[1] + has[2]))" 28

say "The regions are cut off. 20 customers come in the north, 2 in the south, and 3 in the west."
stop $north $south $west
start $north
start $south
start $west
sold=("$(customers $north 20)" "$(customers $south 2)" "$(customers $west 3)")
is "Sold in the north: as many as it had rights for" "${sold[0]}" "$(least 20 "${has[0]}")"
is "Sold in the south, and in the west" "${sold[1]} ${sold[2]}" "2 3"
is "One more customer in the north" "$(buy $north)" refused

say "The regions are connected again, and customers come everywhere until nothing is left."
stop $north $south $west
start $north $south $west
start $south $north $west
start $west $north $south
agree $north $south $west
rest=("$(customers $north 12)" "$(customers $south 12)" "$(customers $west 12)")
total=2
for count in "${sold[@]}" "${rest[@]}"; do total=$((total + count)); done
is "Sold in total" "$total" 30
sleep 0.2
is "Left, according to the west" "$(on $west REJOIN.BOUNDED GET tea)" $'0\n0'
