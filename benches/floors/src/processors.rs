//! Pins processes to CPUs.

use std::fs::DirEntry;

use anyhow::{Context, Result, bail};
use rustix::io::Errno;
use rustix::process::Pid;
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};

/// This thread's CPU affinity, which is restored on drop.
pub(crate) struct Processors(CpuSet);

impl Processors {
    pub(crate) fn allowed() -> Result<Self> {
        sched_getaffinity(None).map(Self).context("cannot get the CPU affinity")
    }

    /// The first two allowed CPUs.
    pub(crate) fn two(&self) -> Result<[usize; 2]> {
        let mut processors = (0..CpuSet::MAX_CPU).filter(|processor| self.0.is_set(*processor));
        let two = processors.next().zip(processors.next());
        two.map(Into::into).context("--apart needs two CPUs, but only one is available")
    }
}

impl Drop for Processors {
    fn drop(&mut self) {
        let _ = sched_setaffinity(None, &self.0);
    }
}

/// Pins all threads of `processes` to one CPU. Their future threads and children inherit that.
pub(crate) fn confine(processes: &[u32], processor: usize) -> Result<()> {
    let mut only = CpuSet::new();
    only.set(processor);
    for process in processes {
        let path = format!("/proc/{process}/task");
        let threads = std::fs::read_dir(&path).with_context(|| format!("cannot read {path}"))?;
        let id = |entry: DirEntry| Pid::from_raw(entry.file_name().to_str()?.parse().ok()?);
        for thread in threads.flatten().filter_map(id) {
            match sched_setaffinity(Some(thread), &only) {
                // The thread has exited in the meantime.
                Ok(()) | Err(Errno::SRCH) => {}
                Err(error) => bail!("cannot pin process {process} to one CPU: {error}"),
            }
        }
    }
    Ok(())
}
