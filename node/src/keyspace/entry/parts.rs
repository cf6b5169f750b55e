//! Decimal numbers that were added. Their sum is exact.

use std::sync::{Mutex, MutexGuard, PoisonError};

use rejoin::kernel::{Applying, Dots, DotsChange, EditContext, Newtype, Settled, Settling};
use rejoin::observe::{Comparison, Diff, Observe};
use rejoin::{Edit, Total, element};

use super::decimal::{Decimal, Sum, coarse, float};
use crate::error::Error;

/// The fewest numbers whose sum is kept. Adding up fewer is as fast.
const MIN_SUMMED: usize = 4;

element! {
    #[derive(Clone, Debug, PartialEq, Eq)]
    pub(crate) enum Part {
        Number(Total<f64>) = 0,
        /// An increment, or the sum of settled ones, with more digits than a float.
        Sum(Box<Sum>) = 1,
    }
}

impl Part {
    /// Returns an increment; `None` if it is 0.
    pub(crate) fn new(number: f64) -> Option<Self> {
        (number != 0.0).then(|| Part::Number(Total::new(number)))
    }

    /// Does the same for the increment of a string, with all digits up to the 17th decimal place.
    pub(crate) fn parse(text: &[u8]) -> Option<Self> {
        let number = coarse(float(text)?);
        let long = Some(text).filter(|text| text.len() > f64::DIGITS as usize).and_then(Decimal::parse);
        match long.filter(|exact| Decimal::of(number) != Some(*exact)) {
            Some(exact) => Some(Part::Sum(Box::new(exact.into()))),
            None => Part::new(number),
        }
    }

    /// Does the same, but fails unless the sum with the old text is a finite number.
    pub(crate) fn for_sum(old: &[u8], text: &[u8]) -> Result<Option<Self>, Error> {
        let (old, by) = float(old).zip(float(text)).ok_or(Error::NotNumber)?;
        (old + by).is_finite().then(|| Part::parse(text)).ok_or(Error::NotFinite)
    }

    fn of(sum: Sum) -> Self {
        let number = sum.rounded();
        if Sum::from_iter([number]) == sum {
            Part::Number(Total::new(number))
        } else {
            Part::Sum(Box::new(sum))
        }
    }

    pub(super) fn add_to(&self, sum: &mut Sum) {
        match self {
            Part::Number(number) => sum.add(number.get()),
            Part::Sum(other) => sum.add_sum(other),
        }
    }
}

impl<'a> FromIterator<&'a Part> for Sum {
    fn from_iter<I: IntoIterator<Item = &'a Part>>(parts: I) -> Self {
        let mut sum = Sum::default();
        parts.into_iter().for_each(|part| part.add_to(&mut sum));
        sum
    }
}

/// Each increment is a fact until it is settled, so a hot key has many.
#[derive(Debug, Default)]
pub(crate) struct Parts {
    numbers: Dots<Part>,
    /// A reader computes it, and increments and deltas update it. Any other change but settling drops it.
    sum: Mutex<Option<Box<Sum>>>,
}

impl Parts {
    pub(super) fn sum(&self) -> Sum {
        let compute = || self.numbers.values().collect();
        if self.numbers.len() < MIN_SUMMED {
            return compute();
        }
        Sum::clone(self.kept().get_or_insert_with(|| Box::new(compute())))
    }

    pub(super) fn add(parts: &mut Edit<'_, Parts>, part: Part) {
        let mut sum = parts.kept().take();
        sum.iter_mut().for_each(|sum| part.add_to(sum));
        parts.inner().add(part);
        *parts.kept() = sum;
    }

    fn kept(&self) -> MutexGuard<'_, Option<Box<Sum>>> {
        self.sum.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Clone for Parts {
    fn clone(&self) -> Self {
        Parts { numbers: self.numbers.clone(), sum: Mutex::default() }
    }
}

impl Newtype for Parts {
    type Inner = Dots<Part>;

    fn inner(&self) -> &Self::Inner {
        &self.numbers
    }

    fn inner_mut(&mut self) -> &mut Self::Inner {
        self.sum = Mutex::default();
        &mut self.numbers
    }

    fn into_inner(self) -> Self::Inner {
        self.numbers
    }

    const SETTLED: Settled = Settled::Combined;

    fn settle_facts(&mut self, settling: &Settling) {
        // The sum is exact, so it does not depend on which increments are combined first, and the kept one
        // stays right.
        self.numbers.fold(settling, |a, b| Some(Part::of([a, b].into_iter().collect())));
    }

    fn apply_facts(&mut self, change: DotsChange<Part>, applying: &mut Applying<'_>) {
        let mut sum = self.kept().take();
        let add = |part: &Part| sum.iter_mut().for_each(|sum| part.add_to(sum));
        let len = self.numbers.len();
        let killed = self.numbers.apply_and_report(change, applying, add);
        // After a partition, each of many resets may kill a few increments beside a million others.
        let killed = (2 * self.numbers.len() > len).then(move || killed.collect::<Vec<Part>>());
        let sum = sum.zip(killed);
        *self.kept() =
            sum.and_then(|(mut sum, killed)| sum.subtract(&killed.iter().collect()).then_some(sum));
    }

    /// A leaf has no empty places, and the sum stays.
    fn tidy_facts(&mut self, _: &mut DotsChange<Part>, _: &EditContext<'_>) {}

    fn clear_facts(&mut self, change: &mut DotsChange<Part>, cx: &EditContext<'_>) {
        // The sum here may consist of numbers that other nodes still have apart. All of them must
        // go.
        self.inner_mut().clear_folded(change, cx);
    }
}

impl Observe for Parts {
    type Diff = Diff<Dots<Part>>;

    fn diff(parts: Comparison<'_, Self>) -> Self::Diff {
        Dots::diff(parts.inner())
    }
}

#[cfg(test)]
mod tests {
    use rejoin::{Causal, Codec, Replica};

    use super::*;

    #[test]
    fn any_settled_increments_become_one_with_the_same_sum() {
        let mut random = fastrand::Rng::with_seed(1);
        for scales in [&[1.0][..], &[1e-9, 1.0, -1e6, 9e19, 1e200]] {
            let (mut parts, mut sum) = (Replica::<Parts>::new(), Sum::default());
            for step in 1..=1_000 {
                let number = random.f64() * random.choice(scales).unwrap();
                parts.edit(|parts| Parts::add(parts, Part::new(number).unwrap()));
                sum.add(number);
                if step % 100 == 0 {
                    parts.settle(&parts.version().clone());
                }
            }
            let stored = Replica::over(Causal::<Parts>::decode(&parts.state().encode()).unwrap());
            assert_eq!((stored.inner().len(), stored.sum()), (1, sum));
        }
    }

    #[test]
    fn the_kept_sum_follows_the_resets_of_another_node() {
        let mut random = fastrand::Rng::with_seed(1);
        let (mut here, mut there) = (Replica::<Parts>::new(), Replica::<Parts>::new());
        (0..100).for_each(|_| _ = here.edit(|parts| Parts::add(parts, Part::new(0.5).unwrap())));
        here.sum();
        for _ in 0..1_000 {
            let number = random.f64() * random.choice([1e-9, -1.0, 9e19, -9e19, 1e200]).unwrap();
            let commit = there.edit(|parts| match random.u8(..8) {
                0 => parts.inner().clear(),
                _ => Parts::add(parts, Part::new(number).unwrap()),
            });
            here.apply(commit.delta);
            assert_eq!(here.kept().as_deref(), Some(&here.numbers.values().collect()));
        }
        here.apply(there.edit(|parts| Parts::add(parts, Part::new(f64::INFINITY).unwrap())).delta);
        here.apply(there.edit(|parts| parts.inner().clear()).delta);
        assert_eq!(here.sum(), Sum::from_iter([50.0]));
    }
}
