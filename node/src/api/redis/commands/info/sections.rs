//! The text of `INFO`. Fields have the names of Redis, since frameworks and exporters read them.

use std::fmt::{Display, Write as _};

use crate::api::redis::MAX_CLIENTS;
use crate::api::redis::commands::connection::VERSION;
use crate::api::redis::commands::{Call, Outcome};
use crate::keyspace::database::Database;
use crate::system;

type Section = fn(&Call<'_>, &mut Fields);

const SECTIONS: &[(&str, Section)] = &[
    ("Server", server),
    ("Clients", clients),
    ("Memory", memory),
    ("Persistence", persistence),
    ("Stats", stats),
    ("Replication", replication),
    ("CPU", cpu),
    ("Commandstats", commands),
    ("Errorstats", errors),
    ("Cluster", |_, fields| fields.add("cluster_enabled", 0)),
    ("Keyspace", keyspace),
];

struct Fields(String);

impl Fields {
    fn add(&mut self, name: impl Display, value: impl Display) {
        _ = write!(self.0, "{name}:{value}\r\n");
    }

    /// Adds a number of bytes, and the same with a unit.
    fn add_bytes(&mut self, name: &str, bytes: u64) {
        self.add(name, bytes);
        let name = format!("{name}_human");
        match (bytes.max(1).ilog2() / 10).min(4) {
            0 => self.add(name, format!("{bytes}B")),
            power => {
                let unit = ["K", "M", "G", "T"][power as usize - 1];
                self.add(name, format!("{:.2}{unit}", bytes as f64 / (1_u64 << (10 * power)) as f64));
            }
        }
    }
}

pub(super) fn info(call: &mut Call<'_>) -> Outcome {
    let names = |name: &str| call.args[1..].iter().any(|word| word.eq_ignore_ascii_case(name.as_bytes()));
    let (wants_all, wants_default) =
        (names("all") || names("everything"), call.args.len() == 1 || names("default"));
    let mut fields = Fields(String::new());
    for (name, section) in SECTIONS {
        if wants_all || wants_default && *name != "Commandstats" || names(name) {
            let gap = if fields.0.is_empty() { "" } else { "\r\n" };
            _ = write!(fields.0, "{gap}# {name}\r\n");
            section(call, &mut fields);
        }
    }
    call.reply.text(&fields.0);
    Ok(())
}

fn server(Call { db, .. }: &Call<'_>, fields: &mut Fields) {
    fields.add("redis_version", VERSION);
    fields.add("rejoin_version", env!("CARGO_PKG_VERSION"));
    fields.add("redis_mode", "standalone");
    fields.add("os", format!("{} {}", std::env::consts::OS, std::env::consts::ARCH));
    fields.add("arch_bits", usize::BITS);
    fields.add("process_id", std::process::id());
    fields.add("run_id", format!("{}{:024x}", db.cluster.id(), db.node.begun));
    fields.add("tcp_port", if db.is_strong() { db.node.strong } else { db.node.redis }.unwrap_or_default());
    fields.add("http_port", db.node.port);
    fields.add("server_time_usec", db.keys.wall_clock() * 1_000);
    fields.add("uptime_in_seconds", db.cluster.uptime() / 1_000);
    fields.add("uptime_in_days", db.cluster.uptime() / 86_400_000);
    fields.add("hz", 1_000 / crate::cluster::TICK.as_millis());
}

fn clients(call: &Call<'_>, fields: &mut Fields) {
    fields.add("connected_clients", call.clients.len());
    fields.add("maxclients", MAX_CLIENTS);
    fields.add("blocked_clients", call.db.blocked_clients());
    fields.add("tracking_clients", 0);
}

fn memory(Call { db, clients, .. }: &Call<'_>, fields: &mut Fields) {
    // `--memory` limits the resident memory, so monitors must compare that with `maxmemory`.
    let [resident, peak] = system::resident_and_peak();
    fields.add_bytes("used_memory", resident);
    fields.add_bytes("used_memory_rss", resident);
    fields.add_bytes("used_memory_peak", peak.max(resident));
    fields.add(
        "used_memory_peak_perc",
        format!("{:.2}%", 100.0 * resident as f64 / peak.max(resident).max(1) as f64),
    );
    fields.add_bytes("total_system_memory", system::total_memory());
    fields.add_bytes("maxmemory", db.memory.limit().unwrap_or_default());
    fields.add("maxmemory_policy", db.keys.policy().name());
    fields.add("allocator_allocated", system::allocated());
    fields.add(
        "mem_fragmentation_ratio",
        format!("{:.2}", resident as f64 / system::allocated().max(1) as f64),
    );
    fields.add("used_memory_lua", clients.scripts.used_bytes());
    fields.add("number_of_cached_scripts", clients.scripts.len());
    fields.add("mem_allocator", "mimalloc");
}

fn persistence(Call { db, .. }: &Call<'_>, fields: &mut Fields) {
    // These are the fields in which Redis reports a failing disk.
    let status = if db.keys.disk_error().is_some() { "err" } else { "ok" };
    fields.add("loading", 0);
    fields.add("rdb_changes_since_last_save", 0);
    fields.add("rdb_bgsave_in_progress", 0);
    fields.add("rdb_last_save_time", db.keys.wall_clock() / 1_000);
    fields.add("rdb_last_bgsave_status", status);
    // The shards are stored in logs that only grow, like the append-only file of Redis.
    fields.add("aof_enabled", 1);
    fields.add("aof_rewrite_in_progress", 0);
    fields.add("aof_last_bgrewrite_status", status);
    fields.add("aof_last_write_status", status);
}

fn stats(Call { db, clients, .. }: &Call<'_>, fields: &mut Fields) {
    let [calls, input, output] = clients.statistics.rates;
    fields.add("total_connections_received", db.stats.connections);
    fields.add("total_commands_processed", db.stats.commands);
    fields.add("instantaneous_ops_per_sec", calls);
    fields.add("total_net_input_bytes", clients.statistics.input_bytes);
    fields.add("total_net_output_bytes", clients.statistics.output_bytes);
    fields.add("instantaneous_input_kbps", format!("{:.2}", input as f64 / 1_024.0));
    fields.add("instantaneous_output_kbps", format!("{:.2}", output as f64 / 1_024.0));
    fields.add("rejected_connections", clients.statistics.rejected_connections);
    fields.add("expired_keys", db.keys.stats().expired);
    fields.add("evicted_keys", db.keys.stats().evicted);
    fields.add("keyspace_hits", db.keys.stats().hits);
    fields.add("keyspace_misses", db.keys.stats().misses);
    fields.add("pubsub_channels", db.pubsub.exact.len());
    fields.add("pubsub_patterns", db.pubsub.patterns.len());
    fields.add("pubsubshard_channels", db.pubsub.shards.len());
    fields.add("latest_fork_usec", 0);
    fields.add("total_error_replies", clients.statistics.errors);
}

fn replication(Call { db, .. }: &Call<'_>, fields: &mut Fields) {
    // Every node accepts writes, so clients must see each of them as a master.
    fields.add("role", "master");
    fields.add("connected_slaves", 0);
    fields.add("master_repl_offset", 0);
    fields.add("rejoin_nodes", db.cluster.peers().len());
    for (at, peer) in db.cluster.peers().iter().enumerate() {
        fields.add(format!("rejoin_node{at}"), format!("name={},lacks={}", peer.name, peer.lacks));
    }
}

fn cpu(_: &Call<'_>, fields: &mut Fields) {
    let [user, kernel] = system::cpu_seconds();
    fields.add("used_cpu_sys", format!("{kernel:.6}"));
    fields.add("used_cpu_user", format!("{user:.6}"));
    fields.add("used_cpu_sys_children", "0.000000");
    fields.add("used_cpu_user_children", "0.000000");
}

fn commands(call: &Call<'_>, fields: &mut Fields) {
    for command in call.clients.statistics.commands() {
        let (calls, micros) = (command.calls, command.time.as_micros());
        let (mean, rejected, failed) =
            (micros as f64 / calls.max(1) as f64, command.rejected, command.failed);
        fields.add(
            format!("cmdstat_{}", command.name),
            format!("calls={calls},usec={micros},usec_per_call={mean:.2},rejected_calls={rejected},failed_calls={failed}"),
        );
    }
}

fn errors(call: &Call<'_>, fields: &mut Fields) {
    for (code, count) in &call.clients.statistics.codes {
        fields.add(format!("errorstat_{code}"), format!("count={count}"));
    }
}

fn keyspace(Call { db, .. }: &Call<'_>, fields: &mut Fields) {
    for database in Database::all() {
        if let keys @ 1.. = db.keys.count(database, db.keys.sharding().all()) {
            let expiring = db.keys.expiring(database);
            fields.add(format!("db{database}"), format!("keys={keys},expires={expiring},avg_ttl=0"));
        }
    }
}
