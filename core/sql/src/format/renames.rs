//! Finds the columns whose name a renamed field has taken, as after `DROP a` and `RENAME b TO a`. Such a field belongs
//! to the column that its former name links it to.

use tidelog_schemas::Name;
use tidelog_schemas::typed::{Class, Member, Shape, find};

use super::change::AFTER;
use super::json_reading::Property;
use crate::types::Field;

/// A field of an event's row, with a former name that no other field has.
#[derive(Clone)]
pub(super) struct Rename {
    name: Name,
    pub(super) former: String,
}

fn members_of_row(event: &Shape) -> &[Member] {
    let row = event.members().iter().find(|member| &*member.name == AFTER);
    row.map_or(&[], |row| row.shape.view(Class::Struct).members())
}

impl Rename {
    /// Returns those of an Avro schema whose former name is that of one of the `columns`.
    pub(super) fn of_shape(event: &Shape, columns: &[Field]) -> Vec<Self> {
        let members = members_of_row(event);
        let mut renames = Vec::new();
        for member in members {
            for column in columns.iter().filter(|column| member.has_alias(&column.name)) {
                if find(members.iter().map(|it| &*it.name), &column.name).is_none() {
                    renames.push(Self { name: member.name.clone(), former: column.name.clone() });
                }
            }
        }
        renames
    }

    pub(super) fn of_json(event: &Property) -> Vec<Self> {
        let fields = event.get(AFTER).map_or(&[][..], |row| &row.properties);
        let mut renames = Vec::new();
        for field in fields {
            for former in field.former_names.iter().filter(|former| fields.iter().all(|it| *it.name != ***former)) {
                renames.push(Self { name: field.name.clone(), former: former.clone() });
            }
        }
        renames
    }
}

/// Returns whether a field of an event's row has the name of one `earlier` field, and another as its alias.
pub(super) fn replaces_field(event: &Shape, earlier: &Shape) -> bool {
    let earlier = members_of_row(earlier);
    members_of_row(event).iter().any(|member| {
        earlier.iter().any(|it| it.name == member.name)
            && earlier.iter().any(|it| it.name != member.name && member.has_alias(&it.name))
    })
}

/// Returns the position of each `used` column whose name is that of another `declared` column's field.
pub(super) fn displaced(renames: &[Rename], used: &[Field], declared: &[Field]) -> Vec<(usize, Rename)> {
    let matches = |name: &str, column: &Field| find([name].into_iter(), &column.name).is_some();
    let mut found = Vec::new();
    for rename in renames {
        if let Some(position) = used.iter().position(|column| matches(&rename.name, column))
            && declared.iter().any(|other| other.name != used[position].name && matches(&rename.former, other))
        {
            found.push((position, rename.clone()));
        }
    }
    found
}
