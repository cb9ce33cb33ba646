//! Chooses the number of threads that serve requests.

/// Cores for consensus, `apply`, the log and the database.
const RESERVED_CORES: usize = 2;
/// More threads would only wait for consensus.
const THREADS_MAX: usize = 16;

/// Returns the default of `worker_threads` for each of the nodes that share this machine. It follows
/// the affinity of the process and the quota of its control group.
pub fn default_worker_threads(nodes: usize) -> usize {
    threads_for(std::thread::available_parallelism().map_or(1, usize::from), nodes)
}

fn threads_for(cores: usize, nodes: usize) -> usize {
    (cores / nodes.max(1)).saturating_sub(RESERVED_CORES).clamp(1, THREADS_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_divide_the_cores_and_leave_some_for_consensus() {
        assert_eq!([1, 3, 4, 8, 64].map(|cores| threads_for(cores, 1)), [1, 1, 2, 6, 16]);
        assert_eq!([2, 8, 12, 32].map(|cores| threads_for(cores, 3)), [1, 1, 2, 8]);
    }
}
