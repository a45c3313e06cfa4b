//! Keeps the measured server and its load on separate cores, so that neither waits for the other's CPU time.

use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};

use cli_exit::Failure;

#[derive(Clone, Debug, clap::Args)]
pub(super) struct Pinning {
    /// Cores for all processes of a server; the load gets the others. With 0, both share all cores [default: 1, or 0 with one core].
    #[arg(long, value_name = "N")]
    server_cores: Option<usize>,
}

/// The cores of the server and of the load. A process gets the cores of the thread that starts it.
#[derive(Debug, derive_more::Display)]
#[display("cores of the server: {server:?}, of the load: {load:?}")]
pub(super) struct Cores {
    server: Vec<usize>,
    load: Vec<usize>,
}

impl Cores {
    /// Gives the server the first of the cores that this process may use, and the load the others.
    pub(super) fn split(pinning: &Pinning) -> Result<Self, Failure> {
        let allowed = sched_getaffinity(None).map_err(failed)?;
        let all = (0..CpuSet::MAX_CPU).filter(|core| allowed.is_set(*core));
        let all: Vec<_> = all.collect();
        let count = pinning.server_cores.unwrap_or(usize::from(all.len() > 1));
        Self::of(all, count)
    }

    fn of(mut server: Vec<usize>, count: usize) -> Result<Self, Failure> {
        let load = match count {
            0 => server.clone(),
            _ if count < server.len() => server.split_off(count),
            _ => {
                return Err(Failure::Usage(format!(
                    "--server-cores {count} leaves none of the {} cores for the load; with 0, server and load share them",
                    server.len()
                )));
            }
        };
        Ok(Self { server, load })
    }

    /// Runs `start` on the server's cores. This thread has the load's cores afterwards. Needs a runtime with one thread.
    pub(super) async fn start_server<T>(
        &self,
        start: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        pin(&self.server)?;
        let server = start.await;
        pin(&self.load)?;
        server
    }
}

fn pin(cores: &[usize]) -> Result<(), Failure> {
    let mut set = CpuSet::new();
    cores.iter().for_each(|core| set.set(*core));
    sched_setaffinity(None, &set).map_err(failed)
}

fn failed(source: rustix::io::Errno) -> Failure {
    Failure::here("cannot choose the cores", source.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn server_and_load_get_other_cores_unless_they_share_all() {
        let split = |count| Cores::of(vec![2, 3, 6], count).map(|it| (it.server, it.load));
        assert_eq!(split(1).unwrap(), (vec![2], vec![3, 6]));
        assert_eq!(split(0).unwrap(), (vec![2, 3, 6], vec![2, 3, 6]));
        assert!(matches!(split(3), Err(Failure::Usage(_))));
    }
}
