//! Scenarios with a chosen number of brokers, and chosen workloads or a chosen focus.

use tidelog_protocol::level::FeatureLevel;

use super::Scenario;
use super::features::{Feature, FeatureSet};
use super::rotation;

/// The most brokers in a run.
pub(crate) const BROKERS_MAX: u32 = 9;

/// Constraints on the scenarios that seeds expand to. The default has none.
#[derive(Clone, Default, Debug)]
pub struct Shape {
    pub(super) brokers: Option<u32>,
    /// If this is empty, the seed chooses the features.
    pub(super) features: FeatureSet,
    length: Length,
    is_tiered: bool,
    /// The feature level at which the cluster starts. A seed draws no feature that needs a higher one.
    level: FeatureLevel,
}

#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
enum Length {
    /// The seed's number decides whether the run is long, or else what it focuses on.
    #[default]
    BySeed,
    Long,
    Focused,
}

impl Shape {
    /// Creates a shape with this many brokers and exactly these [workloads](Shape::workloads). The seed chooses the
    /// number of brokers if it is `None`. Runs with named workloads are long. If there are none, the seed chooses the
    /// workloads and the focus.
    ///
    /// # Errors
    ///
    /// Returns a message for the user if the simulator does not support the number, a name or the combination.
    pub fn new(brokers: Option<u32>, workloads: &[String]) -> Result<Self, String> {
        if let Some(brokers) = brokers.filter(|brokers| !(1..=BROKERS_MAX).contains(brokers)) {
            return Err(format!("invalid number of brokers {brokers}: it must be between 1 and {BROKERS_MAX}"));
        }
        let features = FeatureSet::parse(workloads).map_err(|name| {
            let known: Vec<&str> = Feature::all().map(Feature::name).collect();
            format!("unknown workload {name:?}; the workloads are {}", known.join(", "))
        })?;
        for feature in features.iter() {
            let name = feature.name();
            let least = feature.entry().brokers_min;
            if brokers.is_some_and(|brokers| brokers < least) {
                return Err(format!("{name} needs at least {least} brokers"));
            }
        }
        let length = if features.is_empty() { Length::BySeed } else { Length::Long };
        Ok(Self { brokers, features, length, ..Self::default() })
    }

    /// Creates a shape whose runs all focus on these [features](Feature). If there are none, all its runs are long, and
    /// the seed chooses their workloads.
    ///
    /// # Errors
    ///
    /// Fails like [`Shape::new`].
    pub fn focused(brokers: Option<u32>, features: &[String]) -> Result<Self, String> {
        let length = if features.is_empty() { Length::Long } else { Length::Focused };
        Ok(Self { length, ..Self::new(brokers, features)? })
    }

    /// Adds [`Feature::Tiered`] to every run of this shape.
    #[must_use]
    pub fn tiered(self) -> Self {
        Self { is_tiered: true, ..self }
    }

    /// Expands a seed into a scenario of this shape. For the default shape, that is [`Scenario::draw`].
    pub fn draw(&self, seed: u64) -> Scenario {
        if self.length != Length::BySeed {
            return Scenario::draw_shaped(seed, self);
        }
        let features = rotation::of_seed(seed);
        if features.is_empty() || self.brokers.is_some_and(|brokers| brokers < features.brokers_min()) {
            return Scenario::draw_shaped(seed, self);
        }
        Scenario::draw_shaped(seed, &Self { features, length: Length::Focused, ..*self })
    }

    /// Returns the name and description of each workload.
    pub fn workloads() -> Vec<(&'static str, &'static str)> {
        Feature::all().map(|feature| (feature.name(), feature.description())).collect()
    }

    pub(super) fn starting_at(&self, level: FeatureLevel) -> Self {
        Self { level, ..*self }
    }

    /// Whether a run has `feature`, given the choice of its seed.
    pub(super) fn has(&self, feature: Feature, drawn: bool) -> bool {
        let is_open = self.features.is_empty() || feature.entry().is_background;
        let fits = feature.level() <= self.level;
        self.features.contains(feature) || (self.is_tiered && feature == Feature::Tiered) || drawn && is_open && fits
    }

    pub(super) fn focus(&self) -> FeatureSet {
        match self.length {
            Length::Focused if self.is_tiered => self.features.with(Feature::Tiered),
            Length::Focused => self.features,
            Length::BySeed | Length::Long => FeatureSet::default(),
        }
    }
}
