//! SHOW FUNCTIONS and DESCRIBE FUNCTION.

use serde_json::{Value as Json, json};
use tidelog_sql::functions::{self, CATEGORIES, Function, FunctionKind};

fn kind(function: &Function) -> &'static str {
    match function.kind() {
        FunctionKind::Scalar => "SCALAR",
        FunctionKind::Table => "TABLE",
        FunctionKind::Aggregate => "AGGREGATE",
    }
}

pub(super) fn list() -> Json {
    let all = CATEGORIES.iter().flat_map(|(category, functions)| {
        functions.iter().map(move |it| json!({ "name": it.name, "type": kind(it), "category": category }))
    });
    json!({ "@type": "function_names", "functions": all.collect::<Json>() })
}

pub(super) fn describe(name: &str) -> Json {
    let function = functions::find(name).expect("the analyzer has found the function");
    let variants = function.signatures().map(|(parameters, result)| {
        json!({
            "arguments": split_parameters(parameters).map(argument).collect::<Json>(),
            "returnType": result,
            "description": "",
            "signature": format!("{name}({parameters})"),
        })
    });
    let examples =
        function.examples().map(|(expression, result)| json!({ "expression": expression, "result": result }));
    json!({
        "@type": "describe_function",
        "name": name,
        "type": kind(&function),
        "description": function.description,
        "author": "",
        "version": "",
        "path": "internal",
        "functions": variants.collect::<Json>(),
        "examples": examples.collect::<Json>(),
    })
}

/// Splits at the commas that are outside of all brackets.
fn split_parameters(parameters: &str) -> impl Iterator<Item = &str> {
    let mut depth = 0_usize;
    let mut previous = ' ';
    let parts = parameters.split(move |character| {
        match character {
            '<' | '(' => depth += 1,
            '>' | ')' if previous != '=' => depth = depth.saturating_sub(1),
            _ => {}
        }
        previous = character;
        character == ',' && depth == 0
    });
    parts.map(str::trim).filter(|part| !part.is_empty())
}

fn argument(parameter: &str) -> Json {
    let (name, ty) = parameter.split_once(' ').unwrap_or(("", parameter));
    let is_variadic = ty.ends_with("...");
    json!({ "name": name, "type": ty.trim_end_matches(['.', '?']), "description": "", "isVariadic": is_variadic })
}
