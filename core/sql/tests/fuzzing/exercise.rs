//! The body of the fuzz target `sql`. The tests run it on the scripts in `cases`.

use std::sync::LazyLock;

use tidelog_sql::analyze::{Action, Environment, analyze};
use tidelog_sql::catalog::{Catalog, Edit};
use tidelog_sql::testing::{self, MemoryRegistry, Options, TestCase};
use tidelog_sql::{Session, SqlError, syntax};

const SOURCES: &str = "
    CREATE STREAM a (k STRING KEY, v INT) WITH (KAFKA_TOPIC='a', VALUE_FORMAT='JSON');
    CREATE STREAM b (k STRING KEY, w INT) WITH (KAFKA_TOPIC='b', VALUE_FORMAT='JSON');
    CREATE TABLE t (k STRING PRIMARY KEY, w INT) WITH (KAFKA_TOPIC='t', VALUE_FORMAT='JSON');";

static CATALOG: LazyLock<Catalog> = LazyLock::new(|| testing::run(SOURCES, "", Options::default()).unwrap().catalog);

/// Parses and analyzes a script. Every error must point into it, and every edit must survive being stored. Returns the
/// number of valid statements.
pub(crate) fn exercise(data: &[u8]) -> usize {
    let Ok(script) = syntax::decode(data) else { return 0 };
    drop(TestCase::read_all(&script));
    let mut catalog = CATALOG.clone();
    let mut session = Session::default();
    let mut valid = 0;
    for piece in syntax::split(&script) {
        match run(&piece, &mut catalog, &mut session) {
            Ok(()) => valid += 1,
            Err(error) => assert!(error.pointer(&script).is_some(), "{error}"),
        }
    }
    valid
}

fn run(piece: &syntax::Piece<'_>, catalog: &mut Catalog, session: &mut Session) -> Result<(), SqlError> {
    let statement = syntax::parse(piece, &session.variables)?;
    let registry = &mut MemoryRegistry::default();
    match analyze(&statement, &mut Environment { catalog, session, registry, now: 0, seed: 0 })?.action {
        Action::Change(change) => {
            for (key, value) in change.edits.iter().map(Edit::encode) {
                catalog.apply(Edit::decode(&key, value.as_deref()).unwrap());
            }
        }
        Action::Query(plan) | Action::Explain(plan, _) => drop(plan.to_string()),
        _ => drop(session.apply(&statement)?),
    }
    Ok(())
}
