//! Histories from bytes: run, generate, shrink.

use alloc::vec::Vec;

use super::ids::Ids;
use super::values::Verdict;
use super::world::World;
use super::{Failure, Subject};

/// A history of writes and deliveries. Any four bytes are a step, so any bytes are a history, and
/// so is a history without some of its steps.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct History {
    /// The number of replicas, two to four, is derived from this byte. For half of its values their
    /// ids have many bits in common.
    pub replicas: u8,
    /// The steps.
    pub steps: Vec<[u8; 4]>,
}

impl History {
    /// Reads a history from any bytes, for fuzzers.
    pub fn from_bytes(bytes: &[u8]) -> Self {
        let (replicas, steps) = bytes.split_first().unwrap_or((&0, &[]));
        History {
            replicas: *replicas,
            // The bytes of a fuzzer may end within a step, which is left out.
            steps: steps.as_chunks().0.to_vec(),
        }
    }
}

/// Runs one history, and checks every law at every step.
///
/// # Errors
///
/// The first broken law, with the history up to there.
pub fn run<S: Subject>(subject: &S, history: &History) -> Result<(), Failure> {
    live_through(subject, history).map(drop)
}

/// Runs one history, checks every law, and returns all states that occurred: values of a causal
/// type for other tests. They have a common history, so they may be joined.
///
/// ```
/// # #[cfg(feature = "proptest")] {
/// use proptest::prelude::*;
/// use rejoin::laws::{self, Hand, History, Subject};
/// use rejoin::{Causal, Delta, EwFlag};
///
/// struct Flags;
///
/// impl Subject for Flags {
///     type State = Causal<EwFlag>;
///     type Mutation = bool;
///     type Reading = bool;
///
///     fn mutations(&self) -> Vec<bool> {
///         vec![true, false]
///     }
///     fn write(&self, flag: &mut Causal<EwFlag>, hand: &mut Hand, on: &bool) -> Delta<EwFlag> {
///         hand.edit(flag, |flag| if *on { flag.enable() } else { flag.disable() })
///     }
///     fn read(&self, flag: &Causal<EwFlag>) -> bool {
///         flag.is_enabled()
///     }
/// }
///
/// let states = any::<History>().prop_map(|history| laws::states(&Flags, &history).unwrap());
/// proptest!(|(states in states)| {
///     laws::lattice(&states[..states.len().min(4)]).unwrap();
/// });
/// # }
/// ```
///
/// # Errors
///
/// The first broken law, with the history up to there.
pub fn states<S: Subject>(subject: &S, history: &History) -> Result<Vec<S::State>, Failure> {
    live_through(subject, history).map(World::into_states)
}

fn live_through<'s, S: Subject>(subject: &'s S, history: &History) -> Result<World<'s, S>, Failure> {
    let mutations = subject.mutations();
    let mut world = World::new(subject, 2 + usize::from(history.replicas % 3), Ids::new(history.replicas));
    let mut verdict = Ok(());
    for step in &history.steps {
        verdict = verdict.and_then(|()| take(subject, &mut world, &mutations, *step));
    }
    match verdict.and_then(|()| world.end()) {
        Ok(()) => Ok(world),
        Err(broken) => Err(world.fail(broken)),
    }
}

/// The times of wrong clocks, in milliseconds: slightly off, off by about the usual drift, and far
/// off; and times with the same last 32 bits.
const TIMES: [u64; 16] = [
    1,
    2,
    1_000,
    30_000,
    59_999,
    60_000,
    60_001,
    3_600_000,
    86_400_000,
    1 << 31,
    1 << 32,
    (1 << 32) + 1,
    1 << 40,
    1_700_000_000_000,
    1_700_000_000_001,
    1 << 42,
];

/// Returns the time of a writer's clock: 0 in seven of eight cases, so that it stands still.
fn time(choice: u8) -> u64 {
    choice.checked_sub(224).map_or(0, |choice| TIMES[usize::from(choice % 16)])
}

/// The steps with many mutations in a row. They are expensive, so they are rare among random bytes.
const WRITES_A_ROW: u8 = 254;
const WELCOMES_A_ROW: u8 = 255;

/// The step in which a replica is saved and loaded.
const SAVES: u8 = 11;

/// Returns the number of mutations in a row: up to 319, which does not fit a byte.
fn length(choice: u8) -> usize {
    let choice = usize::from(choice);
    1 + choice + choice * choice / 1024
}

fn take<S: Subject>(
    subject: &S,
    world: &mut World<'_, S>,
    mutations: &[S::Mutation],
    [kind, who, a, b]: [u8; 4],
) -> Verdict {
    let pick = |n: u8, of: usize| usize::from(n) % of.max(1);
    let who = pick(who, world.replicas());
    let events = world.events();
    if kind >= WRITES_A_ROW {
        // Mutations of many elements are done only in rows, so that the other histories have
        // conflicts.
        let all = [mutations, &subject.more_mutations()].concat();
        let row: Vec<_> = all.iter().cycle().skip(pick(a, all.len())).take(length(b)).cloned().collect();
        return if kind == WRITES_A_ROW { world.write(who, &row, 0) } else { world.welcome(who, &row) };
    }
    match kind % 12 {
        0..=4 => world.write(who, &mutations[pick(a, mutations.len())..][..1], time(b)),
        5 | 6 if events > 0 => world.deliver(who, &[pick(a, events)]),
        7 if events > 0 && b % 2 == 0 => world.deliver(who, &[pick(a, events), pick(b / 2, events)]),
        7 if events > 0 => world.deliver_out_of(who, pick(a, events), pick(b / 2, events)),
        8 | 9 => world.merge(who, pick(a, world.replicas())),
        10 if b % 2 == 0 => {
            world.keep(who);
            Ok(())
        }
        10 => world.merge_old(who, usize::from(a)),
        SAVES => world.save_and_load(who),
        // It is too early for the step, such as a delivery before the first event.
        _ => Ok(()),
    }
}

/// Checks the laws on 200 random histories of up to 48 steps, and on some in which a replica does
/// up to 319 mutations in a row, or merges with as many others.
///
/// The environment variable `REJOIN_CASES` sets another number, and `REJOIN_SEED` another seed.
///
/// # Panics
///
/// If a law is broken: with the law, the shortest history that was found, the readings, and the
/// seed.
#[cfg(feature = "std")]
pub fn check<S: Subject>(subject: &S) {
    with_settings(|histories, seed| check_with(subject, histories, seed));
}

/// Calls `check` with the number of histories and the seed from the environment, and panics if it
/// fails.
#[cfg(feature = "std")]
pub(super) fn with_settings(check: impl FnOnce(u64, u64) -> Result<(), Failure>) {
    let setting = |name, default| std::env::var(name).ok().and_then(|n| n.parse().ok()).unwrap_or(default);
    let seed = setting("REJOIN_SEED", 0x5EED);
    if let Err(failure) = check(setting("REJOIN_CASES", 200), seed) {
        panic!("{failure}\n(REJOIN_SEED={seed})");
    }
}

/// Checks the laws on a number of random histories from a seed, and on a few longer ones.
///
/// # Errors
///
/// The broken law, and the shortest history that was found.
pub fn check_with<S: Subject>(subject: &S, histories: u64, seed: u64) -> Result<(), Failure> {
    search(histories, seed, &|history| run(subject, history))
}

/// Runs one history, and checks laws.
type Run<'a> = &'a dyn Fn(&History) -> Result<(), Failure>;

/// Runs random histories, and shrinks the first one that fails.
pub(super) fn search(histories: u64, seed: u64, run: Run<'_>) -> Result<(), Failure> {
    // This generator would stay at 0.
    let mut random = Random(seed | 1);
    for n in 0..histories {
        let length = random.next() % (8 + n % 40);
        try_out(run, random.history(length))?;
    }
    // Laws that also break without long rows were found by now, with shorter histories.
    let rows =
        [255, 127, 63].into_iter().flat_map(|length| [(WRITES_A_ROW, length), (WELCOMES_A_ROW, length)]);
    for (_, (kind, length)) in (0..histories.div_ceil(32)).zip(rows.cycle()) {
        let others = random.next() % 12;
        let (mut history, who) = (random.history(others), random.byte());
        let at = usize::from(random.byte()) % (history.steps.len() + 1);
        history.steps.insert(at, [kind, who, random.byte(), length]);
        // A length that is stored in too few bits shows only when the state is loaded.
        history.steps.push([SAVES, who, 0, 0]);
        try_out(run, history)?;
    }
    Ok(())
}

fn try_out(run: Run<'_>, history: History) -> Result<(), Failure> {
    run(&history).map_err(|failure| shrink(run, history, failure))
}

/// Removes steps and lowers bytes as long as the same law stays broken.
fn shrink(run: Run<'_>, mut history: History, mut failure: Failure) -> Failure {
    let law = failure.law;
    loop {
        // A smaller history that breaks another law may show another mistake.
        let still_broken = candidates(&history)
            .find_map(|smaller| run(&smaller).err().filter(|f| f.law == law).map(|f| (smaller, f)));
        match still_broken {
            Some((smaller, shorter)) => (history, failure) = (smaller, shorter),
            // No simpler history breaks the same law.
            None => return failure,
        }
    }
}

/// Returns a number, its half, and so on down to 1.
fn halves(of: usize) -> impl Iterator<Item = usize> {
    core::iter::successors(Some(of), |size| Some(size / 2)).take_while(|size| *size > 0)
}

/// Returns slightly simpler histories.
fn candidates(history: &History) -> impl Iterator<Item = History> + '_ {
    let steps = history.steps.len();
    // Large parts are tried first, since they make the history short after few runs.
    let shorter = halves(steps / 2).chain([1]).flat_map(move |size| {
        (0..steps).step_by(size.max(1)).map(move |from| {
            let mut shorter = history.clone();
            shorter.steps.drain(from..steps.min(from + size));
            shorter
        })
    });
    // Small numbers choose the first replicas, mutations and events, which make a simple story.
    let lower = (0..steps).flat_map(move |at| {
        (0..4).flat_map(move |byte| {
            let value = history.steps[at][byte];
            halves(value.into()).map(move |less| {
                let mut lower = history.clone();
                lower.steps[at][byte] -= u8::try_from(less).unwrap_or(0);
                lower
            })
        })
    });
    // A story mentions similar ids only if small numbers do not break the law.
    let alike = Ids::FIRST_ALIKE..history.replicas.min(Ids::LAST_ALIKE);
    let fewer = (0..history.replicas.min(2))
        .chain(alike)
        .map(move |replicas| History { replicas, ..history.clone() });
    shorter.chain(fewer).chain(lower)
}

/// Marsaglia's xorshift, which is good enough to choose steps.
struct Random(u64);

impl Random {
    fn next(&mut self) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0
    }

    fn byte(&mut self) -> u8 {
        self.next().to_le_bytes()[3]
    }

    /// Returns a step without a row.
    fn step(&mut self) -> [u8; 4] {
        let [kind, who, a, b] = core::array::from_fn(|_| self.byte());
        // Rows are long, so `check_with` adds them only to some histories.
        [kind % WRITES_A_ROW, who, a, b]
    }

    fn history(&mut self, length: u64) -> History {
        History { replicas: self.byte(), steps: (0..length).map(|_| self.step()).collect() }
    }
}

#[cfg(feature = "proptest")]
impl proptest::arbitrary::Arbitrary for History {
    type Parameters = ();
    type Strategy = proptest::strategy::BoxedStrategy<Self>;

    fn arbitrary_with((): ()) -> Self::Strategy {
        use proptest::prelude::*;
        (any::<u8>(), prop::collection::vec(any::<[u8; 4]>(), 0..40))
            .prop_map(|(replicas, steps)| History { replicas, steps })
            .boxed()
    }
}

#[cfg(feature = "quickcheck")]
impl quickcheck::Arbitrary for History {
    fn arbitrary(g: &mut quickcheck::Gen) -> Self {
        let steps = Vec::<(u8, u8, u8, u8)>::arbitrary(g);
        History { replicas: u8::arbitrary(g), steps: steps.into_iter().map(<[u8; 4]>::from).collect() }
    }

    fn shrink(&self) -> alloc::boxed::Box<dyn Iterator<Item = Self>> {
        alloc::boxed::Box::new(candidates(self).collect::<Vec<_>>().into_iter())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_generator_is_the_published_one() {
        let mut random = Random(1);
        assert_eq!([random.next(), random.next()], [1_082_269_761, 1_152_992_998_833_853_505]);
    }

    #[test]
    fn simpler_histories_have_fewer_steps_or_replicas_or_lesser_bytes() {
        let whole = History { replicas: 9, steps: (0..5).map(|n| [n, 9, 1, 0]).collect() };
        let simpler: Vec<History> = candidates(&whole).collect();
        let lengths: Vec<usize> = simpler.iter().map(|h| h.steps.len()).take_while(|n| *n < 5).collect();
        assert_eq!(lengths[..3], [3, 3, 4], "pairs of steps are left out");
        assert_eq!(lengths[3..8], [4; 5], "then steps one by one");
        assert_eq!(simpler[0].steps, whole.steps[2..]);
        let same_steps: Vec<&History> = simpler.iter().filter(|h| h.steps.len() == 5).collect();
        let fewer: Vec<u8> =
            same_steps.iter().filter(|h| h.steps == whole.steps).map(|h| h.replicas).collect();
        assert_eq!(fewer, [0, 1]);
        let of_the_second = same_steps.iter().filter(|h| h.steps[1][1] != 9).map(|h| h.steps[1]);
        assert!(of_the_second.eq([[1, 0, 1, 0], [1, 5, 1, 0], [1, 7, 1, 0], [1, 8, 1, 0]]));
        assert_eq!(
            candidates(&History { replicas: 0, steps: alloc::vec![[0; 4]] }).count(),
            1,
            "no step at all"
        );
    }

    #[cfg(feature = "quickcheck")]
    #[test]
    fn quickcheck_generates_histories_with_steps() {
        let mut g = quickcheck::Gen::new(20);
        let histories: Vec<History> = (0..50).map(|_| quickcheck::Arbitrary::arbitrary(&mut g)).collect();
        assert!(histories.iter().any(|history| history.steps.len() > 3));
    }
}
