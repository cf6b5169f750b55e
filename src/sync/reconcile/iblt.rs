//! The difference of two large sets of numbers, at a cost in proportion to the difference.
//!
//! Invertible Bloom lookup tables (IBLTs), after Eppstein, Goodrich, Uyeda and Varghese, *What's
//! the Difference?* (2011).
//!
//! ```text
//! table    part 0        part 1        part 2        part 3       all of one size
//! item     one cell      one cell      one cell      one cell     by the item's hash
//! cell     numbers, checks: those of all its items, xor
//! ```
//!
//! Two tables of one size can be subtracted cell by cell, so common items vanish. A cell with a
//! single item left is recognised by its check, and by its place, which must follow from the item's
//! hash. Once the item is removed from its other cells, some of those have a single item left, and
//! so on. About 1.36 cells for each item suffice, and some more if there are few. If they do not,
//! another table with other places is read together with those before.
//!
//! Cells have no counters: a side knows which items are its own.

use alloc::vec::Vec;

use super::Common;
use crate::sync::hash::{high, mix};

/// The number of parts of a table, and of the cells that one item is in.
const PARTS: usize = 4;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Cell {
    number: u64,
    check: u16,
}

impl Cell {
    fn of(number: u64, hash: u64) -> Self {
        Cell { number, check: check(hash) }
    }

    fn toggle(&mut self, other: Cell) {
        self.number ^= other.number;
        self.check ^= other.check;
    }
}

/// Returns the check of an item. Its 15 bits are few, but a wrong number must also be that of a
/// common event with a place in this very cell; and if it passes for an item, the sum of all hashes
/// does not agree. The last bit distinguishes no item from one.
fn check(hash: u64) -> u16 {
    (hash >> 48) as u16 | 1
}

/// More items than any table has.
const MAX_ITEMS: u64 = 1 << 40;

/// Returns the number of cells that suffice for this many items in all but one of a thousand cases.
pub(crate) fn cells_for(items: u64) -> u64 {
    // The number may come from a hostile estimate, and is multiplied below.
    let items = items.min(MAX_ITEMS);
    let cells = items + items * 9 / 25 + 26;
    cells.min(items * 12).next_multiple_of(PARTS as u64)
}

/// The sums of a set, cell by cell.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Table {
    /// The number of the table in its conversation, which determines the places of the items.
    turn: u64,
    cells: Vec<Cell>,
}

impl Table {
    /// Creates an empty table of at least this many cells.
    pub(crate) fn new(turn: u64, cells: usize) -> Self {
        Table { turn, cells: alloc::vec![Cell::default(); cells.next_multiple_of(PARTS)] }
    }

    pub(crate) fn len(&self) -> usize {
        self.cells.len()
    }

    /// Adds or removes an item.
    #[inline]
    pub(crate) fn toggle(&mut self, number: u64, hash: u64) {
        if self.cells.is_empty() {
            return;
        }
        let item = Cell::of(number, hash);
        self.places(hash).into_iter().for_each(|at| self.cells[at].toggle(item));
    }

    /// Returns the places of an item: one cell of each part.
    #[inline]
    fn places(&self, hash: u64) -> [usize; PARTS] {
        let size = self.cells.len() / PARTS;
        let a = mix(hash ^ (self.turn << 32));
        let b = mix(a);
        // A multiplication in place of a remainder, since this runs for each fact.
        let place =
            |part: usize, random: u64| part * size + ((u64::from(high(random)) * size as u64) >> 32) as usize;
        [place(0, a), place(1, a << 32), place(2, b), place(3, b << 32)]
    }

    /// Returns the bytes of all cells, in which a number takes `width`.
    pub(crate) fn bytes(&self, width: usize) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(self.cells.len() * (width + size_of::<u16>()));
        for cell in &self.cells {
            bytes.extend_from_slice(&cell.number.to_le_bytes()[..width]);
            bytes.extend_from_slice(&cell.check.to_le_bytes());
        }
        bytes
    }

    /// Reads cells; returns `None` if the bytes are not those of a table.
    pub(crate) fn read(bytes: &[u8], turn: u64, width: usize) -> Option<Self> {
        let size = width + size_of::<u16>();
        if !bytes.len().is_multiple_of(size * PARTS) {
            return None;
        }
        let cells = bytes.chunks_exact(size).map(|cell| {
            let mut number = [0; 8];
            number[..width].copy_from_slice(&cell[..width]);
            Cell {
                number: u64::from_le_bytes(number),
                check: u16::from_le_bytes([cell[width], cell[width + 1]]),
            }
        });
        Some(Table { turn, cells: cells.collect() })
    }
}

/// A search for the difference in the tables of two sets.
#[derive(Debug, Default)]
pub(crate) struct Solver {
    /// The differences of the tables, without the items that were found.
    tables: Vec<Table>,
    /// The items found. A wrong one is found a second time once that shows, so it is in the list
    /// twice.
    found: Vec<u64>,
}

impl Solver {
    /// Returns the number of tables read.
    pub(crate) fn turns(&self) -> u64 {
        self.tables.len() as u64
    }

    /// Returns the number of cells in them.
    pub(crate) fn cells(&self) -> usize {
        self.tables.iter().map(Table::len).sum()
    }

    /// Reads one more table of the other set, together with the one of this side.
    pub(crate) fn take(&mut self, mut remote: Table, local: &Table, common: &Common) {
        // Common items are in both tables, and so vanish from the difference.
        remote.cells.iter_mut().zip(&local.cells).for_each(|(remote, local)| remote.toggle(*local));
        // Items that are known would only hide others.
        for number in &self.found {
            if let Some((_, hash)) = common.event(*number) {
                remote.toggle(*number, hash);
            }
        }
        self.tables.push(remote);
        self.peel(common);
    }

    fn peel(&mut self, common: &Common) {
        let cells = self.cells();
        let mut open: Vec<(usize, usize)> = Vec::with_capacity(cells);
        for (turn, table) in self.tables.iter().enumerate() {
            open.extend((0..table.len()).map(|at| (turn, at)));
        }
        while let Some((turn, at)) = open.pop() {
            let table = &self.tables[turn];
            let Cell { number, check: expected } = table.cells[at];
            let Some((_, hash)) = common.event(number) else { continue };
            if check(hash) != expected || !table.places(hash).contains(&at) {
                continue;
            }
            // There cannot be more items than cells. Forged cells could otherwise yield the same
            // items forever.
            if self.found.len() >= cells {
                return;
            }
            self.found.push(number);
            for (turn, table) in self.tables.iter_mut().enumerate().filter(|(_, table)| table.len() > 0) {
                table.toggle(number, hash);
                // These cells have one item less, so some of them may now have a single one.
                open.extend(table.places(hash).map(|at| (turn, at)));
            }
        }
    }

    /// Returns the items of the difference, sorted; `None` if more cells are needed.
    pub(crate) fn solution(&self) -> Option<Vec<u64>> {
        let is_empty = |table: &Table| table.cells.iter().all(|cell| *cell == Cell::default());
        if !self.tables.iter().all(is_empty) {
            return None;
        }
        let mut found = self.found.clone();
        found.sort_unstable();
        let mut items: Vec<u64> = Vec::new();
        for number in found {
            if items.last() == Some(&number) {
                items.pop();
            } else {
                items.push(number);
            }
        }
        Some(items)
    }
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;
    use crate::{ReplicaId, Version};

    /// The events `0..n`, of two replicas and with a gap.
    fn common(n: u64, salt: u64) -> Common {
        let mut version = Version::new();
        version.insert_run(ReplicaId::from_u128(9), 3, n / 2 + 2);
        version.insert_run(ReplicaId::from_u128(11), 1, n / 4);
        version.insert_run(ReplicaId::from_u128(11), n / 4 + 2, n - n / 2 + 1);
        Common::new(&version, &version, salt).unwrap()
    }

    fn table(common: &Common, items: &BTreeSet<u64>, turn: u64, cells: usize) -> Table {
        let mut table = Table::new(turn, cells);
        items.iter().for_each(|number| table.toggle(*number, common.event(*number).unwrap().1));
        table
    }

    fn size_for(items: usize) -> usize {
        cells_for(items as u64).try_into().unwrap()
    }

    /// The items that are found by tables of these sizes.
    fn found(local: &BTreeSet<u64>, remote: &BTreeSet<u64>, salt: u64, sizes: &[usize]) -> Option<Vec<u64>> {
        let (common, mut solver) = (common(4_000, salt), Solver::default());
        for (turn, cells) in (0..).zip(sizes) {
            assert_eq!(solver.turns(), turn);
            let written = table(&common, remote, turn, *cells).bytes(common.width());
            assert_eq!(written.len(), cells.next_multiple_of(PARTS) * (2 + 2));
            let read = Table::read(&written, turn, common.width()).unwrap();
            solver.take(read, &table(&common, local, turn, *cells), &common);
        }
        solver.solution()
    }

    fn numbers() -> impl Strategy<Value = BTreeSet<u64>> {
        prop::collection::btree_set(0..400_u64, 0..200)
    }

    proptest! {
        #![proptest_config(crate::proptest_config())]

        #[test]
        fn the_difference_of_two_sets_is_found(local in numbers(), remote in numbers(), salt: u64) {
            let expected: Vec<u64> = local.symmetric_difference(&remote).copied().collect();
            let cells = size_for(2 * expected.len());
            prop_assert_eq!(found(&local, &remote, salt, &[cells, cells]), Some(expected));
        }

        /// Two tables that do not suffice alone can suffice together.
        #[test]
        fn two_tables_that_do_not_suffice_alone_can_suffice_together(from in 0..3_000_u64, salt: u64) {
            let remote: BTreeSet<u64> = (from..from + 300).collect();
            let sizes = [0, 220, 220];
            let items = found(&BTreeSet::new(), &remote, salt, &sizes);
            prop_assert!(items.is_none_or(|items| items.into_iter().eq(remote.iter().copied())));
            prop_assert_eq!(found(&BTreeSet::new(), &remote, salt, &sizes[..2]), None);
        }

        #[test]
        fn random_cells_yield_no_more_items_than_there_are_cells(bytes: Vec<u8>, salt: u64) {
            let common = common(4_000, salt);
            let whole = &bytes[..bytes.len() / 16 * 16];
            let mut solver = Solver::default();
            let remote = Table::read(whole, 0, common.width()).unwrap();
            let local = Table::new(0, remote.len());
            solver.take(remote, &local, &common);
            prop_assert!(solver.found.len() <= local.len());
        }
    }

    #[test]
    fn tables_of_the_computed_size_suffice_but_for_few_in_a_thousand() {
        for d in [1, 2, 5, 20, 60, 250] {
            let remote: BTreeSet<u64> = (700..).take(d).collect();
            let cells = size_for(d);
            let solved = |salt| found(&BTreeSet::new(), &remote, salt, &[cells]).is_some();
            let failed = (0..1_000).filter(|salt| !solved(*salt)).count();
            assert!(failed <= 12, "{failed} of 1,000 for {d}");
        }
    }

    #[test]
    fn half_as_many_cells_as_items_have_no_solution() {
        let remote: BTreeSet<u64> = (0..100).collect();
        assert_eq!(found(&BTreeSet::new(), &remote, 3, &[48]), None);
    }

    /// The xor of three cells is a cell that a wrong item may fit. The item is inserted, found, and
    /// found again.
    #[test]
    fn an_item_that_is_found_twice_is_not_in_the_solution() {
        let solver = Solver { tables: Vec::new(), found: Vec::from([4, 9, 7, 9]) };
        assert_eq!(solver.solution(), Some(Vec::from([4, 7])));
    }

    #[test]
    fn an_item_in_a_cell_of_another_is_ignored() {
        let common = common(4_000, 5);
        let (_, hash) = common.event(17).unwrap();
        let mut remote = Table::new(0, 40);
        let strange = (0..40).find(|at| !remote.places(hash).contains(at)).unwrap();
        remote.cells[strange].toggle(Cell::of(17, hash));
        let mut solver = Solver::default();
        solver.take(remote, &Table::new(0, 40), &common);
        assert_eq!((solver.found.len(), solver.solution()), (0, None));
    }

    /// Forged cells in which each item brings back another, forever.
    #[test]
    fn no_more_items_are_found_than_there_are_cells() {
        let common = common(4_000, 5);
        let (_, hash) = common.event(17).unwrap();
        let mut remote = Table::new(0, 40);
        // The item is in one of its cells only. Once found, it is inserted into the three others,
        // found there, and so on.
        let place = remote.places(hash)[0];
        remote.cells[place].toggle(Cell::of(17, hash));
        let mut solver = Solver::default();
        solver.take(remote, &Table::new(0, 40), &common);
        assert_eq!(solver.found.len(), 40);
        assert_eq!(solver.solution(), None);
    }

    /// A peer of another build must compute the same.
    #[test]
    fn tables_have_these_bytes() {
        let mut table = Table::new(3, 16);
        table.toggle(0x0102, 0xF0E1_D2C3_B4A5_9687);
        table.toggle(0x0304, 0x1234_5678_1234_5678);
        let expected = [
            0x00, 0x00, 0x00, 0x00, 0x04, 0x03, 0x35, 0x12, 0x02, 0x01, 0xe1, 0xf0, 0x00, 0x00, 0x00, 0x00,
            0x00, 0x00, 0x00, 0x00, 0x02, 0x01, 0xe1, 0xf0, 0x04, 0x03, 0x35, 0x12, 0x00, 0x00, 0x00, 0x00,
            0x00, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00, 0x02, 0x01, 0xe1, 0xf0, 0x04, 0x03, 0x35, 0x12,
            0x02, 0x01, 0xe1, 0xf0, 0x04, 0x03, 0x35, 0x12, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00, 0x00,
        ];
        assert_eq!(table.bytes(2), expected);
    }

    #[test]
    fn an_incomplete_table_is_refused() {
        assert!(Table::read(&[0; 20], 0, 3).is_some());
        for len in [1, 5, 19, 21, 25] {
            assert!(Table::read(&alloc::vec![0; len], 0, 3).is_none(), "{len} bytes");
        }
    }

    #[test]
    fn the_size_grows_with_the_items() {
        assert_eq!([0, 1, 2, 100, 10_000].map(cells_for), [0, 12, 24, 164, 13_628]);
        assert_eq!(cells_for(u64::MAX), cells_for(MAX_ITEMS));
    }
}
