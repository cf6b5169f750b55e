//! Keeps data and backups from the other users of a machine. Only Unix has these permissions.

use std::path::Path;

/// Makes all files and directories that this process creates accessible to their owner alone.
pub(crate) fn new_files() {
    #[cfg(unix)]
    rustix::process::umask(rustix::fs::Mode::RWXG | rustix::fs::Mode::RWXO);
}

/// Does the same for a data directory that exists already, and so for the files that were copied
/// into it. A failure is ignored: the directory may be a volume that belongs to another user.
#[cfg_attr(not(unix), allow(unused_variables, reason = "there is nothing to do"))]
pub(crate) fn directory(path: &Path) {
    #[cfg(unix)]
    {
        use rustix::fs::{Mode, chmod, stat};

        // The sticky bit marks a directory that users share, such as /tmp.
        let is_own = |mode: &Mode| path.is_dir() && !mode.contains(Mode::SVTX);
        if let Some(mode) = stat(path).ok().map(|about| Mode::from_raw_mode(about.st_mode)).filter(is_own) {
            _ = chmod(path, mode & Mode::RWXU);
        }
    }
}
