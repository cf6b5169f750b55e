//! Stock in four regions, one of them cut off. It is never oversold, and rights move to where they
//! are needed.

use std::collections::BTreeMap;

use rejoin::kernel::Edit;
use rejoin::sim::{Delay, Network, Random, Schedule, Workload, World};
use rejoin::{BoundedCounter, PnCounter, ReplicaId};

use super::nodes;
use crate::cli::sim::play::Play;
use crate::cli::sim::setup::Setup;
use crate::cli::sim::stage::Stage;
use crate::cli::sim::summary::Summary;

const REGIONS: [&str; 4] = ["Europe", "Africa", "America", "Asia"];
const ASIA: usize = 3;
const ARTICLES: [&str; 3] = ["kettle", "lamp", "teapot"];
/// The number of copies of each article, all delivered to Europe.
const DELIVERED: u64 = 120;
/// The number of rights to each article that Europe transfers to each other region at the
/// beginning.
const FIRST_RIGHTS: u64 = 10;
/// The time for which a customer waits for a right from another region, in milliseconds.
const TIMEOUT: u64 = 600;

/// The stock of each article: as a count that every region sees, and as rights.
type Stock = BTreeMap<u8, (PnCounter, BoundedCounter)>;

#[derive(Default)]
struct Shelves;

impl Workload for Shelves {
    type Data = Stock;

    fn write(&mut self, random: &mut Random, stock: &mut Edit<'_, Stock>) {
        let _ = stock.entry(random.below(3) as u8).1.decrement(1);
    }

    fn check(&self, stock: &Stock) -> Result<(), String> {
        // Each copy comes with one right. If there were more rights than copies, regions could
        // oversell.
        let held = |rights: &BoundedCounter| rights.holders().map(|(_, rights)| rights).sum::<u128>();
        match stock.values().find(|(_, owned)| held(owned) != owned.get()) {
            Some((_, owned)) => {
                Err(format!("{} copies in stock, but rights to {}", owned.get(), held(owned)))
            }
            None => Ok(()),
        }
    }
}

/// A customer that waits for a right to an article.
struct Customer {
    region: usize,
    article: u8,
    deadline: u64,
}

struct Tale<'a> {
    play: Play<'a, Shelves>,
    random: Random,
    waiting: Vec<Customer>,
    /// The copies that all regions have sold, by article.
    by_sight: [u64; 3],
    by_right: [u64; 3],
    turned_away: u64,
    moved: u64,
    asked_in_vain: u64,
}

impl Tale<'_> {
    fn rights(&self, region: usize, article: u8) -> u64 {
        let Some(replica) = self.play.world.replica(region) else { return 0 };
        replica.state().get(&article).map_or(0, |(_, owned)| owned.rights(replica.id()) as u64)
    }

    fn seen(&self, region: usize, article: u8) -> i128 {
        let Some(replica) = self.play.world.replica(region) else { return 0 };
        replica.state().get(&article).map_or(0, |(seen, _)| seen.get())
    }

    fn id(&self, region: usize) -> Option<ReplicaId> {
        self.play.world.replica(region).map(|replica| replica.id())
    }

    fn sell(&mut self, region: usize, article: u8) -> bool {
        // Without rights, the write would change nothing.
        if self.rights(region, article) == 0 {
            return false;
        }
        let mut is_sold = false;
        self.play.world.write_with(region, |stock| is_sold = stock.entry(article).1.decrement(1).is_ok());
        self.by_right[usize::from(article)] += u64::from(is_sold);
        is_sold
    }

    /// Serves a customer in two ways: by sight, if the region sees a copy, and by right, if it has
    /// a right to one.
    fn serve(&mut self, region: usize, article: u8) {
        // Each region decides by what it sees. Two regions can see the same last copy, and both
        // sell it.
        if self.seen(region, article) > 0 {
            let mut is_sold = false;
            self.play.world.write_with(region, |stock| is_sold = stock.entry(article).0.subtract(1).is_ok());
            self.by_sight[usize::from(article)] += u64::from(is_sold);
        }
        if !self.sell(region, article) {
            // One request for rights serves all customers of the region.
            if !self.waiting.iter().any(|it| (it.region, it.article) == (region, article)) {
                self.ask(region, article);
            }
            self.waiting.push(Customer { region, article, deadline: self.play.now() + TIMEOUT });
        }
    }

    /// Asks for half of the rights of the region that has the most, according to this region. This
    /// fails if the connection is cut.
    fn ask(&mut self, region: usize, article: u8) {
        let Some(to) = self.id(region) else { return };
        let known = self.play.world.replica(region).and_then(|replica| {
            let (_, owned) = replica.state().get(&article)?;
            owned.holders().filter(|(holder, _)| *holder != to).max_by_key(|(_, rights)| *rights)
        });
        let holder = known.and_then(|(id, _)| (0..REGIONS.len()).find(|it| self.id(*it) == Some(id)));
        let Some(holder) = holder else { return };
        if self.play.world.is_cut(region, holder) {
            self.asked_in_vain += 1;
            return;
        }
        // The holder itself knows how many rights it has. The view of the asking region may be old.
        // The half is rounded up, so that a single right can move as well.
        let half = self.rights(holder, article).div_ceil(2);
        if half > 0 {
            let mut is_given = false;
            self.play.world.write_with(holder, |stock| {
                is_given = stock.entry(article).1.transfer(to, half).is_ok();
            });
            self.moved += if is_given { half } else { 0 };
        }
    }

    fn trade(&mut self, millis: u64) {
        for _ in 0..millis / 25 {
            let region = self.random.index(REGIONS.len());
            let article = self.random.below(3) as u8;
            self.serve(region, article);
            self.play.pass(25);
            for customer in std::mem::take(&mut self.waiting) {
                // A right may have arrived since the last step.
                if self.sell(customer.region, customer.article) {
                    continue;
                }
                if self.play.now() < customer.deadline {
                    self.waiting.push(customer);
                } else {
                    self.turned_away += 1;
                }
            }
        }
    }

    fn table(&self) -> Vec<String> {
        let mut rows = vec![format!("{:<12}{:>26}{:>26}", "", "copies it sees", "copies it may sell")];
        let column = |of: &dyn Fn(u8) -> String| {
            let [a, b, c] = [0, 1, 2].map(of);
            format!("{a:>8}{b:>8}{c:>8}")
        };
        rows.push(format!(
            "{:<12}  {}  {}",
            "",
            column(&|it| ARTICLES[usize::from(it)].into()),
            column(&|it| ARTICLES[usize::from(it)].into())
        ));
        rows.extend((0..REGIONS.len()).map(|region| {
            let seen = column(&|article| self.seen(region, article).to_string());
            let rights = column(&|article| self.rights(region, article).to_string());
            format!("{:<12}  {seen}  {rights}", REGIONS[region])
        }));
        rows
    }
}

pub(super) fn run(stage: &mut Stage, setup: &Setup) -> (Summary, String) {
    let network = Network { delay: Delay::Uniform(40, 160), loss: 30, doubled: 10 };
    let schedule = Schedule { seed: setup.seed, nodes: REGIONS.len(), network, steps: Vec::new() };
    let length = 12_500;
    stage.begin(
        "WAREHOUSE: four regions sell the same stock without asking each other. Frames take 40 to 160 ms, \
        3 % are lost.",
        length,
    );
    let play = Play::new(World::new(Shelves, &schedule, nodes::options(length)), stage, &REGIONS);
    let mut tale = Tale {
        play,
        random: Random::new(setup.seed ^ 0x570C),
        waiting: Vec::new(),
        by_sight: [0; 3],
        by_right: [0; 3],
        turned_away: 0,
        moved: 0,
        asked_in_vain: 0,
    };
    let ids: Vec<ReplicaId> = (0..REGIONS.len()).filter_map(|region| tale.id(region)).collect();
    tale.play.world.write_with(0, |stock| {
        for article in 0..3 {
            let (mut seen, mut owned) = stock.entry(article);
            let _ = seen.add(DELIVERED);
            let _ = owned.increment(DELIVERED);
            ids.iter().skip(1).for_each(|id| {
                let _ = owned.transfer(*id, FIRST_RIGHTS);
            });
        }
    });
    // A region without its first rights would have to turn its customers away.
    tale.play.pass_until_equal(10_000);
    tale.play.say(format!(
        "{DELIVERED} copies of each article arrive in Europe, which gives each other region the right to \
        sell {FIRST_RIGHTS}. Each sale is counted in two ways: by sight, as long as the region sees a \
        copy (a PnCounter), and by right (a BoundedCounter)."
    ));
    tale.trade(4_500);
    let (moved, by_right) = (tale.moved, tale.by_right.iter().sum::<u64>());
    tale.play.say(format!(
        "{by_right} copies were sold by right. {moved} rights have moved to regions that had none left."
    ));
    let stock = tale.table();
    tale.play.show_rows(&stock);

    tale.play.lines_around(&[ASIA], false);
    let since = tale.play.now();
    let vain = tale.asked_in_vain;
    tale.play.say("Asia is cut off. It sells as many copies as it has rights to, and cannot ask for more.");
    tale.trade(5_000);
    tale.play.mark(since, "Asia is cut off");
    let vain = tale.asked_in_vain - vain;
    let stock = tale.table();
    tale.play.show_rows(&stock);
    // Otherwise the partition of the simulator would not work, and the story would prove nothing.
    let differs = (0..3).any(|article| tale.seen(0, article) != tale.seen(ASIA, article));
    tale.play.check(differs, || "Asia sees sales that it cannot have received".into());
    tale.play.say(format!(
        "For now, Asia and the others see different stocks. {vain} requests for rights failed."
    ));

    tale.play.lines_around(&[ASIA], true);
    tale.trade(1_500);
    // These customers would otherwise buy after the end of the story.
    tale.waiting.clear();
    let took = tale.play.settle();
    tale.play.report_repair(Some(took));
    report_end(&mut tale);
    tale.play.pass(300);
    tale.play.show();
    let measured = vec![
        ("sold_by_right", tale.by_right.iter().sum::<u64>() as f64),
        ("sold_by_sight", tale.by_sight.iter().sum::<u64>() as f64),
        ("oversold_by_right", oversold(tale.by_right) as f64),
        ("oversold_by_sight", oversold(tale.by_sight) as f64),
        ("rights_moved", tale.moved as f64),
        ("turned_away", tale.turned_away as f64),
    ];
    let (mut summary, chart) = tale.play.finish("warehouse", network.delay.mean());
    summary.measured = measured;
    (summary, chart.to_svg())
}

/// Returns the number of copies that were sold although they do not exist.
fn oversold(sold: [u64; 3]) -> u64 {
    sold.iter().map(|sold| sold.saturating_sub(DELIVERED)).sum()
}

fn report_end(tale: &mut Tale<'_>) {
    for (article, name) in ARTICLES.iter().enumerate() {
        let sold = tale.by_right[article];
        tale.play.check(sold <= DELIVERED, || format!("{sold} of {DELIVERED} {name}s were sold by right"));
        for (region, place) in REGIONS.iter().enumerate() {
            let replica = tale.play.world.replica(region);
            let stock = replica.and_then(|replica| replica.state().get(&(article as u8)));
            let (left, seen) = (stock.map(|(_, owned)| owned.get()), stock.map(|(seen, _)| seen.get()));
            tale.play.check(left == Some(u128::from(DELIVERED.saturating_sub(sold))), || {
                format!("{place}: {sold} {name}s were sold, and {left:?} are left")
            });
            let expected = i128::from(DELIVERED) - i128::from(tale.by_sight[article]);
            tale.play.check(seen == Some(expected), || {
                format!("{place}: {seen:?} {name}s are seen, and there are {expected}")
            });
        }
    }
    let [right, sight] = [&tale.by_right, &tale.by_sight].map(|sold| sold.iter().sum::<u64>());
    let (oversold, away) = (oversold(tale.by_sight), tale.turned_away);
    tale.play.say(format!(
        "By sight, {sight} copies were sold of {}, and {oversold} of them do not exist. By right, {right} \
        were sold, and none too many. {away} customers were turned away, because no right arrived in time.",
        3 * DELIVERED
    ));
}
