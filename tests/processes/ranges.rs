//! Placement `range`: keyspaces whose transactions cross journals.
