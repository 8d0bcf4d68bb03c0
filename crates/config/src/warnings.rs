//! Warnings about risky configurations.

use kvorum_engine::{Durability, EngineKind};

use super::Config;

impl Config {
    /// Describes the data loss that the engine and durability settings allow, if any.
    pub fn warnings(&self) -> Option<String> {
        let name = &self.name;
        let lost = match (self.engine, self.durability) {
            (EngineKind::Lsm, Durability::Always) => return None,
            (EngineKind::Memory, _) => {
                return Some(format!(
                    "{name} runs on engine memory: all its data is lost on restart"
                ));
            }
            (EngineKind::Sled, Durability::Always) => {
                "runs on engine sled, whose flush is weaker than fsync: acknowledged writes may be \
                 lost if the machine crashes"
            }
            (EngineKind::Lsm, Durability::Interval) => {
                "has durability interval: writes of the last half second are lost if the machine \
                 crashes"
            }
            (EngineKind::Sled, Durability::Interval) => {
                "has durability interval: engine sled loses writes of the last half second if the \
                 process or the machine crashes"
            }
            (EngineKind::Lsm, Durability::Never) => {
                "has durability never: recent writes are lost if the machine crashes"
            }
            (EngineKind::Sled, Durability::Never) => {
                "has durability never: recent writes are lost if the process or the machine crashes"
            }
        };
        Some(format!("{name} {lost}"))
    }
}
