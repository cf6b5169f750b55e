//! Tests of `rejoin demo`.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

fn demo() -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_rejoin"));
    command.arg("demo").stdout(Stdio::piped());
    command
}

/// Two demos run at the same time, so one of them finds the usual ports in use.
#[test]
fn the_demo_ends_with_equal_nodes() {
    let both = [(); 2].map(|()| demo().args(["--for", "0"]).spawn().unwrap());
    for process in both {
        let output = process.wait_with_output().unwrap();
        let text = String::from_utf8(output.stdout).unwrap();
        assert!(output.status.success(), "{text}");
        let row = |begin: &str| -> Vec<&str> {
            let row = text.lines().find(|line| line.starts_with(begin)).unwrap();
            row[44..].split_whitespace().collect()
        };
        assert_eq!(row("the partition is healed"), ["Rome", "22", "Rome", "22", "Rome", "22"], "{text}");
        let sales: Vec<&str> =
            text.lines().filter_map(|line| Some(line.split_once("buys it")?.1.trim())).collect();
        assert_eq!(
            sales,
            [format!("{:<22}sold", "sold"), format!("{:<22}refused: no majority", "sold")],
            "{text}"
        );
        assert!(text.contains(": Rome, and 7 visits") && text.contains("Rome *"), "{text}");
    }
}

#[cfg(unix)]
#[test]
fn a_demo_that_is_told_to_stop_leaves_nothing_behind() {
    let mut process = demo().spawn().unwrap();
    let mut lines = BufReader::new(process.stdout.take().unwrap()).lines();
    lines.find(|line| line.as_ref().is_ok_and(|line| line.contains("Ctrl-C"))).unwrap().unwrap();
    let name = format!("rejoin-demo-{}-", process.id());
    let data = || {
        let mut all = std::fs::read_dir(std::env::temp_dir()).unwrap().flatten();
        all.any(|entry| entry.file_name().to_string_lossy().starts_with(&name))
    };
    assert!(data());
    assert!(Command::new("sh").args(["-c", &format!("kill {}", process.id())]).status().unwrap().success());
    let status = process.wait().unwrap();
    assert!(status.success() && !data());
}
