//! What the docs say of topic configs is what the table of the code says.

#![allow(clippy::disallowed_methods, reason = "it compares files of the repository")]

use std::fmt::Write as _;
use std::path::Path;

use tidelog_core::controller::configs::{DEFINITIONS, Support};

const FILE: &str = "../docs/topic-configs.md";

fn table() -> String {
    let mut text = "# Settings of a topic\n\nAll that Apache Kafka 4.3 has. **Effective** ones do what Kafka says. Those **accepted** may be set to \
                    anything that Kafka allows: it does no harm that they do nothing here, for the reason that stands beside. Of the others only the \
                    default is taken, as anything else would be a promise that is not kept.\n\n| setting | default | here | |\n|---|---|---|---|\n"
        .to_owned();
    for config in DEFINITIONS {
        let here = match config.standing {
            Support::Effective => "effective",
            Support::Given => "accepted",
            Support::Fixed => "default only",
        };
        let default = if config.default.is_empty() { "(none)" } else { config.default };
        writeln!(text, "| `{}` | {default} | {here} | {} |", config.name, config.doc).expect("a string takes anything");
    }
    text
}

#[test]
fn topic_configs() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(FILE);
    let (now, there) = (table(), std::fs::read_to_string(path).unwrap_or_default());
    if now != there {
        let new = Path::new(env!("CARGO_TARGET_TMPDIR")).join("topic-configs.md");
        std::fs::write(&new, now).expect("the target folder can be written");
        panic!("docs/topic-configs.md is not current; it should be {}", new.display());
    }
}
