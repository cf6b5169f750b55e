//! Readings of the operating system.

use std::fs::File;
use std::sync::OnceLock;
use std::thread::{self, Thread};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use mimalloc::sys::{
    mi_option_arena_purge_min_size, mi_option_arena_purge_mult, mi_option_page_full_retain,
    mi_option_purge_delay,
};

/// The limit for memory up to which threads keep their full pages.
const MAX_SMALL_LIMIT_BYTES: u64 = 256 << 20;

/// The allocator. It takes less memory and time than the system's: see `docs/decisions/server.md`.
/// Unit tests have that of `allocation_counter`.
#[cfg_attr(not(test), global_allocator)]
static ALLOCATOR: cap::Cap<mimalloc::MiMalloc> = cap::Cap::new(mimalloc::MiMalloc, usize::MAX);

/// Returns the bytes that are allocated. Unlike [`resident`], they fall as soon as something is freed.
pub(crate) fn allocated() -> u64 {
    ALLOCATOR.allocated() as u64
}

/// Drops a large value on a thread of its own.
pub(crate) fn free_aside(value: impl Send + 'static) {
    // Without a thread, the closure is dropped here.
    _ = thread::Builder::new().name("free".into()).spawn(move || drop(value));
}

/// Sets the options of the allocator, given the limit for memory. Threads that already run keep the former ones.
pub(crate) fn configure_allocator(limit: Option<u64>) {
    // By default the purge delay counts four times, and free ranges below 2 MiB are never purged.
    mimalloc::option_set(mi_option_arena_purge_mult, 1);
    mimalloc::option_set(mi_option_arena_purge_min_size, 64);
    // A small cache has more room for keys if threads keep their full pages. But a thread finds the blocks that others have
    // freed there only by a slow scan of all such pages, so a large node would pile up the buffers that it has sent.
    if limit.is_some_and(|limit| limit <= MAX_SMALL_LIMIT_BYTES) {
        mimalloc::option_set(mi_option_page_full_retain, -1);
    }
}

/// Sets the time for which the allocator keeps free pages for reuse, in milliseconds. Then it *purges* them: it returns
/// them to the system.
pub(crate) fn set_purge_delay(millis: u16) {
    mimalloc::option_set(mi_option_purge_delay, millis.into());
}

/// Purges the free pages whose delay has ended, now and in each second from now on. The allocator itself does so only
/// after thousands of allocations. A thread of its own keeps the event loop from pausing for that.
pub(crate) fn release_free_memory() {
    static THREAD: OnceLock<Option<Thread>> = OnceLock::new();
    let release = || {
        loop {
            mimalloc::collect(false);
            thread::park_timeout(Duration::from_secs(1));
        }
    };
    let spawn =
        || Some(thread::Builder::new().name("allocator".into()).spawn(release).ok()?.thread().clone());
    THREAD.get_or_init(spawn).iter().for_each(Thread::unpark);
}

/// Turns off transparent huge pages, as Redis does. Their unused parts count as resident memory.
pub(crate) fn disable_huge_pages() {
    #[cfg(target_os = "linux")]
    {
        _ = rustix::thread::disable_transparent_huge_pages(true);
    }
}

/// Returns the time in milliseconds since the Unix epoch.
pub(crate) fn clock() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

/// Returns the limit on open files. The first call raises it as far as the system allows: it often begins at 1,024.
pub(crate) fn file_limit() -> u64 {
    static LIMIT: OnceLock<u64> = OnceLock::new();
    *LIMIT.get_or_init(raise_file_limit)
}

/// Returns true if a new connection has one of the last file descriptors, which the disk and the peers need. The system
/// assigns the lowest free one, so this covers the clients of all ports.
#[cfg(unix)]
pub(crate) fn is_reserved(connection: &impl std::os::fd::AsRawFd) -> bool {
    u64::from(connection.as_raw_fd().unsigned_abs()) >= file_limit() - (file_limit() / 4).min(256)
}

#[cfg(not(unix))]
pub(crate) fn is_reserved<T>(_: &T) -> bool {
    false
}

fn raise_file_limit() -> u64 {
    #[cfg(unix)]
    {
        use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

        let maximum = getrlimit(Resource::Nofile).maximum;
        // macOS reports no maximum, and refuses more than this.
        let current = maximum.or(getrlimit(Resource::Nofile).current.map(|files| files.max(10_240)));
        _ = setrlimit(Resource::Nofile, Rlimit { current, maximum });
        getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
    }
    #[cfg(not(unix))]
    u64::MAX
}

/// Returns the memory that the process takes, in bytes; 0 on systems other than Linux.
pub(crate) fn resident() -> u64 {
    resident_and_peak()[0]
}

/// Also returns the most memory that it has taken so far.
pub(crate) fn resident_and_peak() -> [u64; 2] {
    sizes_in_status(["VmRSS:", "VmHWM:"])
}

/// Returns the part of [`resident`] that is mapped from files: the program and its libraries.
pub(crate) fn resident_code() -> u64 {
    // A program in a `tmpfs` counts as shared memory.
    sizes_in_status(["RssFile:", "RssShmem:"]).iter().sum()
}

fn sizes_in_status(names: [&str; 2]) -> [u64; 2] {
    static STATUS: OnceLock<File> = OnceLock::new();
    // `/proc/self/statm` would be shorter, but counts pages, whose size differs between machines.
    let about = read_proc(&STATUS, "self/status");
    names.map(|name| size_in(&about, name))
}

/// Returns the memory of the machine, in bytes; 0 on systems other than Linux.
pub(crate) fn total_memory() -> u64 {
    static TOTAL: OnceLock<u64> = OnceLock::new();
    *TOTAL.get_or_init(|| size_in(&read_proc(&OnceLock::new(), "meminfo"), "MemTotal:"))
}

fn size_in(lines: &str, name: &str) -> u64 {
    let size = lines.lines().find_map(|line| line.strip_prefix(name)?.split_whitespace().next());
    size.and_then(|kilobytes| kilobytes.parse::<u64>().ok()).unwrap_or_default() * 1_024
}

/// Returns the CPU time of the process in user mode and in the kernel; 0 on systems other than Linux.
pub(crate) fn cpu_seconds() -> [f64; 2] {
    static STAT: OnceLock<File> = OnceLock::new();
    let about = read_proc(&STAT, "self/stat");
    // The name of the program may contain spaces. The times are in hundredths of a second.
    let mut times = about.rsplit(')').next().unwrap_or_default().split_whitespace().skip(11);
    [(); 2].map(|()| times.next().and_then(|time| time.parse::<f64>().ok()).unwrap_or_default() / 100.0)
}

/// Returns the CPU time of the calling thread; on systems other than Unix, the time since the first call.
pub(crate) fn thread_time() -> Duration {
    cfg_select! {
        unix => rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime).try_into().unwrap_or_default(),
        _ => {
            static START: OnceLock<std::time::Instant> = OnceLock::new();
            START.get_or_init(std::time::Instant::now).elapsed()
        }
    }
}

/// Returns a file in `/proc`. It stays open, so a reading takes one system call, and no further descriptor.
fn read_proc(file: &OnceLock<File>, name: &str) -> String {
    let opened = || File::open(format!("/proc/{name}")).ok().map(|new| file.get_or_init(|| new));
    let mut text = [0; 8_192];
    let len = file.get().or_else(opened).map_or(0, |file| read_start(file, &mut text));
    String::from_utf8_lossy(&text[..len]).into_owned()
}

#[cfg(unix)]
fn read_start(file: &File, buffer: &mut [u8]) -> usize {
    std::os::unix::fs::FileExt::read_at(file, buffer, 0).unwrap_or_default()
}

#[cfg(not(unix))]
fn read_start(_: &File, _: &mut [u8]) -> usize {
    0
}
