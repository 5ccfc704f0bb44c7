//! The process's limit of open files.

/// Raises the limit of open files towards `needed`. Returns the limit, or `None` if there is none.
#[cfg(unix)]
pub(crate) fn raise_file_limit(needed: u64) -> Option<u64> {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

    /// macOS may refuse more than this, even if its hard limit is unlimited.
    const OPEN_MAX: u64 = 10_240;
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let current = current?;
    let allowed = needed.min(maximum.unwrap_or(needed));

    for limit in [allowed, allowed.min(OPEN_MAX)] {
        if limit > current
            && setrlimit(Resource::Nofile, Rlimit { current: Some(limit), maximum }).is_ok()
        {
            return Some(limit);
        }
    }
    Some(current)
}

/// Sockets and files do not share a limit here.
#[cfg(not(unix))]
pub(crate) fn raise_file_limit(_needed: u64) -> Option<u64> {
    None
}
