#!/usr/bin/env bash
# A bookshop with one master register, and then with branches that are connected only at night.
#
# At first all branches ask one register, in the strong keyspace. It sells no book twice, and a branch
# that cannot reach it sells nothing.
#
# Then each branch has a node with the data of the whole shop: the stock of every branch, the prices, and
# the takings. Connections are expensive, so there are none during the day, and each branch sells
# with the data that it has. If a customer asks for a title that another branch may have, the branch
# connects with that one before it answers.
#
# The scene shows:
#   * A branch can always write, and reads its own writes at once.
#   * Its data about another branch is as old as their last connection.
#   * When branches are connected again, their sales add up. If two branches have changed a price,
#     the later one wins everywhere, and the other one can still be read.
. "$(dirname "$0")/common.sh"

oslo=5100 lima=5101 pune=5102

# register PORT COMMAND...: sends a command to the master register, through the node of a branch.
register() { on $(($1 + 1000)) "${@:2}"; }

say "The first year: all branches ask one master register."
start $oslo $lima $pune
start $lima $oslo $pune
start $pune $oslo $lima
rejoin strong init "http://localhost:$oslo" >/dev/null
register $oslo RPUSH shelf Ulysses >/dev/null
sales=$(for branch in $oslo $lima $pune; do register "$branch" LPOP shelf & done; wait)
is "Three branches sell the last copy at once. Sales" "$(grep -c Ulysses <<<"$sales")" 1

say "Oslo cannot reach the register, so it cannot sell."
register $oslo RPUSH shelf Emma >/dev/null
stop $lima $pune
sleep 1.3
answer=$(register $oslo <<<$'REJOIN.CONSISTENCY strong 200\nLPOP shelf' | sed -n 2p)
is "A customer in Oslo asks for Emma" "${answer%%:*}" "NOQUORUM nothing was done"

say "So the shop gives each branch a ledger of its own."
stop $oslo
rm -r "${data:?}"/{$oslo,$lima,$pune}

say "Evening: all branches are connected, and the stock is counted."
start $oslo $lima $pune
start $lima $oslo $pune
start $pune $oslo $lima
for branch in oslo lima pune; do on $oslo HSET stock:$branch Emma 2 Dune 1 >/dev/null; done
agree $oslo $lima $pune
stop $oslo $lima $pune

# sell PORT BRANCH TITLE PRICE
sell() {
  on "$1" HINCRBY "stock:$2" "$3" -1 >/dev/null
  on "$1" INCRBY till "$4" >/dev/null
}

say "Day: all branches are offline, and sell."
start $oslo
start $lima
start $pune
sell $oslo oslo Emma 9
sell $oslo oslo Dune 12
sell $lima lima Emma 9
sell $pune pune Dune 12
is "Oslo has its own sales: Dune in Oslo" "$(on $oslo HGET stock:oslo Dune)" 0
is "and yesterday's stock of the others: Dune in Pune" "$(on $oslo HGET stock:pune Dune)" 1
is "The takings, according to Oslo" "$(on $oslo GET till)" 21

say "A customer in Oslo asks for Dune. Oslo connects with Pune before it answers."
stop $oslo
start $oslo $pune
agree $oslo $pune
is "Dune in Pune, after the connection" "$(on $oslo HGET stock:pune Dune)" 0
is "Emma in Lima, as of yesterday" "$(on $oslo HGET stock:lima Emma)" 2

say "Lima and Pune both change the price of Emma."
on $lima SET price:Emma 10 >/dev/null
sleep 0.1
on $pune SET price:Emma 8 >/dev/null
is "The price in Lima" "$(on $lima GET price:Emma)" 10
is "The price in Pune" "$(on $pune GET price:Emma)" 8

say "Night: all branches are connected."
stop $oslo $lima
start $oslo $lima $pune
start $lima $oslo $pune
agree $oslo $lima $pune
for port in $oslo $lima $pune; do
  is "On port $port: Emma in Lima, takings, price of Emma" \
    "$(on "$port" HGET stock:lima Emma) $(on "$port" GET till) $(on "$port" GET price:Emma)" "1 42 8"
done
siblings=$(curl -fs "http://localhost:$oslo/v1/siblings/price:Emma")
is "Both prices are kept, so that a person can decide" "$(grep -o '"value": "[0-9]*"' <<<"$siblings")" $'"value": "8"\n"value": "10"'
