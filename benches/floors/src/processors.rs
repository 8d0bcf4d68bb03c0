//! Owns on which processors processes run.

use std::fs::DirEntry;

use anyhow::{Context, Result, bail};
use rustix::io::Errno;
use rustix::process::Pid;
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};

/// Those that this thread may run on. It may again when this is dropped.
pub(crate) struct Processors(CpuSet);

impl Processors {
    pub(crate) fn allowed() -> Result<Self> {
        sched_getaffinity(None).map(Self).context("cannot find out which processors there are")
    }

    /// The first two.
    pub(crate) fn two(&self) -> Result<[usize; 2]> {
        let mut processors = (0..CpuSet::MAX_CPU).filter(|processor| self.0.is_set(*processor));
        let two = processors.next().zip(processors.next());
        two.map(Into::into).context("there is only one processor; leave --apart away")
    }
}

impl Drop for Processors {
    fn drop(&mut self) {
        let _ = sched_setaffinity(None, &self.0);
    }
}

/// Keeps all threads of these processes on one processor, and what they start from now on.
pub(crate) fn confine(processes: &[u32], processor: usize) -> Result<()> {
    let mut only = CpuSet::new();
    only.set(processor);
    for process in processes {
        let path = format!("/proc/{process}/task");
        let threads = std::fs::read_dir(&path).with_context(|| format!("cannot read {path}"))?;
        let id = |entry: DirEntry| Pid::from_raw(entry.file_name().to_str()?.parse().ok()?);
        for thread in threads.flatten().filter_map(id) {
            match sched_setaffinity(Some(thread), &only) {
                // It has ended meanwhile.
                Ok(()) | Err(Errno::SRCH) => {}
                Err(error) => bail!("cannot keep process {process} on one processor: {error}"),
            }
        }
    }
    Ok(())
}
