//! A row of the command table. It declares all that other code needs to know about a command.

use std::ops::Range;

use smallvec::SmallVec;

use super::databases::database;
use super::subcommands::Subcommands;
use super::{Args, Call, Outcome, Split, positive};
use crate::cluster::catch_up::Effect;
use crate::db::Db;
use crate::db::budget::{COPIES, ELEMENT_BYTES};
use crate::db::request::ShardList;
use crate::keyspace::coalescing::MAX_COALESCED_BYTES;
use crate::keyspace::database::Database;
use crate::keyspace::entry::Blob;
use crate::keyspace::sharding::Sharding;

pub(crate) struct Command {
    pub(super) name: &'static str,
    /// The number of arguments, including the name. If it is negative, there may be more.
    pub(super) arity: i32,
    pub(super) subcommands: Subcommands,
    pub(super) kind: Kind,
    pub(super) keys: Positions,
    pub(super) run: Run,
    flags: Flags,
    /// Finds the positions of further keys, which are not fixed.
    more_keys: Option<FindKeys>,
    /// Finds the shards, if they are not those of the keys.
    shards: Option<fn(Sharding, Args<'_>) -> ShardList>,
    resets: Resets,
    pub(super) growth: Growth,
    pub(crate) split: Option<Split>,
    /// Finds the arguments that `MONITOR` and `SLOWLOG` must not show.
    pub(super) secrets: Option<fn(Args<'_>) -> Range<usize>>,
}

type Run = fn(&mut Call<'_>) -> Outcome;
type FindKeys = fn(Args<'_>) -> Range<usize>;

/// The position of the first and of the last key among the arguments, and the distance between keys. A
/// negative last position counts from the end. If the first is 0, the last is the position of the number
/// of keys, and the keys follow it.
type Positions = (i32, i32, i32);

pub(super) const NONE: Positions = (0, 0, 0);
pub(super) const COUNTED: Positions = (0, 1, 0);
pub(super) const COUNTED_AFTER_ONE: Positions = (0, 2, 0);
pub(super) const ONE: Positions = (1, 1, 1);
/// The key follows a subcommand.
pub(super) const SECOND: Positions = (2, 2, 1);
pub(super) const TWO: Positions = (1, 2, 1);
pub(super) const ALL: Positions = (1, -1, 1);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Read,
    Write,
    /// A command about the connection or the server.
    Other,
}

#[derive(Clone, Copy)]
pub(crate) struct Flags(u32);

impl Flags {
    /// A write that frees memory. It is executed when the memory is full.
    pub(super) const FREES: Flags = Flags(1);
    /// Returns the members that it removes. A string would not do: `SETBIT` creates a long one from a few bytes.
    pub(super) const POPS: Flags = Flags(1 << 20);
    /// A write that frees about as much as it adds. It is executed then too, but claims the memory for its copy.
    pub(super) const MOVES: Flags = Flags(1 << 16);
    /// A write that [frees](Self::FREES) memory, except with a subcommand that begins with `CREATE`.
    pub(super) const CREATES: Flags = Flags(1 << 19);
    /// Only inspects its keys, which is no use for LRU and LFU.
    pub(super) const NO_TOUCH: Flags = Flags(1 << 17);
    /// A read whose keys count neither as hits nor as misses.
    pub(super) const NO_STATS: Flags = Flags(1 << 18);
    /// Allowed before the password.
    pub(super) const NO_AUTH: Flags = Flags(1 << 1);
    /// Allowed for clients that only listen to messages.
    pub(super) const LISTENER: Flags = Flags(1 << 2);
    /// Executed at once in a transaction.
    pub(super) const UNQUEUED: Flags = Flags(1 << 3);
    /// Refused in a transaction.
    pub(super) const NO_MULTI: Flags = Flags(1 << 4);
    /// Compiles or runs a script, which may take until its timeout.
    pub(crate) const SCRIPT: Flags = Flags(1 << 15);
    /// Executes the transaction.
    pub(crate) const EXEC: Flags = Flags(1 << 5);
    /// Answered with messages, which `CLIENT REPLY` does not suppress.
    pub(crate) const SUBSCRIPTION: Flags = Flags(1 << 6);
    /// About the server itself, so `MONITOR` does not show it.
    pub(super) const ADMIN: Flags = Flags(1 << 7);
    /// Frequent, and takes a few microseconds with short arguments.
    pub(super) const QUICK: Flags = Flags(1 << 8);
    /// Blocks for a stream.
    pub(crate) const AWAITS_STREAM: Flags = Flags(1 << 13);
    /// Blocks for a sorted set, and not for a list.
    pub(crate) const AWAITS_SORTED: Flags = Flags(1 << 9);
    /// Blocks for a list.
    pub(crate) const AWAITS_LIST: Flags = Flags(1 << 12);
    /// Publishes a message.
    pub(crate) const PUBLISH: Flags = Flags(1 << 11);
    /// A write whose subcommand `GET` only reads.
    pub(super) const GETS: Flags = Flags(1 << 14);
    /// Selects the database of the following requests.
    pub(super) const SELECT: Flags = Flags(1 << 10);
}

/// The counters that a write may reset: see [`catch_up`](crate::cluster::catch_up).
pub(super) enum Resets {
    Nothing,
    /// Those in all of its keys, unless the effect says otherwise.
    Keys(for<'a> fn(Args<'a>) -> Effect<'a>),
    /// Those in its first key. It only reads the others.
    First,
    /// Those in the other keys. It only reads the first.
    Others,
    /// Those in the keys that the function finds, which may be in other databases.
    Found(fn(Args<'_>) -> Vec<Blob>),
    /// Those in the selected database, or in all.
    Database,
    Everything,
    /// Those in the databases that its arguments name. It keeps the visible values, and would lose those that look expired.
    Databases,
    /// None, since it adds nothing but a deadline to a visible key. The function returns true if that
    /// deadline has passed at a time.
    Deadline(fn(Args<'_>, u64) -> bool),
}

pub(super) const ADDS: Resets = Resets::Keys(|_| Effect::Add);
pub(super) const OVERWRITES: Resets = Resets::Keys(|_| Effect::Overwrite);
pub(super) const DELETES: Resets = Resets::Keys(|_| Effect::Delete);
pub(super) const REMOVES_MEMBERS: Resets = Resets::Keys(|args| Effect::RemoveMembers(args[2..].to_vec()));

/// The data that a write adds: see [`forecast`](super::forecast).
pub(super) enum Growth {
    /// Its arguments, to its last key.
    Arguments,
    /// The same, as items of a list.
    Items,
    /// The argument after each key.
    Pairs,
    Append,
    /// A string up to the length that the function finds.
    Padding(fn(Args<'_>) -> usize),
    /// A copy of its first key in its last one.
    Copy,
    /// To its first key, as much as the first of the others has, the smallest, the largest, or all.
    FirstSource,
    Smallest,
    Largest,
    Sum,
    /// To its first key, some members of the second. The function returns the size of those that it finds now.
    Found(fn(&Call<'_>, Args<'_>) -> Outcome<usize>),
    Restore,
    Sort,
    /// An item, from its first key to its last one.
    Move,
}

pub(super) const fn read(name: &'static str, arity: i32, keys: Positions, run: Run) -> Command {
    let (kind, flags, resets, growth) = (Kind::Read, Flags(0), Resets::Nothing, Growth::Arguments);
    Command {
        name,
        arity,
        subcommands: &[],
        kind,
        keys,
        run,
        flags,
        more_keys: None,
        shards: None,
        resets,
        growth,
        split: None,
        secrets: None,
    }
}

pub(super) const fn write(name: &'static str, arity: i32, keys: Positions, run: Run) -> Command {
    Command { kind: Kind::Write, resets: Resets::Keys(|_| Effect::Replace), ..read(name, arity, keys, run) }
}

pub(super) const fn other(name: &'static str, arity: i32, run: Run) -> Command {
    Command { kind: Kind::Other, ..read(name, arity, NONE, run) }
}

/// Returns a command that is executed at once even in a transaction, and for clients that only listen.
pub(super) const fn control(name: &'static str, arity: i32, run: Run) -> Command {
    other(name, arity, run).with(Flags::UNQUEUED).with(Flags::LISTENER)
}

impl Command {
    pub(super) const fn with(self, flag: Flags) -> Self {
        Command { flags: Flags(self.flags.0 | flag.0), ..self }
    }

    pub(super) const fn keys(self, keys: Positions) -> Self {
        Command { keys, ..self }
    }

    pub(super) const fn subcommands(self, subcommands: Subcommands) -> Self {
        Command { subcommands, ..self }
    }

    pub(super) const fn more_keys(self, find: FindKeys) -> Self {
        Command { more_keys: Some(find), ..self }
    }

    pub(super) const fn shards(self, find: fn(Sharding, Args<'_>) -> ShardList) -> Self {
        Command { shards: Some(find), ..self }
    }

    /// Returns true for a write with short arguments that adds no more than those, or that checks the size of its
    /// string or item itself. `MSET` writes each pair on its own.
    pub(super) fn writes_little(&self, args: Args<'_>) -> bool {
        let is_short =
            |args: Args<'_>| args.iter().map(|arg| arg.len()).sum::<usize>() <= MAX_COALESCED_BYTES;
        self.kind == Kind::Write
            && match self.growth {
                Growth::Arguments | Growth::Items | Growth::Append | Growth::Padding(_) | Growth::Move => {
                    is_short(args)
                }
                Growth::Pairs => args[1..].chunks(2).all(is_short),
                _ => false,
            }
    }

    /// Returns true if a word is its name, in upper or lower case.
    pub(super) fn is_named(&self, word: &[u8]) -> bool {
        self.name.len() == word.len() && self.name.bytes().eq(word.iter().map(u8::to_ascii_lowercase))
    }

    pub(super) const fn resets(self, resets: Resets) -> Self {
        Command { resets, ..self }
    }

    pub(super) const fn grows(self, growth: Growth) -> Self {
        Command { growth, ..self }
    }

    pub(super) const fn splits(self, split: Split) -> Self {
        Command { split: Some(split), ..self }
    }

    /// Declares a command that concerns all keys.
    pub(super) const fn global(self, split: Split) -> Self {
        self.shards(|sharding, _| sharding.all().collect()).splits(split)
    }

    pub(super) const fn secrets(self, find: fn(Args<'_>) -> Range<usize>) -> Self {
        Command { secrets: Some(find), ..self }
    }

    pub(crate) fn has(&self, flag: Flags) -> bool {
        self.flags.0 & flag.0 != 0
    }

    /// Returns true if a request has a known subcommand, if it needs one, and the right number of arguments.
    /// The other methods rely on that.
    pub(crate) fn accepts(&self, args: Args<'_>) -> bool {
        let fits = |arity: i32| {
            let least = arity.unsigned_abs() as usize;
            args.len() == least || arity < 0 && args.len() > least
        };
        match args.get(1).filter(|_| !self.subcommands.is_empty()) {
            Some(name) => self.subcommand(name).is_some_and(|(_, arity)| fits(arity)),
            None => fits(self.arity),
        }
    }

    /// Returns the name and the arity of a subcommand. `HELP` is always one.
    pub(super) fn subcommand(&self, name: &[u8]) -> Option<(&'static str, i32)> {
        let mut all = self.subcommands.iter().copied().chain([("help", 2)]);
        all.find(|(known, _)| known.as_bytes().eq_ignore_ascii_case(name))
    }

    pub(crate) fn name(&self) -> &'static str {
        self.name
    }

    pub(crate) fn may_block(&self) -> bool {
        self.is_blocking_pop() || self.has(Flags::AWAITS_STREAM)
    }

    pub(crate) fn is_blocking_pop(&self) -> bool {
        self.has(Flags::AWAITS_LIST) || self.has(Flags::AWAITS_SORTED)
    }

    pub(crate) fn uses_keys(&self) -> bool {
        self.kind != Kind::Other || self.keys != NONE
    }

    pub(crate) fn uses_data(&self) -> bool {
        self.uses_keys() || self.has(Flags::SCRIPT)
    }

    pub(super) fn adds_data(&self) -> bool {
        self.kind == Kind::Write && !self.has(Flags::FREES)
    }

    /// Returns true if a full node refuses the command.
    pub(super) fn needs_room(&self, db: &Db, subcommand: Option<&[u8]>) -> bool {
        if self.has(Flags::CREATES) {
            return subcommand
                .and_then(|it| it.get(..6))
                .is_some_and(|it| it.eq_ignore_ascii_case(b"create"));
        }
        // Each move may lead to a longer name.
        self.adds_data() && (!self.has(Flags::MOVES) || db.memory.is_far_over())
    }

    /// Returns the memory that a removal or an expiry takes until the end of its request. Unlike other writes, these
    /// claim none, but their deltas repeat the names. A short name takes less than its removal frees.
    pub(super) fn unclaimed_bytes(&self, args: Args<'_>) -> usize {
        let is_unclaimed = self.kind == Kind::Write && self.has(Flags::FREES) && !self.has(Flags::SCRIPT);
        let bytes = |word: &&[u8]| word.len().saturating_sub(ELEMENT_BYTES) * COPIES as usize;
        if is_unclaimed { args.iter().map(bytes).sum() } else { 0 }
    }

    /// Returns the positions of the keys among the arguments.
    pub(super) fn key_positions(&self, args: Args<'_>) -> impl Iterator<Item = usize> + use<> {
        let position = |at: i32| {
            if at < 0 { args.len().saturating_sub(at.unsigned_abs() as usize) } else { at as usize }
        };
        let (fixed, step) = match self.keys {
            NONE => (0..0, 1),
            (0, at, _) => (counted(args, position(at)), 1),
            (first, last, step) => (position(first)..args.len().min(position(last) + 1), position(step)),
        };
        fixed.step_by(step).chain(self.more_keys.map_or(0..0, |find| find(args)))
    }

    pub(super) fn keys_of<'a>(&self, args: &[&'a [u8]]) -> SmallVec<&'a [u8], 8> {
        self.key_positions(args).map(|at| args[at]).collect()
    }

    /// Returns the keys of a request; `None` if it may use others too.
    pub(crate) fn all_keys_of<'a>(&self, args: &[&'a [u8]]) -> Option<SmallVec<&'a [u8], 8>> {
        self.shards.is_none().then(|| self.keys_of(args))
    }

    /// Returns true if a request writes only to its first key, and does not name that among its sources.
    /// A result that waits for a removal replaces what other nodes write meanwhile, so it must not depend on that.
    pub(super) fn has_one_target(&self, args: Args<'_>) -> bool {
        let is_apart = || self.keys_of(args).split_first().is_some_and(|(first, rest)| !rest.contains(first));
        self.is_write()
            && self.shards.is_none()
            && ([ONE, SECOND].contains(&self.keys) && self.more_keys.is_none()
                || matches!(self.resets, Resets::First) && is_apart())
    }

    /// Returns the positions of the keys that a write only reads.
    pub(super) fn sources(&self, args: Args<'_>) -> Option<impl Iterator<Item = usize> + use<>> {
        let (first, count) = match self.resets {
            Resets::First => (1, usize::MAX),
            Resets::Others => (0, 1),
            _ => return None,
        };
        Some(self.key_positions(args).skip(first).take(count))
    }

    pub(crate) fn is_write(&self) -> bool {
        self.kind == Kind::Write
    }

    pub(crate) fn shards_of(&self, sharding: Sharding, args: Args<'_>) -> ShardList {
        match self.shards {
            Some(find) => find(sharding, args),
            // A script may use keys that it has not declared.
            None if self.has(Flags::SCRIPT) && sharding.count() == 1 => sharding.all().collect(),
            None => self.keys_of(args).iter().map(|key| sharding.of(key)).collect(),
        }
    }

    /// Returns true if a request would reset a counter before the node has caught up. The requests of a
    /// transaction are checked before the first one runs, so there a deadline that has passed counts as a
    /// removal: the next write would replace the key.
    pub(super) fn would_reset(&self, db: &Db, selected: Database, args: Args<'_>, is_queued: bool) -> bool {
        if self.has(Flags::SCRIPT)
            && !matches!(self.resets, Resets::Nothing)
            && db.cluster.holds_scripts(&db.keys)
        {
            return true;
        }
        let keys = self.keys_of(args);
        let has_counters = |database| {
            let own = db.cluster.own_writers(&db.keys);
            own.is_some_and(|own| db.keys.has_foreign_increments_in(database, own))
        };
        let replaces_any = |database: Database| {
            let mut all = db.keys.shards().iter().flat_map(|shard| database.entries(shard, None));
            has_counters(database) || all.any(|(key, _)| db.would_reset(key, &Effect::Add))
        };
        let (targets, effect) = match self.resets {
            Resets::Keys(effect) => (&keys[..], effect(args)),
            Resets::First => (&keys[..1], Effect::Replace),
            Resets::Others => (&keys[1..], Effect::Replace),
            Resets::Found(find) => return find(args).iter().any(|key| db.would_reset(key, &Effect::Replace)),
            Resets::Database => return has_counters(selected),
            Resets::Everything => return Database::all().any(has_counters),
            Resets::Databases => return args[1..].iter().flat_map(|word| database(word)).any(replaces_any),
            Resets::Deadline(has_passed) if is_queued && has_passed(args, db.keys.now()) => {
                (&keys[..], Effect::Delete)
            }
            Resets::Deadline(_) | Resets::Nothing => return false,
        };
        targets.iter().any(|key| db.would_reset(key, &effect))
    }
}

/// Returns the positions of the keys that follow their number.
pub(super) fn counted(args: Args<'_>, at: usize) -> Range<usize> {
    let [count, keys @ ..] = args.get(at..).unwrap_or_default() else { return 0..0 };
    at + 1..at + 1 + positive(count).unwrap_or_default().min(keys.len())
}
