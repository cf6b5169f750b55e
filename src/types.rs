//! The data types, one file each.
//!
//! # Choosing a type
//!
//! A [`Replica`](crate::Replica) holds any of them.
//!
//! **Causal types** can also be values of a [`Map`] and fields of a [`record!`](crate::record).
//! They can be removed and reset.
//!
//! | I need | take | when two replicas disagree |
//! |---|---|---|
//! | a set | [`OrSet`] | add ∥ remove → it is in |
//! | a set in which a removal must hold | [`RwSet`] | add ∥ remove → it is out |
//! | a flag | [`EwFlag`] | enable ∥ disable → enabled |
//! | a flag in which *off* must hold | [`DwFlag`] | enable ∥ disable → disabled |
//! | a value, without losing any | [`MvRegister`] | both are kept until the next write |
//! | a value, the latest | [`LwwRegister`] | the later one, by clock |
//! | the greatest, the least | [`Highest`], [`Lowest`] | the greater, the lesser |
//! | a count that can be reset or removed | [`Counter`] | both count; a reset takes away the counts that it has seen |
//! | values by key | [`Map`] | key by key; write ∥ remove → the write survives alone |
//! | plain values by key, the latest | [`LwwMap`] | as a `Map` of `LwwRegister` |
//! | plain values that expire | [`TtlMap`] | the latest value, until the latest deadline |
//! | a text that people edit | [`Text`] | both insert; the characters of each writer stay together |
//! | the same, with bold text, links and comments | [`RichText`] | for each character, the latest mark of a name |
//! | values in an order that people choose | [`List`] | both insert; the values of each writer stay together |
//! | items that are moved or changed in place | [`ListOf`] any of these, [`MovableList`] | once, where the later move has put it |
//! | items below one another | [`MovableTree`] | as in a `ListOf`; no item is ever below itself |
//! | a struct | [`record!`](crate::record) | field by field |
//! | a part of a struct that few have | [`Boxed`](crate::kernel::Boxed) of any of these | as without it |
//!
//! **Plain types** can also be parts of tuples and values of a `BTreeMap`. They only grow, and take
//! less memory.
//!
//! | I need | take | when two replicas disagree |
//! |---|---|---|
//! | a count that only goes up | [`GCounter`] | both count |
//! | a count | [`PnCounter`] | both count |
//! | a stock that must not be oversold | [`BoundedCounter`] | each replica spends only its own rights |
//! | the greatest, the least | [`Max`](crate::Max), [`Min`](crate::Min) | the greater, the lesser |
//! | a set that only grows | [`GSet`] | both are in |
//! | a set whose removals are permanent | [`TwoPhaseSet`] | add ∥ remove → it is out, forever |
//! | one value, the latest | [`Latest`] | the later one, by clock |
//!
//! **An op-based type**, for replication by reliable causal broadcast or a
//! [`CausalInbox`](crate::op::CausalInbox): [`OpSet`](crate::op::OpSet).
//!
//! # Reading and writing
//!
//! The methods have the names that they have in std.
//!
//! | | reading | writing, in a transaction |
//! |---|---|---|
//! | [`OrSet`], [`RwSet`], [`TwoPhaseSet`] | `contains`, `len`, `is_empty`, `iter`, `==` with a `BTreeSet` | `insert`, `remove`, `retain`, `extend`, `clear` |
//! | [`GSet`] | the same | `insert`, `extend` |
//! | [`LwwMap`] | `get`, `contains_key`, `len`, `is_empty`, `iter`, `keys`, `values`, `==` with a `BTreeMap` | `insert`, `remove`, `retain`, `extend`, `clear` |
//! | [`Map`] | the same | `entry`, `get_mut`, `remove`, `retain`, `clear` |
//! | [`LwwRegister`], [`MvRegister`] | `get`, `is_empty` | `set`, `clear` |
//! | [`TtlMap`] | `get`, `deadline`, `is_empty`, `iter` | `insert`, `touch`, `remove`, `purge`, `clear` |
//! | [`Highest`], [`Lowest`] | `get`, `is_empty` | `offer`, `clear` |
//! | [`Text`] | `len`, `is_empty`, `chars`, `slice`, `to_string`, `==` with a `str` | `insert`, `push`, `remove`, `replace`, `clear` |
//! | [`RichText`] | `text`, [`spans`](crate::Causal::spans) | the same, `mark`, `mark_exactly`, `unmark` |
//! | [`List`] | `len`, `is_empty`, `get`, `iter`, `==` with an array | `insert`, `push`, `extend`, `remove`, `clear` |
//! | [`ListOf`] | `len`, `is_empty`, `get`, `iter`, `item`, `places` | `insert`, `push`, `get_mut`, `item_mut`, `move_to`, `remove`, `retain`, `clear` |
//! | [`MovableTree`] | `len`, `is_empty`, `get`, `parent`, `children`, `walk` | `insert`, `push`, `get_mut`, `move_to`, `remove`, `clear` |
//! | [`Counter`] | `get` | `add`, `reset` |
//! | [`PnCounter`] | `get` | `add`, `subtract` |
//! | [`GCounter`] | `get` | `increment` |
//! | [`BoundedCounter`] | `get`, `rights` | `increment`, `decrement`, `transfer` |
//! | [`Latest`] | `get` | `set` |
//! | [`EwFlag`], [`DwFlag`] | `is_enabled` | `enable`, `disable` |
//!
//! `insert` returns true if the member or the key is new, and `remove` if it was there.
//!
//! # Costs
//!
//! `n` is the number of live entries, and `r` the number of replicas that ever wrote. Memory is per
//! entry, beside the entry's own bytes, measured with 100,000 entries inserted in order (which
//! leaves B-trees half empty: the worst case).
//!
//! | type | write | read | memory | grows with |
//! |---|---|---|---|---|
//! | [`OrSet`] | `O(log n)` | `O(log n)` | 40 bytes | live members |
//! | [`RwSet`] | `O(log n)` | `O(log n)` | 40 bytes | members *ever* removed, until that is settled |
//! | [`EwFlag`] | `O(1)` | `O(1)` | 16 bytes | nothing |
//! | [`DwFlag`] | `O(1)` | `O(1)` | 16 bytes | nothing |
//! | [`MvRegister`], [`LwwRegister`] | `O(siblings)` | `O(siblings)` | 8 or 16 bytes | concurrent writes, until the next write |
//! | [`Highest`], [`Lowest`] | `O(siblings)` | `O(siblings)` | 8 bytes | concurrent offers, until the next event |
//! | [`Counter`] | `O(log k)` | `O(1)` | 16 bytes per increment | increments `k` since the last reset; settled ones are one for each replica |
//! | [`Map`] | `O(log n)` + the value's | `O(log n)` + the value's | the value's | live keys |
//! | [`LwwMap`] | `O(log n)` | `O(log n)` | 47 bytes | live keys |
//! | [`TtlMap`] | `O(log n)` | `O(log n)` | 62 bytes | live keys, and expired ones until they are purged |
//! | [`Text`], [`List`] | `O(log n)` | `O(log n)` | some 50 bytes per run | runs ever inserted: elements with the same neighbour |
//! | [`RichText`] | `O(log n)`; marks `O(m)` | `O(n + m log m)` | as a `Text`; 100 bytes per mark | marks `m` that no later one covers |
//! | [`ListOf`] | `O(log n)` | `O(log n)` | 300 bytes beside the content | items; moves and removals, until they are settled |
//! | [`MovableTree`] | `O(log n)` | `O(log n)`; a move also costs the depth | 700 bytes beside the content | as a `ListOf` |
//! | [`GCounter`], [`PnCounter`] | `O(log r)` | `O(r)` | 49 bytes | replicas |
//! | [`BoundedCounter`] | `O(r)` | `O(r)` | some 50 or 80 bytes | replicas, and pairs that ever transferred rights |
//! | [`GSet`] | `O(log n)` | `O(log n)` | the tree's slack | members |
//! | [`TwoPhaseSet`] | `O(log n)` | `O(log n)` | the tree's slack | members, and removed ones forever |
//! | [`Latest`], [`Max`](crate::Max), [`Min`](crate::Min) | `O(1)` | `O(1)` | 32 or 8 bytes | nothing |
//!
//! The state of a replica takes about 100 more bytes for each replica that ever wrote. Removals and
//! increments are combined when they are [settled](crate::Replica::settle).

mod bounded_counter;
mod counter;
mod dw_flag;
mod ew_flag;
mod g_counter;
mod g_set;
mod highest;
mod latest;
mod list;
pub(crate) mod list_of;
mod lowest;
mod lww_map;
mod lww_register;
mod map;
pub(crate) mod movable_tree;
mod mv_register;
mod observing;
mod or_set;
mod outside;
mod plain;
mod pn_counter;
pub(crate) mod rich_text;
mod rw_set;
mod text;
mod total;
mod ttl_map;
mod two_phase_set;

use crate::kernel::arranged;

pub use arranged::Place;
pub use bounded_counter::{BoundedCounter, NotEnough};
pub use counter::Counter;
pub use dw_flag::DwFlag;
pub use ew_flag::EwFlag;
pub use g_counter::{GCounter, Overflow};
pub use g_set::GSet;
pub use highest::Highest;
pub use latest::Latest;
pub use list::List;
pub use list_of::{ListOf, MovableList};
pub use lowest::Lowest;
pub use lww_map::LwwMap;
pub use lww_register::LwwRegister;
pub use map::Map;
pub use movable_tree::MovableTree;
pub use mv_register::MvRegister;
pub use or_set::OrSet;
pub use pn_counter::PnCounter;
pub use rich_text::RichText;
pub use rw_set::RwSet;
pub use text::Text;
pub use total::Total;
pub use ttl_map::TtlMap;
pub use two_phase_set::TwoPhaseSet;
