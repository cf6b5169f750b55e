//! A warehouse and its log book: two replicas in one redb database, stored by one commit.
//!
//! ```sh
//! cargo run -- warehouse.redb                # lists the stock
//! cargo run -- warehouse.redb tea 12         # twelve more; a negative number for fewer
//! ```

use std::error::Error;

use redb::{Database, ReadableDatabase, ReadableTable, TableDefinition, WriteTransaction};
use rejoin::persist::Recovery;
use rejoin::replica::{Mark, Replicated};
use rejoin::{Counter, Map, OrSet, Replica};

type Stock = Map<String, Counter>;
type Log = OrSet<String>;

/// The records of all replicas, by name and number.
const RECORDS: TableDefinition<(&str, u64), &[u8]> = TableDefinition::new("records");

/// The most records of a replica. Then the whole state is written, and replaces them.
const MAX_RECORDS: usize = if cfg!(test) { 10 } else { 1_000 };

fn load<D: Replicated>(database: &Database, name: &str) -> Result<Replica<D>, Box<dyn Error>> {
    let (mut recovery, reading) = (Recovery::new(), database.begin_read()?);
    for row in reading.open_table(RECORDS)?.range((name, 0)..=(name, u64::MAX))? {
        recovery.replay(row?.1.value())?;
    }
    Ok(recovery.resume())
}

/// Writes the changes of a replica. Returns the mark to confirm once the transaction is committed.
fn write<D: Replicated>(
    writing: &WriteTransaction,
    name: &str,
    replica: &mut Replica<D>,
) -> Result<Option<Mark>, Box<dyn Error>> {
    let mut table = writing.open_table(RECORDS)?;
    let all = (name, 0)..=(name, u64::MAX);
    let is_long = table.range(all.clone())?.count() > MAX_RECORDS;
    let Some(record) = (if is_long { Some(replica.save()) } else { replica.unstored() }) else {
        return Ok(None);
    };
    // The whole state replaces all earlier records.
    if record.is_whole {
        table.retain_in(all, |_, _| false)?;
    }
    table.insert((name, record.number), record.bytes.as_slice())?;
    Ok(Some(record.mark))
}

struct Warehouse {
    database: Database,
    stock: Replica<Stock>,
    log: Replica<Log>,
}

impl Warehouse {
    fn open(path: &str) -> Result<Self, Box<dyn Error>> {
        let database = Database::create(path)?;
        let writing = database.begin_write()?;
        // Reading fails if the table does not exist.
        writing.open_table(RECORDS)?;
        writing.commit()?;
        Ok(Warehouse { stock: load(&database, "stock")?, log: load(&database, "log")?, database })
    }

    /// Changes the number of some goods, and logs the change. After a crash, both are stored or
    /// neither is.
    fn count(&mut self, goods: &str, more: i64) -> Result<(), Box<dyn Error>> {
        self.stock.edit(|stock| stock.entry(goods.into()).add(more));
        let line = format!("{goods} {more:+}, now {}", self.stock.get(goods).map_or(0, Counter::get));
        self.log.edit(|log| log.insert(line));
        let writing = self.database.begin_write()?;
        let marks = (write(&writing, "stock", &mut self.stock)?, write(&writing, "log", &mut self.log)?);
        writing.commit()?;
        // From now on links may send the changes.
        marks.0.into_iter().for_each(|mark| self.stock.stored(mark));
        marks.1.into_iter().for_each(|mark| self.log.stored(mark));
        Ok(())
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let mut warehouse = Warehouse::open(arguments.first().ok_or("usage: rejoin-redb FILE [GOODS NUMBER]")?)?;
    if let [_, goods, more] = &arguments[..] {
        warehouse.count(goods, more.parse()?)?;
    }
    warehouse.stock.iter().for_each(|(goods, count)| println!("{:>8} {goods}", count.get()));
    println!("{} changes", warehouse.log.len());
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_replicas_are_recovered_as_they_were_stored() {
        let path = std::env::temp_dir().join(format!("rejoin-redb-{}.redb", std::process::id()));
        let path = path.to_str().unwrap();
        for round in 0..3 {
            let mut warehouse = Warehouse::open(path).unwrap();
            assert_eq!(warehouse.stock.get("tea").map_or(0, Counter::get), round * 25);
            (0..25).for_each(|_| warehouse.count("tea", 1).unwrap());
            assert_eq!(warehouse.log.len(), usize::try_from(round + 1).unwrap() * 25);
        }
        std::fs::remove_file(path).unwrap();
    }
}
