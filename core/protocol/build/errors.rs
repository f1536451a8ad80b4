//! Generates the search for the error codes in a response.

use crate::schema::{Api, Field, Struct, condition, snake};

pub(crate) fn generate(apis: &[Api]) -> String {
    let out = &mut String::new();
    line!(out, "impl Response {{");
    line!(out, "    /// Calls `visit` with each nonzero error code that the response carries in its version.");
    line!(out, "    pub fn for_each_error(&self, mut visit: impl FnMut(i16)) {{");
    line!(out, "        let mut visit = |code| if code != 0 {{ visit(code) }};");
    line!(out, "        match &self.body {{");
    for Api { name, .. } in apis {
        let function = snake(&format!("{name}Response"));
        line!(out, "            ResponseBody::{name}(body) => {function}(body, self.api_version, &mut visit),");
    }
    line!(out, "        }}\n    }}\n}}");
    for api in apis {
        let with_errors = api.structs.iter().filter(|item| has_errors(apis, &item.name));
        with_errors.for_each(|item| errors_fn(out, apis, api, item));
    }
    std::mem::take(out)
}

fn is_error_code(field: &Field) -> bool {
    field.name.ends_with("error_code")
}

/// Whether `kind` is a struct with an error code at any depth.
fn has_errors(apis: &[Api], kind: &str) -> bool {
    let structs = apis.iter().flat_map(|api| &api.structs);
    let mut fields = structs.filter(|item| item.name == kind).flat_map(|item| &item.fields);
    fields.any(|field| is_error_code(field) || has_errors(apis, field.element().unwrap_or(&field.kind)))
}

fn errors_fn(out: &mut String, apis: &[Api], api: &Api, item: &Struct) {
    let (mut statements, mut uses_version) = (Vec::new(), false);
    for field in &item.fields {
        let (name, kind) = (&field.name, field.element().unwrap_or(&field.kind));
        let statement = match (field.element(), field.nullable) {
            _ if is_error_code(field) => format!("visit(this.{name});"),
            _ if !has_errors(apis, kind) => continue,
            (None, None) => format!("{}(&this.{name}, v, visit);", snake(kind)),
            (Some(_), Some(_)) => format!("this.{name}.iter().flatten().for_each(|it| {}(it, v, visit));", snake(kind)),
            _ => format!("this.{name}.iter().for_each(|it| {}(it, v, visit));", snake(kind)),
        };
        let present = condition(field.present, api.served);
        uses_version |= present.is_some() || !is_error_code(field);
        statements.push(match present {
            Some(present) => format!("if {present} {{\n        {statement}\n    }}"),
            None => statement,
        });
    }
    let (name, v) = (&item.name, if uses_version { "v" } else { "_" });
    line!(out, "\nfn {}(this: &{name}, {v}: i16, visit: &mut impl FnMut(i16)) {{", snake(name));
    line!(out, "    {}\n}}", statements.join("\n    "));
}
