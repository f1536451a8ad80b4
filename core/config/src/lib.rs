//! Kafka-style settings: their file format, their definitions, typed values, and the errors for invalid ones.
//!
//! A [`Reader`] records each mistake and continues, so that a user learns of all of them at once. The crate performs no
//! I/O. Regular expressions are in `tidelog-pattern`, so that the broker is built without a backtracking engine.
//!
//! ```
//! let entries = tidelog_config::properties::read("tasks.max=0\nenabled=yes")?;
//! let settings = tidelog_config::Reader::new(entries.iter().map(|(key, value)| (&**key, &**value)));
//! let parsed = (settings.number("tasks.max", 1..=1000), settings.flag_or("enabled", true));
//!
//! let errors = settings.finish(parsed).unwrap_err();
//! assert_eq!(errors.iter().map(|error| error.key()).collect::<Vec<_>>(), ["tasks.max", "enabled"]);
//! # Ok::<(), tidelog_config::properties::MalformedEscape>(())
//! ```

pub mod address;
pub mod definition;
mod error;
pub mod near_miss;
pub mod properties;
pub mod providers;
mod reader;
pub mod rule;
pub mod secret;
pub mod value;

pub use error::{ConfigError, ConfigErrors};
pub use reader::Reader;
pub use secret::Secret;
