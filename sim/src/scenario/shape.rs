//! Scenarios with a chosen number of brokers and chosen workloads.

use super::Scenario;

/// Constraints on the scenarios that seeds expand to. The default has none.
#[derive(Clone, Default, Debug)]
#[non_exhaustive]
pub struct Shape {}

impl Shape {
    /// Creates a shape.
    pub fn new(brokers: Option<u32>, workloads: &[String]) -> Result<Self, String> {
        if brokers.is_none() && workloads.is_empty() {
            Ok(Self {})
        } else {
            Err("Only the default shape is supported.".to_owned())
        }
    }

    /// Expands a seed into a scenario of this shape.
    pub fn draw(&self, seed: u64) -> Scenario {
        Scenario::draw(seed)
    }

    /// Returns the name and description of each workload.
    pub fn workloads() -> Vec<(&'static str, &'static str)> {
        Vec::new()
    }
}
