//! The pages of a string, with a cache of the choices among concurrent appends.
//!
//! The choice for a page depends on all later pages that were appended concurrently. Without the cache, each read of a
//! few bytes would visit those.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};

use rejoin::kernel::{Applying, DotMap, EditContext, Editable, Newtype, Settling};
use rejoin::observe::{Comparison, Diff, Observe};
use rejoin::{DotStore, Edit, LwwRegister};

use super::{Base, Page};

/// The pages, by the text to which they apply, and their index.
pub(crate) type PageMap = DotMap<(Base, u16), LwwRegister<Page>>;

#[derive(Debug, Default)]
pub(super) struct Choices {
    /// For some pages, the append that the next one continues. Each page on which one of them depends has an entry too.
    pub(super) known: BTreeMap<u16, Option<u32>>,
    /// Those of these pages that other nodes have written since.
    pub(super) changed: BTreeSet<u16>,
}

#[derive(Debug, Default)]
pub(crate) struct Pages {
    all: PageMap,
    /// The choices, and the texts for which they were made.
    choices: Mutex<(Vec<Base>, Choices)>,
}

impl Pages {
    /// Lets a reader of some texts use and extend the choices.
    pub(super) fn with_choices<R>(&self, bases: &[Base], read: impl FnOnce(&mut Choices) -> R) -> R {
        let mut kept = self.kept();
        if kept.0 != bases {
            *kept = (bases.into(), Choices::default());
        }
        read(&mut kept.1)
    }

    /// Writes a page that was [made from](super::Text::patched_pages) the chosen one. That changes no other choice.
    pub(crate) fn set(pages: &mut Edit<'_, Pages>, name: (Base, u16), page: Page) {
        let choices = std::mem::take(&mut *pages.kept());
        pages.inner().entry(name).set(page);
        *pages.kept() = choices;
    }

    fn kept(&self) -> MutexGuard<'_, (Vec<Base>, Choices)> {
        self.choices.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Clone for Pages {
    fn clone(&self) -> Self {
        Pages { all: self.all.clone(), choices: Mutex::default() }
    }
}

impl Newtype for Pages {
    type Inner = PageMap;

    fn inner(&self) -> &PageMap {
        &self.all
    }

    fn inner_mut(&mut self) -> &mut PageMap {
        self.choices = Mutex::default();
        &mut self.all
    }

    fn into_inner(self) -> PageMap {
        self.all
    }

    fn apply_facts(&mut self, change: <PageMap as Editable>::Change, applying: &mut Applying<'_>) {
        let (_, Choices { known, changed }) = self.choices.get_mut().unwrap_or_else(PoisonError::into_inner);
        changed.extend(change.iter().map(|((_, index), _)| *index).filter(|index| known.contains_key(index)));
        self.all.apply(change, applying);
    }

    // These two change no page, so the choices stay.
    fn settle_parts(&mut self, settling: &Settling) {
        self.all.settle(settling);
    }

    fn tidy_facts(&mut self, change: &mut <PageMap as Editable>::Change, cx: &EditContext<'_>) {
        self.all.tidy(change, cx);
    }
}

impl Observe for Pages {
    type Diff = Diff<PageMap>;

    fn diff(pages: Comparison<'_, Self>) -> Self::Diff {
        PageMap::diff(pages.inner())
    }
}
