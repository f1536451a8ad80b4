//! Generates the message types and their codecs.

use crate::schema::{Api, Struct, Versions, condition, snake};

fn version_note(range: Versions, served: Versions) -> String {
    match (range.0 > served.0, range.1 < served.1) {
        (false, false) => String::new(),
        (true, false) => format!(" From version {}.", range.0),
        (false, true) => format!(" Up to version {}.", range.1),
        (true, true) => format!(" Versions {} to {}.", range.0, range.1),
    }
}

pub(crate) fn generate(apis: &[Api]) -> String {
    let mut out = String::new();
    for api in apis {
        // The compiler divides its work by module.
        let module = snake(&api.name);
        line!(out, "pub use {module}::*;\n\nmod {module} {{\nuse super::*;");
        structs(&mut out, api);
        line!(out, "}}\n");
    }
    out
}

fn structs(out: &mut String, api: &Api) {
    let fields = || api.structs.iter().flat_map(|item| &item.fields);
    for item in &api.structs {
        line!(out, "");
        declare(out, item, api.served);
        line!(out, "");
        if item.fields.iter().any(|field| field.default.is_some()) {
            line!(out, "impl Default for {} {{", item.name);
            line!(out, "    fn default() -> Self {{");
            line!(out, "        Self {{");
            for field in &item.fields {
                line!(out, "            {}: {},", field.name, field.default_value());
            }
            line!(out, "        }}\n    }}\n}}\n");
        }
        line!(out, "impl Wire for {} {{", item.name);
        write_fn(out, item, api.served);
        line!(out, "");
        read_fn(out, item, api.served);
        line!(out, "}}");
        if fields().any(|field| field.kind == item.name && field.nullable.is_some()) {
            nullable_impl(out, &item.name);
        }
    }
}

/// A nullable struct starts with a byte that is negative for null (KIP-893).
fn nullable_impl(out: &mut String, name: &str) {
    line!(out, "\nimpl Wire for Option<{name}> {{");
    line!(out, "    fn write(&self, w: &mut Writer) {{");
    line!(out, "        w.put(&if self.is_some() {{ 1_i8 }} else {{ -1 }});");
    line!(out, "        self.iter().for_each(|value| w.put(value));");
    line!(out, "    }}\n");
    line!(out, "    fn read(r: &mut Reader) -> Result<Self, Flaw> {{");
    line!(out, "        if r.get::<i8>()? < 0 {{ Ok(None) }} else {{ r.get().map(Some) }}");
    line!(out, "    }}\n}}");
}

fn declare(out: &mut String, item: &Struct, served: Versions) {
    line!(out, "/// {}", item.doc);
    let default = if item.fields.iter().all(|field| field.default.is_none()) { ", Default" } else { "" };
    line!(out, "#[derive(Clone, Debug, PartialEq{default})]");
    line!(out, "pub struct {} {{", item.name);
    for field in &item.fields {
        line!(out, "    /// {}{}", field.doc, version_note(field.present, served));
        line!(out, "    pub {}: {},", field.name, field.rust());
    }
    line!(out, "}}");
}

fn write_fn(out: &mut String, item: &Struct, served: Versions) {
    line!(out, "    fn write(&self, w: &mut Writer) {{");
    if item.depends_on_version(served) {
        line!(out, "        let v = w.version();");
    }
    for field in item.fields.iter().filter(|field| field.tag.is_none()) {
        let value = format!("self.{}", field.name);
        match (condition(field.present, served), field.sometimes_null(served)) {
            (None, None) if field.has_option("streamed") => {
                let put = if field.has_option("shared") { "put_shared" } else { "put_streamed" };
                line!(out, "        w.{put}(&{value});");
            }
            (None, None) => line!(out, "        w.put(&{value});"),
            (None, Some(null)) => line!(out, "        w.put_nullable({null}, &{value});"),
            (Some(present), null) => {
                line!(out, "        if {present} {{");
                match null {
                    None => line!(out, "            w.put(&{value});"),
                    Some(null) => line!(out, "            w.put_nullable({null}, &{value});"),
                }
                line!(out, "        }}");
            }
        }
    }
    if item.fields.iter().all(|field| field.tag.is_none()) {
        line!(out, "        w.no_tags();");
    } else {
        line!(out, "        w.tags(|tags| {{");
        for (tag, field) in item.fields.iter().filter_map(|field| Some((field.tag?, field))) {
            let conditions: Vec<String> =
                condition(field.present, served).into_iter().chain([field.is_set()]).collect();
            line!(out, "            if {} {{", conditions.join(" && "));
            line!(out, "                tags.put({tag}, &self.{});", field.name);
            line!(out, "            }}");
        }
        line!(out, "        }});");
    }
    line!(out, "    }}");
}

fn read_fn(out: &mut String, item: &Struct, served: Versions) {
    let tagged: Vec<_> = item.fields.iter().filter_map(|field| Some((field.tag?, field))).collect();
    line!(out, "    fn read(r: &mut Reader) -> Result<Self, Flaw> {{");
    if item.depends_on_version(served) {
        line!(out, "        let v = r.version();");
    }
    line!(out, "        let {}this = Self {{", if tagged.is_empty() { "" } else { "mut " });
    for field in &item.fields {
        let value = match (field.tag, condition(field.present, served), field.sometimes_null(served)) {
            (Some(_), _, _) => field.default_value(),
            (None, None, None) => "r.get()?".to_owned(),
            (None, None, Some(null)) => format!("r.get_nullable({null})?"),
            (None, Some(present), None) => format!("r.get_if({present}, {})?", field.default_value()),
            (None, Some(present), Some(null)) => {
                format!("if {present} {{ r.get_nullable({null})? }} else {{ {} }}", field.default_value())
            }
        };
        line!(out, "            {}: {value},", field.name);
    }
    line!(out, "        }};");
    if tagged.is_empty() {
        line!(out, "        r.no_tags()?;");
    } else {
        line!(out, "        r.tags(|tag, r| {{");
        line!(out, "            match tag {{");
        for (tag, field) in tagged {
            let guard = condition(field.present, served).map_or(String::new(), |present| format!(" if {present}"));
            line!(out, "                {tag}{guard} => this.{} = r.get()?,", field.name);
        }
        line!(out, "                _ => return Ok(false),");
        line!(out, "            }}");
        line!(out, "            Ok(true)");
        line!(out, "        }})?;");
    }
    line!(out, "        Ok(this)");
    line!(out, "    }}");
}
