//! The story that the demo plays: one node is cut off, all nodes write, and they become equal
//! again.

use std::fmt::Write as _;
use std::time::{Duration, Instant};

use tokio::time::sleep;

use super::Demo;
use crate::cli::output::line;
use crate::error::Error;
use crate::keyspace::Keyspace;
use crate::keyspace::entry::{NEVER, StringValue};

/// The keys in the story, and the width of their columns.
const KEYS: [&str; 2] = ["city", "visits"];
const WIDTH: usize = 11;
/// The timeout for the nodes to become equal.
const TIMEOUT: Duration = Duration::from_secs(20);

/// Plays the story in `seconds`. Returns true if all nodes are equal at the end.
pub(super) async fn play(demo: &Demo, seconds: f64) -> Result<bool, String> {
    let pause = Duration::try_from_secs_f64(seconds / 7.0)
        .map_err(|_| "--for: expected a number of seconds".to_owned())?;
    let names = demo.ports.map(|port| format!("{:<width$}", format!(":{port}"), width = 2 * WIDTH));
    line(&format!("\n{:<44}{}", "", names.concat().trim_end()));
    let columns = format!("{:<WIDTH$}{:<WIDTH$}", KEYS[0], KEYS[1]).repeat(demo.ports.len());
    line(&format!("{:<44}{}", "", columns.trim_end()));

    let [one, two, three] = demo.ports;
    // The nodes may still be connecting.
    demo.until_equal().await;
    demo.set_city(0, "Oslo").await?;
    demo.until_equal().await;
    demo.read(&format!("a client of {one} writes Oslo")).await?;
    sleep(pause).await;

    demo.add_visits(1, 10).await?;
    demo.until_equal().await;
    demo.read(&format!("another client adds 10 visits on {two}")).await?;
    sleep(pause).await;

    // A single cut would not separate the third node: writes reach it through the other one.
    demo.set_cut(0, 2, true);
    demo.set_cut(1, 2, true);
    demo.read(&format!("the connections to {three} are cut")).await?;
    sleep(pause).await;

    demo.set_city(0, "Lima").await?;
    demo.add_visits(0, 5).await?;
    // The second node is still connected, and receives the writes in this time.
    sleep(Duration::from_millis(100).min(pause)).await;
    demo.read(&format!("{one}: Lima, and 5 visits")).await?;
    sleep(pause).await;

    demo.set_city(2, "Rome").await?;
    demo.add_visits(2, 7).await?;
    demo.read(&format!("{three}: Rome, and 7 visits")).await?;
    sleep(pause).await;

    let begun = Instant::now();
    demo.heal().await?;
    let is_equal = demo.until_equal().await;
    let took = begun.elapsed();
    demo.read("the partition is healed").await?;
    sleep(pause).await;
    if is_equal {
        line(&format!(
            "\nAll three are equal again after {} ms: the later city, and the visits of both sides.",
            took.as_millis()
        ));
    } else {
        line("\nThe nodes differ. This is a bug: please report it.");
    }
    sleep(pause).await;
    Ok(is_equal && sell_the_last_book(demo).await?)
}

/// Sells one book on both sides of a partition, in each keyspace. Returns true if the strong one sells it once.
async fn sell_the_last_book(demo: &Demo) -> Result<bool, String> {
    let [one, _, three] = demo.ports;
    // The last partition may have deposed the leader.
    let begun = Instant::now();
    while demo.restock().await.is_err() && begun.elapsed() < TIMEOUT {
        sleep(Duration::from_millis(50)).await;
    }
    demo.until_equal().await;
    demo.set_cut(0, 2, true);
    demo.set_cut(1, 2, true);
    line(&format!(
        "\n{:<44}{:<22}strong keys",
        format!("One book is left, and {three} is cut off."),
        "eventual keys"
    ));
    // The nodes notice whom they reach.
    sleep(Duration::from_millis(1_500)).await;
    let mut strong_sales = 0;
    for (at, port) in [(0, one), (2, three)] {
        let [eventual, strong] =
            [demo.sell(at, false).await, demo.sell(at, true).await].map(|sale| match sale {
                Ok(true) => "sold",
                Ok(false) => "sold out",
                Err(_) => "refused: no majority",
            });
        strong_sales += usize::from(strong == "sold");
        line(&format!("{:<44}{eventual:<22}{strong}", format!("a customer of {port} buys it")));
    }
    demo.heal().await?;
    Ok(demo.until_equal().await && strong_sales == 1)
}

impl Demo {
    pub(super) async fn set_city(&self, at: usize, city: &'static str) -> Result<(), String> {
        let set = move |keys: &mut Keyspace| {
            keys.set_string(b"city", StringValue::new(city.as_bytes(), NEVER));
            Ok(())
        };
        self.write(at, set).await
    }

    pub(super) async fn add_visits(&self, at: usize, visits: i64) -> Result<(), String> {
        self.write(at, move |keys| keys.increment(b"visits", visits).map(drop)).await
    }

    /// Runs an operation on a node.
    pub(super) async fn write(
        &self,
        at: usize,
        operation: impl FnOnce(&mut Keyspace) -> Result<(), Error> + Send + 'static,
    ) -> Result<(), String> {
        let handle = self.members()[at].node.handle();
        handle
            .run(|db| operation(&mut db.keys))
            .await
            .and_then(|done| done)
            .map_err(|error| error.to_string())
    }

    /// Prints an event of the story, and what each node reads after it. Values that differ from
    /// those of the first node are marked.
    async fn read(&self, what: &str) -> Result<(), String> {
        let mut all: Vec<[String; 2]> = Vec::new();
        for member in self.members() {
            let work = |db: &mut crate::db::Db| {
                KEYS.map(|key| {
                    let text = db.keys.text(key.as_bytes()).ok().flatten();
                    text.map_or_else(|| "-".to_owned(), |text| String::from_utf8_lossy(&text).into_owned())
                })
            };
            all.push(member.node.handle().run(work).await.map_err(|failure| failure.to_string())?);
        }
        let mut row = format!("{what:<44}");
        for values in &all {
            for (at, value) in values.iter().enumerate() {
                let mark = if *value == all[0][at] { "" } else { " *" };
                _ = write!(row, "{:<WIDTH$}", format!("{value}{mark}"));
            }
        }
        line(row.trim_end());
        Ok(())
    }

    /// Waits until all nodes have the same events. Returns false on a timeout.
    async fn until_equal(&self) -> bool {
        let begun = Instant::now();
        while begun.elapsed() < TIMEOUT {
            let mut all = Vec::new();
            for member in self.members() {
                let look = |db: &mut crate::db::Db| {
                    let shard = |at: usize| db.keys.replica(at).state().clone();
                    // The states are compared, since equal versions alone would not show a wrong
                    // merge.
                    db.keys.sharding().all().map(shard).collect::<Vec<_>>()
                };
                all.extend(member.node.handle().run(look).await);
            }
            if all.len() == self.ports.len() && all.windows(2).all(|pair| pair[0] == pair[1]) {
                return true;
            }
            sleep(Duration::from_millis(5)).await;
        }
        false
    }
}
