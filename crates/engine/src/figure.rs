//! Engine metrics: names, help text and values. The server is responsible for exporting them.

/// A metric, with one or more series.
#[derive(Clone, Debug, PartialEq)]
pub struct Figure {
    /// The metric name, without the unit suffix.
    pub name: &'static str,
    /// The help text, without a trailing full stop.
    pub help: &'static str,
    /// The unit of the values, if any.
    pub unit: Option<Unit>,
    /// Whether this is a counter or a gauge.
    pub kind: FigureKind,
    /// One value per series, each with its label name and label value if the metric is labelled.
    pub numbers: Vec<(Option<(&'static str, String)>, Number)>,
}

/// The value of a series.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Number {
    /// A count, or a size in bytes.
    Whole(u64),
    /// A measured value, such as seconds.
    Real(f64),
}

/// The type of a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FigureKind {
    /// Increases monotonically from process start.
    Counter,
    /// Can go up and down.
    Gauge,
}

/// The unit of a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    /// Bytes.
    Bytes,
    /// Seconds.
    Seconds,
}

impl Figure {
    /// A counter without unit or labels.
    #[must_use]
    pub fn counter(name: &'static str, help: &'static str, number: u64) -> Self {
        Self {
            name,
            help,
            unit: None,
            kind: FigureKind::Counter,
            numbers: vec![(None, Number::Whole(number))],
        }
    }

    /// A gauge without unit or labels.
    #[must_use]
    pub fn gauge(name: &'static str, help: &'static str, number: u64) -> Self {
        Self { kind: FigureKind::Gauge, ..Self::counter(name, help, number) }
    }

    /// Sets the unit.
    #[must_use]
    pub fn with_unit(self, unit: Unit) -> Self {
        Self { unit: Some(unit), ..self }
    }

    /// Replaces the series with one floating-point value.
    #[must_use]
    pub fn with_value(self, number: f64) -> Self {
        Self { numbers: vec![(None, Number::Real(number))], ..self }
    }

    /// Replaces the series with one for each value of `label`.
    #[must_use]
    pub fn with_label(
        self,
        label: &'static str,
        numbers: impl IntoIterator<Item = (String, u64)>,
    ) -> Self {
        let numbers =
            numbers.into_iter().map(|(name, number)| (Some((label, name)), Number::Whole(number)));
        Self { numbers: numbers.collect(), ..self }
    }
}
