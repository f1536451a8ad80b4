//! Generates, for the tests, random messages of every API in `protocol/src/kafka/schema.txt`.

#![allow(clippy::disallowed_methods, reason = "a build script writes files")]

#[macro_use]
#[allow(dead_code, reason = "the generator of the codec uses the rest")]
#[path = "protocol/build/schema.rs"]
mod schema;

use std::path::Path;
use std::{env, fs, io};

use schema::{Api, Struct, condition};

fn main() -> io::Result<()> {
    schema::rerun_only_if_rebuilt();
    let apis = schema::apis();
    let mut out = String::new();
    draw_body(&mut out, &apis, "Request");
    draw_body(&mut out, &apis, "Response");
    for api in &apis {
        for item in &api.structs {
            draw_struct(&mut out, api, item);
        }
    }
    let directory = env::var_os("OUT_DIR").expect("cargo sets OUT_DIR");
    fs::write(Path::new(&directory).join("draw_messages.rs"), out)
}

fn draw_body(out: &mut String, apis: &[Api], side: &str) {
    line!(out, "pub(crate) fn draw_{}(api_key: ApiKey, d: &mut Drawer) -> {side}Body {{", side.to_lowercase());
    line!(out, "    match api_key {{");
    for Api { name, .. } in apis {
        line!(out, "        ApiKey::{name} => {side}Body::{name}(d.draw()),");
    }
    line!(out, "    }}\n}}\n");
}

fn draw_struct(out: &mut String, api: &Api, item: &Struct) {
    line!(out, "impl Draw for {} {{", item.name);
    line!(out, "    fn draw(d: &mut Drawer) -> Self {{");
    if item.depends_on_version(api.served) {
        line!(out, "        let v = d.version;");
    }
    line!(out, "        Self {{");
    for field in &item.fields {
        let value = match (condition(field.present, api.served), field.sometimes_null(api.served)) {
            (None, None) => "d.draw()".to_owned(),
            (None, Some(null)) => format!("d.draw_nullable({null})"),
            (Some(present), None) => format!("d.draw_if({present}, {})", field.default_value()),
            (Some(present), Some(null)) => {
                format!("if {present} {{ d.draw_nullable({null}) }} else {{ {} }}", field.default_value())
            }
        };
        line!(out, "            {}: {value},", field.name);
    }
    line!(out, "        }}\n    }}\n}}\n");
}
