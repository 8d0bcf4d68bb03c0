//! What an operator should know of a configuration.

use kvorum_engine::{Durability, EngineKind};

use super::Config;

impl Config {
    /// What it may cost that an operator might not expect.
    pub(crate) fn warnings(&self) -> Option<String> {
        let name = &self.name;
        let lost = match (self.engine, self.durability) {
            (EngineKind::Lsm, Durability::Always) => return None,
            (EngineKind::Memory, _) => {
                return Some(format!(
                    "{name} runs on engine memory: it keeps nothing over a restart"
                ));
            }
            (EngineKind::Sled, Durability::Always) => {
                "runs on engine sled, whose flush is weaker than fsync: a write that was \
                 acknowledged may be \
             lost if the machine itself goes down"
            }
            (EngineKind::Lsm, Durability::Interval) => {
                "has durability interval: writes of the last half second are lost if the machine \
                 itself goes \
             down"
            }
            (EngineKind::Sled, Durability::Interval) => {
                "has durability interval: engine sled loses writes of the last half second if the \
                 process or \
             the machine goes down"
            }
            (EngineKind::Lsm, Durability::Never) => {
                "has durability never: recent writes are lost if the machine itself goes down"
            }
            (EngineKind::Sled, Durability::Never) => {
                "has durability never: recent writes are lost if the process or the machine goes \
                 down"
            }
        };
        Some(format!("{name} {lost}"))
    }
}
