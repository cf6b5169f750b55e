//! Three nodes under a steady load of every kind. At the end all nodes must have the same data, and
//! neither memory nor disk may have grown in the second half.

use std::path::Path;
use std::process::Stdio;
use std::thread;
use std::time::{Duration, Instant};

use crate::shell::{Run, Server, command, empty_directory, program, read, report, require};
use crate::{Result, node};

/// The ports for HTTP. Those for Redis clients are greater by 1000.
const PORTS: [u16; 3] = [5210, 5211, 5212];

/// The load. The number of keys stays the same, and some of them expire.
const COMMANDS: &[&str] = &[
    "SET __rand_int__ value-__rand_int__",
    "SET cache-__rand_int__ x EX 30",
    "INCR count-__rand_int__",
    "HSET cart-__rand_int__ tea __rand_int__",
    "SADD tags __rand_int__",
    "SREM tags __rand_int__",
    "ZINCRBY board 1 __rand_int__",
    "LPUSH queue __rand_int__",
    "RPOP queue",
    "DEL count-__rand_int__",
    // Several nodes may pop the same item concurrently, so the queue would grow without this.
    "LTRIM queue 0 999",
];

pub(crate) fn run(args: &[&str]) -> Result {
    let minutes: u32 = args.first().map_or(Ok(60), |minutes| minutes.parse())?;
    if minutes < 2 {
        return Err("a comparison of two halves needs at least 2 minutes".into());
    }
    require(&["redis-benchmark"])?;
    let (rejoin, data) = (node::build("release")?, empty_directory("soak")?);
    let urls = PORTS.map(|port| format!("http://localhost:{port}"));
    let mut nodes = Vec::new();
    for port in PORTS {
        let mut node = program(&rejoin);
        node.args(["serve", &port.to_string()]).args(&urls).args(["--redis", &(port + 1000).to_string()]);
        nodes
            .push(Server(node.arg("--data").arg(data.join(port.to_string())).stdout(Stdio::null()).spawn()?));
    }
    let converge = |seconds| program(&rejoin).arg("status").args(&urls).args(["--wait", seconds]).run();
    converge("10")?;

    let end = Instant::now() + Duration::from_secs(60) * minutes;
    let mut sizes = Vec::new();
    thread::scope(|scope| -> Result {
        let clients =
            PORTS.map(|port| scope.spawn(move || load(port + 1000, end).map_err(|it| it.to_string())));
        for minute in 1..=minutes {
            thread::sleep(Duration::from_secs(60));
            let [memory, disk] = kilobytes(&nodes, &data)?;
            println!("minute {minute:3}: {memory} kB of memory, {disk} kB on the disk");
            sizes.push([memory, disk]);
        }
        Ok(clients.into_iter().try_for_each(|client| client.join().expect("a client does not panic"))?)
    })?;
    converge("60")?;

    let (quarter, half) = (sizes.len() / 4, sizes.len() / 2);
    let mut problems = Vec::new();
    for (index, what) in ["memory", "disk"].into_iter().enumerate() {
        let [before, after] = [&sizes[quarter..half], &sizes[half..]]
            .map(|sizes| sizes.iter().map(|size| size[index]).max().unwrap_or(0));
        println!("{what}: at most {before} kB in the second quarter, and {after} kB in the second half");
        if after > before + before / 10 {
            problems.push(format!("{what} has grown"));
        }
    }
    report(&problems)
}

fn load(port: u16, end: Instant) -> Result {
    for request in COMMANDS.iter().cycle().take_while(|_| Instant::now() < end) {
        // redis-benchmark never ends if the node does not answer.
        command(&format!("timeout 10 redis-benchmark -p {port} -n 200 -c 2 -r 1000 -q {request}")).read()?;
        thread::sleep(Duration::from_millis(100));
    }
    Ok(())
}

/// Returns the resident memory of all nodes, and the size of their files.
fn kilobytes(nodes: &[Server], data: &Path) -> Result<[u64; 2]> {
    let number = |text: &str| text.split_whitespace().next().unwrap_or_default().parse::<u64>();
    let mut memory = 0;
    for node in nodes {
        let status = read(format!("/proc/{}/status", node.0.id()))?;
        memory += number(status.split_once("VmRSS:").ok_or("a node has ended")?.1)?;
    }
    // `du` fails if a node removes a file meanwhile, but still prints the sum.
    let disk = command("du -sk").arg(data).output()?.stdout;
    Ok([memory, number(&String::from_utf8_lossy(&disk))?])
}
