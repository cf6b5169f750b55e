//! The faults that last until they are mended, and may overlap.

use serde_json::{Value, json};

use crate::client::Client;
use crate::cluster::Cluster;
use crate::host::{cut, uncut};
use crate::load::filling;
use crate::nats::Stream;
use crate::sandbox::{eventually, log, shell};

#[derive(Clone, Debug)]
pub(crate) enum Fault {
    Kill(Vec<usize>),
    Pause(usize),
    /// Drops the packets between two groups of hosts.
    Partition(Vec<usize>, Vec<usize>),
    /// Drops the packets from the first group to the second one.
    OneWay(Vec<usize>, Vec<usize>),
    /// Lets the clock of a node jump to an offset in seconds.
    Clock(usize, i64),
    FullDisk(usize),
    SlowDisk(usize),
    /// Writes a value to a node under a hash tag, so large that it takes a snapshot in parts.
    Snapshot(usize, usize),
    DeleteStream,
    /// Deletes every other one of the latest messages, of which no client is told.
    DeleteMessages,
    /// Copies the directories of all servers. Mending restores the copies, so the servers lose
    /// acknowledged messages as in a power failure.
    Rewind,
}

impl Fault {
    pub(crate) fn inject(&self, cluster: &mut Cluster) {
        log(&format!("inject {self:?}"));
        let (hosts, servers) = (&mut cluster.hosts, cluster.layout.servers());
        match self {
            Fault::Kill(all) => all.iter().for_each(|host| hosts[*host].stop("KILL")),
            Fault::Pause(host) => hosts[*host].signal("STOP"),
            Fault::Partition(..) | Fault::OneWay(..) => self.each_direction(cut),
            Fault::Clock(node, seconds) => hosts[*node].set_clock(*seconds),
            Fault::FullDisk(node) => {
                hosts[*node].fill_disk();
                // The last page of the log still has room, which the light load would take long to fill.
                _ = Client::new(*node).put("{0}padding", &filling(3_600));
            }
            Fault::Snapshot(node, tag) => {
                for len in [600 << 10, 16] {
                    _ = Client::new(*node).put(&format!("{{{tag}}}padding"), &filling(len));
                }
            }
            Fault::SlowDisk(node) => hosts[*node].slow_disk_down(),
            Fault::DeleteStream => {
                cluster.expect_loss();
                eventually(|| Stream::find(servers.start).request("DELETE", &Value::Null));
                if cluster.layout.hubs() > 0 {
                    eventually(|| Stream::named("documents", servers.start).request("DELETE", &Value::Null));
                }
            }
            Fault::DeleteMessages => {
                cluster.expect_loss();
                eventually(|| {
                    let stream = Stream::find(servers.start);
                    let delete = |at: &u64| {
                        stream.request("MSG.DELETE", &json!({"seq": at, "no_erase": true})).is_ok()
                    };
                    // The nodes may have purged some of them.
                    let count = (1..stream.last).rev().step_by(2).take(20).filter(delete).count();
                    (count > 0).ok_or("no message was deleted".into())
                });
            }
            Fault::Rewind => {
                let servers = &hosts[servers];
                servers.iter().for_each(|server| server.signal("STOP"));
                servers.iter().for_each(|server| shell(&format!("cp -a {0} {0}.old", server.data())));
                servers.iter().for_each(|server| server.signal("CONT"));
            }
        }
    }

    pub(crate) fn mend(&self, cluster: &mut Cluster) {
        log(&format!("mend {self:?}"));
        let hosts = &mut cluster.hosts;
        match self {
            Fault::Kill(all) => all.iter().for_each(|host| hosts[*host].start()),
            Fault::Pause(host) => hosts[*host].signal("CONT"),
            Fault::Partition(..) | Fault::OneWay(..) => self.each_direction(uncut),
            Fault::FullDisk(node) => hosts[*node].free_disk(),
            Fault::SlowDisk(node) => hosts[*node].end_trace(),
            Fault::Clock(node, _) => hosts[*node].set_clock(0),
            Fault::Snapshot(..) | Fault::DeleteStream | Fault::DeleteMessages => {}
            Fault::Rewind => {
                cluster.expect_loss();
                let servers = &mut cluster.hosts[cluster.layout.servers()];
                servers.iter_mut().for_each(|server| server.stop("KILL"));
                servers.iter().for_each(|server| shell(&format!("rm -r {0}; mv {0}.old {0}", server.data())));
                servers.iter_mut().for_each(|server| server.start());
            }
        }
    }

    pub(crate) fn loses_data(&self) -> bool {
        matches!(self, Fault::DeleteStream | Fault::DeleteMessages | Fault::Rewind)
    }

    fn each_direction(&self, change: fn(usize, usize)) {
        let (Fault::Partition(senders, receivers) | Fault::OneWay(senders, receivers)) = self else { return };
        for (from, to) in senders.iter().flat_map(|from| receivers.iter().map(|to| (*from, *to))) {
            change(from, to);
            if matches!(self, Fault::Partition(..)) {
                change(to, from);
            }
        }
    }
}
