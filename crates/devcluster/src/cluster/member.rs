//! One node as a child process of the supervisor.

use std::io::{Read, Seek, SeekFrom};
use std::path::Path;
use std::process::{ExitStatus, Stdio};

use tokio::io::AsyncReadExt;
use tokio::process::{Child, Command};
use tokio::time::{Instant, timeout_at};

use crate::node::start_request;
use crate::{Error, Node};

#[derive(Debug)]
pub(super) struct Member {
    pub(super) node: Node,
    /// `None` before the start, and after the exit was observed.
    pub(super) process: Option<Child>,
}

impl Member {
    pub(super) fn spawn(&mut self, kvnode: &Path) -> Result<(), Error> {
        let node = &self.node;
        // This start fulfils any pending request.
        let _ = std::fs::remove_file(start_request(&node.settings_file));
        let log = std::fs::OpenOptions::new().create(true).append(true).open(node.log_file());
        let log = log.map_err(Error::io(format!("cannot write {}", node.log_file().display())))?;
        let mut command = Command::new(kvnode);
        command.arg("run").arg("--config").arg(&node.settings_file).arg("--stop-with-stdin");
        // Environment variables would override the settings file.
        for (variable, _) in std::env::vars_os() {
            if variable.to_string_lossy().starts_with("KVORUM_") {
                command.env_remove(variable);
            }
        }
        // In a separate process group, Ctrl-C reaches only this process, which stops the nodes.
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(log).process_group(0);
        let process = command.spawn().map_err(Error::io(format!("cannot start {}", node.name)))?;
        let id = process.id().expect("the process has not been awaited");
        self.process = Some(process);
        std::fs::write(node.pid_file(), format!("{id}\n"))
            .map_err(Error::io(format!("cannot write {}", node.pid_file().display())))
    }

    /// Waits for the line that a newly spawned node prints once it has bound its ports.
    pub(super) async fn wait_until_listening(&mut self, deadline: Instant) -> Result<(), Error> {
        let process = self.process.as_mut().expect("the node has been spawned");
        let output = process.stdout.as_mut().expect("its output is piped");
        if let Ok(Ok(_)) = timeout_at(deadline, output.read_u8()).await {
            return Ok(());
        }
        // The output closes shortly before the exit status is available.
        let _ = timeout_at(deadline, process.wait()).await;
        self.ensure_running()?;
        let log = self.node.log_file();
        Err(Error::State(format!(
            "{} did not start in time; see {}",
            self.node.name,
            log.display()
        )))
    }

    /// Fails with the end of the node's log if it has exited.
    pub(super) fn ensure_running(&mut self) -> Result<(), Error> {
        let Some(status) = self.exit_status()? else { return Ok(()) };
        let reason = last_line(&self.node.log_file());
        Err(Error::State(format!("{} did not start ({status}): {reason}", self.node.name)))
    }

    /// Returns each exit once.
    pub(super) fn exit_status(&mut self) -> Result<Option<ExitStatus>, Error> {
        let Some(process) = &mut self.process else { return Ok(None) };
        let status =
            process.try_wait().map_err(Error::io(format!("cannot wait for {}", self.node.name)))?;
        if status.is_some() {
            self.forget_process();
        }
        Ok(status)
    }

    /// Removes the pid file too, because the system may give the id to another process.
    fn forget_process(&mut self) {
        if self.process.take().is_some() {
            let _ = std::fs::remove_file(self.node.pid_file());
        }
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        self.forget_process();
    }
}

fn last_line(log: &Path) -> String {
    const TAIL_BYTES: u64 = 64 << 10;
    let mut tail = Vec::new();
    // If the log cannot be read, the result names it instead.
    let _ = std::fs::File::open(log).and_then(|mut file| {
        file.seek(SeekFrom::Start(file.metadata()?.len().saturating_sub(TAIL_BYTES)))?;
        file.take(TAIL_BYTES).read_to_end(&mut tail)
    });
    let text = String::from_utf8_lossy(&tail);
    text.lines().last().map_or_else(|| format!("see {}", log.display()), ToOwned::to_owned)
}
