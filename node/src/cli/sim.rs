//! `rejoin sim`: simulated stories of replicas that drift apart and rejoin, as text, JSON and pictures.

mod baselines;
mod figures;
mod master;
mod measure;
mod play;
mod plot;
mod setup;
mod stage;
mod stories;
mod summary;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;

use self::setup::Setup;
use self::stage::Stage;
use self::stories::Story;
use super::output::{json_line, unwritable};

const JSON_MEMBERS: &str = "\
The members of the JSON are story, seed, replicas (those that run at the end), converged, rounds,
bytes, frames, writes, repair_ms, violations and measured. bytes and frames count everything that
was sent. repair_ms is the time from the end of all faults until all nodes were equal, and rounds
is the same time in round trips of mean delay, rounded up. violations has a sentence for each
condition that did not hold. measured has the figures that only this story has.";

const PICTURES: &str = "\
Pictures:
  of each story         The pictures of `rejoin sim STORY --plots DIR`
  loss                  The time until all nodes are equal, by the share of lost frames
  fanout                The time until all nodes have a write, by the number of peers they pick
  protocols             The bytes that it takes to keep nodes equal, with several protocols
  infection-push        The nodes that know a rumour after each round, measured and in theory
  infection-push-pull   The same, if nodes also ask for rumours";

/// Show how replicas diverge and converge in a simulated network
///
/// All figures are measured in the run that is shown, and all claims are checked in it. The same
/// seed gives the same run.
///
/// Exit status: 0 on success, 1 if a condition did not hold, 2 if the command was wrong or failed.
#[derive(Debug, PartialEq, Args)]
#[command(after_help = JSON_MEMBERS)]
pub(super) struct Sim {
    /// The story to run
    #[arg(default_value = "nodes", help_heading = "Stories")]
    story: Story,
    #[command(flatten)]
    setup: Setup,
    /// Print only one line of JSON per story
    #[arg(long)]
    json: bool,
    /// Write pictures (SVG) into DIR
    #[arg(long, value_name = "DIR")]
    plots: Option<PathBuf>,
    /// Run X times as fast as simulated time. By default a story takes about 3 seconds
    #[arg(long, value_name = "X", value_parser = speed, conflicts_with = "fast")]
    speed: Option<f64>,
    /// Print everything at once. This is the default if the output is not a terminal
    #[arg(long)]
    fast: bool,
}

fn speed(text: &str) -> Result<f64, &'static str> {
    // `inf` and `nan` can be read as numbers.
    text.parse().ok().filter(|speed: &f64| speed.is_finite() && *speed > 0.0).ok_or("expected more than 0")
}

impl Sim {
    pub(super) fn run(&self) -> Result<ExitCode, String> {
        self.check()?;
        let mut summaries = Vec::new();
        for story in self.story.stories() {
            // Programs read the output with --json, so it must not contain anything else.
            let mut stage = if self.json { Stage::silent() } else { Stage::open(self.fast, self.speed) };
            let (summary, svg) = story.run(&mut stage, &self.setup);
            if self.json {
                json_line(&summary);
            } else {
                stage.end(&summary);
            }
            if let Some(dir) = &self.plots {
                plot::save(dir, summary.story, &svg).map_err(|error| unwritable(dir, &error))?;
            }
            summaries.push(summary);
        }
        Ok(summary::exit_code(&summaries).into())
    }

    /// Refuses options that the story would ignore.
    fn check(&self) -> Result<(), &'static str> {
        let is_run = |story| self.story.stories().contains(&story);
        if self.setup.nodes.is_some() && !self.story.has_any_number_of_nodes() {
            Err("--nodes: this story has a fixed set of named places")
        } else if self.setup.fanout.is_some() && !is_run(Story::Gossip) {
            Err("--fanout: nodes do not pick random peers in this story")
        } else if self.setup.seeds.is_some() && !is_run(Story::Faults) {
            Err("--seeds: this story has a single seed, which --seed sets")
        } else {
            Ok(())
        }
    }
}

/// Measure, and write the pictures of docs/simulator
///
/// It takes about two minutes, and prints one line of JSON for each story. The exit status is that
/// of `rejoin sim`.
#[derive(Debug, PartialEq, Args)]
#[command(after_help = PICTURES)]
pub(super) struct Plots {
    /// The directory for the pictures (SVG)
    #[arg(default_value = "docs/simulator")]
    dir: PathBuf,
}

impl Plots {
    pub(super) fn run(&self) -> Result<ExitCode, String> {
        let summaries = figures::write_all(&self.dir).map_err(|error| unwritable(&self.dir, &error))?;
        Ok(summary::exit_code(&summaries).into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::args::Command;
    use crate::cli::args::tests::parsed;
    use crate::cli::demo;

    #[test]
    fn arguments_select_a_command_with_its_options() {
        let sim = |story, setup, json| {
            Command::Sim(Sim { story, setup, json, plots: None, speed: None, fast: false })
        };
        let setup = Setup { seed: 7, nodes: Some(50), ..Setup::default() };
        assert_eq!(parsed("sim gossip --seed 7 --nodes=50 --json"), Ok(sim(Story::Gossip, setup, true)));
        assert_eq!(parsed("sim"), Ok(sim(Story::Nodes, Setup::default(), false)));
        assert_eq!(parsed("plots here"), Ok(Command::Plots(Plots { dir: "here".into() })));
        assert_eq!(parsed("demo"), Ok(Command::Demo(demo::Options { seconds: None })));
        assert_eq!(parsed("demo --for 2.5"), Ok(Command::Demo(demo::Options { seconds: Some(2.5) })));
    }

    #[test]
    fn wrong_arguments_are_named() {
        for (args, says) in [
            ("demo --for ever", "'ever' for '--for"),
            ("demo --for -1", "up to 86400"),
            ("sim tea", "'tea' for '[STORY]'"),
            ("sim nodes gossip", "gossip"),
            ("sim --seed", "--seed"),
            ("sim --seed x", "'--seed <N>': invalid digit"),
            ("sim --nodes 2", "3..=1000"),
            ("sim bookshop --nodes 5", "named places"),
            ("sim --speed 0", "more than 0"),
            ("sim --speed 2 --fast", "cannot be used with"),
            ("sim --loud", "--loud"),
            ("sim gossip --fanout 9", "1..=8"),
            ("sim nodes --fanout 2", "pick random"),
            ("sim faults --seeds 0", "'0' for '--seeds"),
            ("sim nodes --seeds 2", "--seed"),
            ("plots --loud", "--loud"),
            ("plots here there", "there"),
        ] {
            let message = parsed(args).and_then(crate::cli::execute).unwrap_err();
            assert!(message.contains(says), "{args}: {message}");
        }
    }
}
