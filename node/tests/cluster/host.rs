//! A machine for one program, with its own address, disk and clock.
//!
//! ```text
//! 192.0.2.1 --+
//! 192.0.2.2 --+-- 192.0.2.254    the test: it runs the clients, and routes between the hosts
//! 192.0.2.3 --+
//! ```
//!
//! A partition is a rule of the router. So it holds whichever side dials, and whichever address.

use std::fs::{self, File};
use std::io::{ErrorKind, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::process::{Child, Command};

use crate::sandbox::{eventually, log, shell};

const ROUTER: &str = "192.0.2.254";

pub(crate) fn address(host: usize) -> Ipv4Addr {
    Ipv4Addr::new(192, 0, 2, u8::try_from(host + 1).unwrap())
}

/// Prepares the namespaces of a run for its hosts.
pub(crate) fn prepare() {
    shell(&format!(
        "mount -t tmpfs tmpfs /run; mount -t tmpfs tmpfs /dev/shm
         ip link set lo up; ip address add {ROUTER} dev lo
         cd /proc/sys/net/ipv4; echo 1 > ip_forward; echo 0 | tee conf/*/rp_filter"
    ));
}

/// Drops all packets from one host to another one, without an error for the sender.
pub(crate) fn cut(from: usize, to: usize) {
    shell(&format!("ip rule add from {} to {} blackhole", address(from), address(to)));
}

/// Undoes one [`cut`].
pub(crate) fn uncut(from: usize, to: usize) {
    shell(&format!("ip rule delete from {} to {} blackhole", address(from), address(to)));
}

pub(crate) struct Host {
    number: usize,
    /// The program and its arguments.
    command: Vec<String>,
    /// The port that the program listens on once it has started.
    port: u16,
    process: Option<Child>,
    /// The `strace` that is attached to the program.
    tracer: Option<Child>,
}

impl Host {
    pub(crate) fn new(number: usize, port: u16, program: &str, args: &str) -> Self {
        let (name, address) = (format!("host{number}"), address(number));
        shell(&format!(
            "ip netns add {name}; ip link add {name} up type veth peer name eth0 netns {name}
             ip route add {address} dev {name}
             printf '%s\\n' 'link set lo up' 'link set eth0 up' 'address add {address} dev eth0' \
                 'route add default via {ROUTER} dev eth0 onlink' | ip -netns {name} -batch -
             mkdir /run/{number}; mount -t tmpfs -o size=128m tmpfs /run/{number}"
        ));
        let command = [program].into_iter().chain(args.split_whitespace()).map(Into::into).collect();
        let host = Host { number, command, port, process: None, tracer: None };
        host.set_clock(0);
        host
    }

    /// Returns the directory that the program knows as `data`.
    pub(crate) fn data(&self) -> String {
        format!("/run/{}/data", self.number)
    }

    /// Returns everything that the program has printed, in all of its runs.
    pub(crate) fn output(&self) -> String {
        fs::read_to_string(format!("host{}.log", self.number)).unwrap_or_default()
    }

    pub(crate) fn start(&mut self) {
        let number = self.number;
        log(&format!("host {number} starts"));
        let log = File::options().create(true).append(true).open(format!("host{number}.log")).unwrap();
        let process = Command::new("nsenter")
            .arg(format!("--net=/run/netns/host{number}"))
            .args(["env", "LD_PRELOAD=/usr/$LIB/faketime/libfaketimeMT.so.1"])
            .args(&self.command)
            .env("FAKETIME_TIMESTAMP_FILE", format!("/run/clock{number}"))
            .envs([("FAKETIME_CACHE_DURATION", "1"), ("DONT_FAKE_MONOTONIC", "1"), ("NO_FAKE_STAT", "1")])
            // Idle threads of Go spin, which adds up with many servers on few cores.
            .envs([("GOMAXPROCS", "1"), ("GOGC", "400")])
            .current_dir(format!("/run/{number}"))
            .stdout(log.try_clone().unwrap())
            .stderr(log)
            .spawn();
        self.process = Some(process.unwrap());
        eventually(|| {
            self.assert_no_crash();
            TcpStream::connect((address(number), self.port))
                .map_err(|error| format!("host {number}: {error}"))
        });
    }

    pub(crate) fn assert_no_crash(&mut self) {
        let status = self.process.as_mut().and_then(|process| process.try_wait().unwrap());
        let output = self.output();
        // The process survives the panic of a task.
        assert!(
            status.is_none() && !output.contains("panicked"),
            "host {}: {status:?}\n{output}",
            self.number
        );
    }

    pub(crate) fn signal(&self, signal: &str) {
        shell(&format!("kill -{signal} {}", self.process.as_ref().unwrap().id()));
    }

    /// Sends a signal, and waits until the program has ended.
    pub(crate) fn stop(&mut self, signal: &str) {
        self.assert_no_crash();
        self.signal(signal);
        let mut process = self.process.take().unwrap();
        eventually(|| process.try_wait().unwrap().ok_or(format!("host {} ignores {signal}", self.number)));
    }

    /// Closes the connections with another host, and discards their unsent data.
    pub(crate) fn drop_connections(&self, other: usize) {
        let ss = format!("ss --net host{} --no-header --tcp dst {}", self.number, address(other));
        shell(&format!("{ss} --kill; test -z \"$({ss})\""));
    }

    /// Sets the number of seconds by which the wall clock is ahead. A running node follows within
    /// two seconds.
    pub(crate) fn set_clock(&self, seconds: i64) {
        // The program must not read a file that is half written.
        fs::write("/run/clock", format!("{seconds:+}\n")).unwrap();
        fs::rename("/run/clock", format!("/run/clock{}", self.number)).unwrap();
    }

    pub(crate) fn fill_disk(&self) {
        let mut file = File::create(format!("/run/{}/filler", self.number)).unwrap();
        let block = vec![0; 1 << 20];
        let error = std::iter::repeat_with(|| file.write_all(&block)).find_map(Result::err).unwrap();
        assert_eq!(error.kind(), ErrorKind::StorageFull);
    }

    pub(crate) fn free_disk(&self) {
        fs::remove_file(format!("/run/{}/filler", self.number)).unwrap();
    }

    /// Delays each wait for the disk by 300 ms.
    pub(crate) fn slow_disk_down(&mut self) {
        self.trace("-o /dev/null -e fsync,fdatasync -e inject=fsync,fdatasync:delay_enter=300ms");
    }

    /// Attaches `strace` with some options.
    pub(crate) fn trace(&mut self, options: &str) {
        let id = self.process.as_ref().unwrap().id();
        let tracer = Command::new("strace").args(format!("-qq -f {options} -p {id}").split(' ')).spawn();
        self.tracer = Some(tracer.unwrap());
    }

    pub(crate) fn end_trace(&mut self) {
        let mut tracer = self.tracer.take().unwrap();
        assert_eq!(tracer.try_wait().unwrap(), None, "strace has ended early");
        shell(&format!("kill {}", tracer.id()));
        tracer.wait().unwrap();
    }
}
