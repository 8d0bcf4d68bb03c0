//! The separate lists of violations in an [`Outcome`], which older programs read and change.

#![allow(deprecated)]

use crate::{AnyViolation, Coverage, GcViolation, Outcome, Report, Simulation, StrongViolation};

impl Outcome {
    /// The violations of all checkers.
    pub fn violations(&self) -> impl Iterator<Item = AnyViolation<'_>> {
        let strong = self.strong_violations.iter().map(AnyViolation::Strong);
        let gc = self.gc_violations.iter().map(AnyViolation::Gc);
        let general = self.report.violations.iter().map(AnyViolation::General);
        let repair = self.repair_violations.iter().map(AnyViolation::Repair);
        let placement = self.placement_violations.iter().map(|what| AnyViolation::Placement(what));
        strong.chain(gc).chain(general).chain(repair).chain(placement)
    }

    pub(crate) fn new(
        simulation: Simulation,
        report: Report,
        gc_violations: Vec<GcViolation>,
        strong_violations: Vec<StrongViolation>,
    ) -> Self {
        Self {
            report,
            coverage: Coverage::default(),
            gc_violations,
            strong_violations,
            simulation,
            repair_violations: Vec::new(),
            placement_violations: Vec::new(),
            placement_log: Vec::new(),
            gray_schedule: Vec::new(),
            gc_schedule: Vec::new(),
        }
    }
}
