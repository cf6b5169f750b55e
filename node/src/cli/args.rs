//! The command line: its help texts, and the parser of the arguments.

use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;

use lexopt::{Arg, Parser, ValueExt};

use crate::cli::admin::{self, Operation};
use crate::cli::demo;
use crate::cli::sim::setup::Setup;
use crate::cli::sim::stories::Story;
use crate::config::{self, Serve};

pub(crate) const HELP: &str = "\
A key-value store on several nodes. Each node takes writes while it is cut off from the others, and
all of them agree once they are connected again.

Usage: rejoin <COMMAND>

The store:
  demo      Run three nodes, with a page that shows them. Begin here
  serve     Run a node. `rejoin serve --help` has an example to try
  status    Show the nodes, and how many writes each lacks
  retire    Remove a node that will not return from the members
  admit     Make a node a member, also a retired one
  replace   Retire a node, and admit another one
  backup    Write all data of a node into a file
  restore   Start a new store from a backup
  check     Look for damage in the data directory of a node
  salvage   Continue with what is readable in a damaged data directory
  log       Show what was written, and when
  blame     Show who has written the value of a key

Replicas in a simulated network:
  sim       Show how replicas drift apart and rejoin
  plots     Measure, and write the pictures of docs/simulator

`rejoin COMMAND --help` explains a command.

Options:
  -h, --help      Print this
  -V, --version   Print the version
";

pub(crate) const SIM_HELP: &str = "\
Simulates replicas that drift apart and rejoin, and shows what happens. All figures are measured in
the run that is shown, and all claims are checked in it. The same seed gives the same run.

Usage: rejoin sim [STORY] [OPTIONS]

Stories:
  nodes       A key-value store on some nodes: a crash, a cut connection, a partition (default)
  bookshop    Branches of a bookshop that are offline by day and reconcile at night
  warehouse   Stock in four regions, one of them cut off: it is never oversold
  social      Posts, replies and likes: readers move between nodes and always see their own posts
  gossip      One rumour among many nodes that pick random peers, compared with the theory
  strong      A single master, compared with replicas that are written anywhere
  faults      Random faults of every kind, for many seeds
  cluster     Shards in an engine: a partition, a lost zone, and nodes that join
  all         All stories, one after the other

Options:
      --seed N     The seed of all random numbers [default: 1]
      --nodes N    The number of nodes, 3 to 1000: for nodes, social, gossip, faults, cluster
      --fanout K   The number of peers that a node picks in a round, 1 to 8: for gossip [default: 1]
      --seeds N    The number of seeds, from --seed on: for faults [default: 60]
      --json       Print only one line of JSON per story
      --plots DIR  Write pictures (SVG) into DIR
      --speed X    Run X times as fast as simulated time. By default a story takes about 3 seconds
      --fast       Print everything at once. This is the default if the output is not a terminal
  -h, --help       Print this

The members of the JSON are story, seed, replicas (those that run at the end), converged, rounds,
bytes, frames, writes, repair_ms, violations and measured. bytes and frames count everything that
was sent. repair_ms is the time from the end of all faults until all nodes were equal, and rounds
is the same time in round trips of mean delay, rounded up. violations has a sentence for each
condition that did not hold. measured has the figures that only this story has.

Exit status: 0 on success, 1 if a condition did not hold, 2 if the command was wrong or failed.
";

pub(crate) const PLOTS_HELP: &str = "\
Measures, and writes pictures (SVG) into a directory. It takes about two minutes.

Usage: rejoin plots [DIR]    [default: docs/simulator]

Pictures:
  of each story         The pictures of `rejoin sim STORY --plots DIR`
  loss                  The time until all nodes are equal, by the share of lost frames
  fanout                The time until all nodes have a write, by the number of peers they pick
  protocols             The bytes that it takes to keep nodes equal, with several protocols
  infection-push        The nodes that know a rumour after each round, measured and in theory
  infection-push-pull   The same, if nodes also ask for rumours

Prints one line of JSON for each story. The exit status is that of `rejoin sim`.
";

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Command {
    Help(&'static str),
    Version,
    Serve(Serve),
    Operate(Operation),
    /// The duration, in seconds, if there is one.
    Demo(Option<f64>),
    Sim(Sim),
    Plots {
        dir: PathBuf,
    },
}

/// The arguments of `rejoin sim`.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Sim {
    pub(crate) story: Story,
    pub(crate) setup: Setup,
    pub(crate) json: bool,
    pub(crate) plots: Option<PathBuf>,
    pub(crate) speed: Option<f64>,
    pub(crate) fast: bool,
}

impl Default for Sim {
    fn default() -> Self {
        Sim {
            story: Story::Nodes,
            setup: Setup::default(),
            json: false,
            plots: None,
            speed: None,
            fast: false,
        }
    }
}

pub(crate) fn parse(mut parser: Parser) -> Result<Command, String> {
    let text = |error: lexopt::Error| error.to_string();
    match parser.next().map_err(text)? {
        None | Some(Arg::Short('h') | Arg::Long("help")) => Ok(Command::Help(HELP)),
        Some(Arg::Short('V') | Arg::Long("version")) => Ok(Command::Version),
        Some(Arg::Value(command)) => match command.to_str() {
            Some("serve") => {
                let options = config::parse(parser).map_err(text)?;
                Ok(options.map_or(Command::Help(config::HELP), Command::Serve))
            }
            Some("demo") => demo(parser).map_err(text),
            Some("sim") => sim(parser).map_err(text),
            Some("plots") => plots(parser).map_err(text),
            Some("help") => Ok(Command::Help(HELP)),
            name => match name.and_then(|name| admin::parse(name, parser)) {
                Some(operation) => Ok(operation.map_err(text)?.map_or_else(Command::Help, Command::Operate)),
                None => Err(format!("no command `{}`", command.to_string_lossy())),
            },
        },
        Some(other) => Err(other.unexpected().to_string()),
    }
}

fn demo(mut parser: Parser) -> Result<Command, lexopt::Error> {
    let mut seconds = None;
    while let Some(arg) = parser.next()? {
        match arg {
            Arg::Short('h') | Arg::Long("help") => return Ok(Command::Help(demo::HELP)),
            Arg::Long("for") => seconds = Some(number(&mut parser, "for")?),
            other => return Err(other.unexpected()),
        }
    }
    // `nan` and `inf` can be read as numbers. The range excludes them, too.
    if seconds.is_some_and(|seconds: f64| !(0.0..=86_400.0).contains(&seconds)) {
        return Err("--for: expected a number of seconds, up to a day".into());
    }
    Ok(Command::Demo(seconds))
}

fn sim(mut parser: Parser) -> Result<Command, lexopt::Error> {
    let mut sim = Sim::default();
    let mut has_story = false;
    while let Some(arg) = parser.next()? {
        match arg {
            Arg::Short('h') | Arg::Long("help") => return Ok(Command::Help(SIM_HELP)),
            Arg::Long("seed") => sim.setup.seed = number(&mut parser, "seed")?,
            Arg::Long("nodes") => sim.setup.nodes = Some(number(&mut parser, "nodes")?),
            Arg::Long("fanout") => sim.setup.fanout = Some(number(&mut parser, "fanout")?),
            Arg::Long("seeds") => sim.setup.seeds = Some(number(&mut parser, "seeds")?),
            Arg::Long("json") => sim.json = true,
            Arg::Long("plots") => sim.plots = Some(parser.value()?.into()),
            Arg::Long("speed") => sim.speed = Some(number(&mut parser, "speed")?),
            Arg::Long("fast") => sim.fast = true,
            Arg::Value(name) if !has_story => {
                let name = name.string()?;
                let Some(story) = Story::named(&name) else {
                    return Err(format!("no story `{name}`; `rejoin sim --help` lists them").into());
                };
                (sim.story, has_story) = (story, true);
            }
            other => return Err(other.unexpected()),
        }
    }
    Ok(check(sim)?)
}

/// Reads the value of an option.
fn number<T: FromStr<Err: fmt::Display>>(parser: &mut Parser, option: &str) -> Result<T, lexopt::Error> {
    let value = parser.value()?.string()?;
    value.parse().map_err(|error| format!("--{option} {value}: {error}").into())
}

fn check(sim: Sim) -> Result<Command, String> {
    if let Some(nodes) = sim.setup.nodes {
        if !(3..=1_000).contains(&nodes) {
            return Err(format!("--nodes {nodes}: expected 3 to 1000"));
        }
        // The places in these stories have names, and their events depend on them.
        if !sim.story.has_any_number_of_nodes() {
            return Err("--nodes: this story has a fixed set of named places".into());
        }
    }
    if let Some(fanout) = sim.setup.fanout {
        if !(1..=8).contains(&fanout) {
            return Err(format!("--fanout {fanout}: expected 1 to 8"));
        }
        // `all` includes the story that uses this option.
        if !matches!(sim.story, Story::Gossip | Story::All) {
            return Err("--fanout: nodes do not pick random peers in this story".into());
        }
    }
    if let Some(seeds) = sim.setup.seeds {
        if seeds == 0 {
            return Err("--seeds 0: there is nothing to run".into());
        }
        if !matches!(sim.story, Story::Faults | Story::All) {
            return Err("--seeds: this story has a single seed, which --seed sets".into());
        }
    }
    // This also refuses `inf` and `nan`, which can be read as numbers.
    if sim.speed.is_some_and(|speed| !(speed.is_finite() && speed > 0.0)) {
        return Err("--speed: expected more than 0".into());
    }
    // With --fast nothing waits, so a speed would have no effect.
    if sim.speed.is_some() && sim.fast {
        return Err("--speed and --fast exclude each other".into());
    }
    Ok(Command::Sim(sim))
}

fn plots(mut parser: Parser) -> Result<Command, lexopt::Error> {
    // Without an argument, the pictures of the documentation are replaced.
    let mut dir: Option<PathBuf> = None;
    while let Some(arg) = parser.next()? {
        match arg {
            Arg::Short('h') | Arg::Long("help") => return Ok(Command::Help(PLOTS_HELP)),
            Arg::Value(path) if dir.is_none() => dir = Some(path.into()),
            other => return Err(other.unexpected()),
        }
    }
    Ok(Command::Plots { dir: dir.unwrap_or_else(|| "docs/simulator".into()) })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(args: &str) -> Result<Command, String> {
        parse(Parser::from_args(args.split_whitespace()))
    }

    #[test]
    fn arguments_select_a_command_with_its_options() {
        let expected = Sim {
            story: Story::Gossip,
            setup: Setup { seed: 7, nodes: Some(50), ..Setup::default() },
            json: true,
            ..Sim::default()
        };
        assert_eq!(parsed("sim gossip --seed 7 --nodes=50 --json"), Ok(Command::Sim(expected)));
        assert_eq!(parsed("plots here"), Ok(Command::Plots { dir: "here".into() }));
        let expected = Serve { port: 5001, ..Serve::default() };
        assert_eq!(parsed("serve 5001"), Ok(Command::Serve(expected)));
        assert_eq!(parsed("demo"), Ok(Command::Demo(None)));
        assert_eq!(parsed("demo --for 2.5"), Ok(Command::Demo(Some(2.5))));
        assert_eq!(parsed("plots --help"), Ok(Command::Help(PLOTS_HELP)));
        assert_eq!(parsed("sim"), Ok(Command::Sim(Sim::default())));
        assert_eq!(parsed(""), Ok(Command::Help(HELP)));
        assert_eq!(parsed("sim all --help"), Ok(Command::Help(SIM_HELP)));
    }

    #[test]
    fn wrong_arguments_are_named() {
        for (args, says) in [
            ("fly", "no command `fly`"),
            ("serve tea", "comes first"),
            ("demo --for ever", "--for ever"),
            ("demo --for -1", "up to a day"),
            ("sim tea", "no story `tea`"),
            ("sim nodes gossip", "gossip"),
            ("sim --seed", "--seed"),
            ("sim --seed x", "--seed x: invalid digit"),
            ("sim --nodes 2", "3 to 1000"),
            ("sim bookshop --nodes 5", "named places"),
            ("sim --speed 0", "more than 0"),
            ("sim --speed 2 --fast", "exclude"),
            ("sim --loud", "--loud"),
            ("sim gossip --fanout 9", "1 to 8"),
            ("sim nodes --fanout 2", "pick random"),
            ("sim faults --seeds 0", "nothing"),
            ("sim nodes --seeds 2", "--seed"),
            ("plots --loud", "--loud"),
            ("plots here there", "there"),
        ] {
            let message = parsed(args).unwrap_err();
            assert!(message.contains(says), "{args}: {message}");
        }
    }
}
