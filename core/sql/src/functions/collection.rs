//! Functions on nulls, arrays and maps.

use std::collections::BTreeSet;

use super::function::{Body, Call, Function, Outcome, count, define, scalar};
use super::text::join;
use crate::cast;
use crate::error::DataError;
use crate::limits::{ROWS_PER_RECORD_MAX, VALUE_BYTES_MAX};
use crate::operators::too_large;
use crate::types::{Field, SqlType};
use crate::value::Value;

const TWO_ARRAYS: &str = "first ARRAY<T>, second ARRAY<T> -> ARRAY<T>";

#[rustfmt::skip]
pub(super) static FUNCTIONS: &[Function] = &[
    scalar("ARRAY_CONCAT", TWO_ARRAYS, "Appends `second` to `first`. It is NULL only if both are.",
        &["ARRAY_CONCAT(ARRAY[1], ARRAY[1, 2]) == [1,1,2]"],
        |args, _| Ok(unless_all_null(args, || Value::array([args[0].items(), args[1].items()].concat())))).with_nulls(),
    scalar("ARRAY_CONTAINS", "array ARRAY<T>, item T -> BOOLEAN",
        "Returns whether an array has an item. It is never NULL.",
        &["ARRAY_CONTAINS(ARRAY['a', 'b'], 'b') == true"],
        |args, _| Ok(Value::Boolean(args[0].items().contains(&args[1])))).with_nulls(),
    scalar("ARRAY_DISTINCT", "array ARRAY<T> -> ARRAY<T>", "Keeps the first of all equal items.",
        &["ARRAY_DISTINCT(ARRAY[2, 1, 2]) == [2,1]"], |args, _| distinct(args[0].items())),
    scalar("ARRAY_EXCEPT", TWO_ARRAYS, "Returns the distinct items of `first` that `second` lacks.",
        &["ARRAY_EXCEPT(ARRAY[1, 2, 1], ARRAY[2]) == [1]"], |args, _| select(args, false)),
    scalar("ARRAY_INTERSECT", TWO_ARRAYS, "Returns the distinct items of `first` that `second` has.",
        &["ARRAY_INTERSECT(ARRAY[1, 2, 2], ARRAY[2, 3]) == [2]"], |args, _| select(args, true)),
    scalar("ARRAY_JOIN", "array ARRAY<SIMPLE>, separator STRING? -> STRING",
        "Joins the texts of the items, by default with commas.",
        &[r#"ARRAY_JOIN(ARRAY[1, NULL], '+') == "1+null""#], array_join).with_nulls(),
    scalar("ARRAY_LENGTH", "array ARRAY<T> -> INT", "Counts the items.", &["ARRAY_LENGTH(ARRAY[7, NULL]) == 2"],
        |args, _| count(args[0].items().len())),
    scalar("ARRAY_MAX", "array ARRAY<SIMPLE> -> SIMPLE", "Returns the largest item that is not NULL.",
        &["ARRAY_MAX(ARRAY[4, NULL, 9]) == 9"],
        |args, _| Ok(args[0].items().iter().max().cloned().unwrap_or_default())),
    scalar("ARRAY_MIN", "array ARRAY<SIMPLE> -> SIMPLE", "Returns the smallest item that is not NULL.",
        &["ARRAY_MIN(ARRAY[4, NULL, 9]) == 4"],
        |args, _| Ok(args[0].items().iter().filter(|it| !it.is_null()).min().cloned().unwrap_or_default())),
    scalar("ARRAY_REMOVE", "array ARRAY<T>, item T -> ARRAY<T>",
        "Removes all items that equal `item`, which may be NULL.",
        &["ARRAY_REMOVE(ARRAY[1, NULL], NULL) == [1]"],
        array_remove).with_nulls(),
    scalar("ARRAY_SORT", "array ARRAY<SIMPLE>, direction STRING? -> ARRAY<SIMPLE>",
        "Sorts in the direction `ASC` (the default) or `DESC`, with NULL last.",
        &["ARRAY_SORT(ARRAY[1, NULL, 3], 'DESC') == [3,1,null]"], array_sort),
    scalar("ARRAY_UNION", TWO_ARRAYS, "Returns the distinct items of both arrays.",
        &["ARRAY_UNION(ARRAY[2, 1], ARRAY[1, 3]) == [2,1,3]"],
        |args, _| distinct(args[0].items().iter().chain(args[1].items()))),
    scalar("AS_MAP", "keys ARRAY<STRING>, values ARRAY<T> -> MAP<STRING,T>", "Pairs keys with values.",
        &[r#"AS_MAP(ARRAY['a', 'b'], ARRAY[1]) == {"a":1,"b":null}"#], as_map),
    define("AS_VALUE", "key T -> T", "Copies a key column into the value of a query's records.", &["AS_VALUE(5) == 5"],
        Body::FirstNotNull),
    define("COALESCE", "values T... -> T", "Returns the first argument that is not NULL.",
        &["COALESCE(NULL, 2, 3) == 2"], Body::FirstNotNull),
    define("CUBE_EXPLODE", "array ARRAY<T> -> ARRAY<T>", "Produces a row for each way to replace items with NULL.",
        &["CUBE_EXPLODE(ARRAY[1, 2]) == [null,null], [null,2], [1,null], [1,2]"], Body::Table(cube)),
    scalar("ELT", "position INT, texts STRING?... -> STRING", "Returns one of the texts, counted from 1.",
        &[r#"ELT(2, 'a', 'b') == "b""#],
        elt).with_nulls(),
    scalar("ENTRIES", "map MAP<K,V>, sorted BOOLEAN -> ARRAY<STRUCT>",
        "Returns the entries as structs with the fields `K` and `V`, sorted by key.",
        &[r#"ENTRIES(MAP('a' := 1), TRUE) == [{"K":"a","V":1}]"#],
        |args, _| of_entries(&args[0], |key, value| Value::structure(vec![key.clone(), value.clone()])))
        .refined(entries_type),
    define("EXPLODE", "array ARRAY<T> -> T",
        "Produces a row for each item. Several table functions in one query advance together.",
        &["EXPLODE(ARRAY[1, 2]) == 1, 2"], Body::Table(|args, _| Ok(args[0].clone()))),
    scalar("FIELD", "text STRING, texts STRING?... -> INT", "Returns the position of `text` among the texts, or 0.",
        &["FIELD('b', 'a', 'b') == 2"],
        |args, _| count(args[1..].iter().position(|it| !it.is_null() && *it == args[0]).map_or(0, |it| it + 1)))
        .with_nulls(),
    define("FILTER", "array ARRAY<T>, item => BOOLEAN -> ARRAY<T>; map MAP<K,V>, (key, value) => BOOLEAN -> MAP<K,V>",
        "Keeps the items or entries for which a lambda is true.", &["FILTER(ARRAY[1, 5], n => n > 2) == [5]"],
        Body::Filter),
    scalar("GENERATE_SERIES", "first INT, last INT, step INT? -> ARRAY<INT>; \
        first BIGINT, last BIGINT, step INT? -> ARRAY<BIGINT>",
        "Returns the numbers from `first` to `last`.",
        &["GENERATE_SERIES(1, 6, 2) == [1,3,5]", "GENERATE_SERIES(2, 1) == [2,1]"], series),
    define("IFNULL", "value T, default T? -> T", "Returns `value`, or `default` if that is NULL.",
        &["IFNULL(NULL, 0) == 0"], Body::FirstNotNull),
    scalar("MAP_KEYS", "map MAP<K,V> -> ARRAY<K>", "Returns the keys in ascending order.",
        &[r#"MAP_KEYS(MAP('b' := 1, 'a' := 2)) == ["a","b"]"#], |args, _| of_entries(&args[0], |key, _| key.clone())),
    scalar("MAP_UNION", "first MAP<K,V>, second MAP<K,V> -> MAP<K,V>",
        "Adds the entries of `second` to `first`. It is NULL only if both are.",
        &[r#"MAP_UNION(MAP('a' := 1), MAP('a' := 2)) == {"a":2}"#],
        |args, _| Ok(unless_all_null(args, || Value::map([args[0].entries(), args[1].entries()].concat()))))
        .with_nulls(),
    scalar("MAP_VALUES", "map MAP<K,V> -> ARRAY<V>", "Returns the values in the order of MAP_KEYS.",
        &["MAP_VALUES(MAP('b' := 1, 'a' := 2)) == [2,1]"], |args, _| of_entries(&args[0], |_, value| value.clone())),
    scalar("NULLIF", "value T, other T -> T", "Returns `value`, or NULL if it equals `other`.",
        &["NULLIF('', '') == null"],
        |args, _| Ok(if args[0] == args[1] { Value::Null } else { args[0].clone() })).with_nulls(),
    define("REDUCE", "array ARRAY<T>, start S, (state, item) => S -> S; \
        map MAP<K,V>, start S, (state, key, value) => S -> S",
        "Applies a lambda to each item or entry, and passes each result to the next call.",
        &["REDUCE(ARRAY[1, 2, 3], 0, (total, n) => total + n) == 6"], Body::Reduce),
    scalar("SLICE", "array ARRAY<T>, first INT, last INT -> ARRAY<T>",
        "Returns the items from `first` to `last`, or NULL if those are outside the array.",
        &["SLICE(ARRAY[5, 6, 7], 2, 3) == [6,7]"], slice).with_nulls(),
    define("TRANSFORM", "array ARRAY<T>, item => R -> ARRAY<R>; \
        map MAP<K,V>, (key, value) => Q, (key, value) => R -> MAP<Q,R>",
        "Replaces each item, or each key and value, with the result of a lambda.",
        &["TRANSFORM(ARRAY[1, 2], n => n * 10) == [10,20]",
        r#"TRANSFORM(MAP('a' := 1), (k, v) => UCASE(k), (k, v) => -v) == {"A":-1}"#],
        Body::Transform),
];

fn unless_all_null(args: &[Value], compute: impl FnOnce() -> Value) -> Value {
    if args.iter().all(Value::is_null) { Value::Null } else { compute() }
}

fn distinct<'a>(items: impl IntoIterator<Item = &'a Value>) -> Outcome {
    let mut seen = BTreeSet::new();
    Ok(Value::array(items.into_iter().filter(|item| seen.insert(*item)).cloned().collect()))
}

fn select(args: &[Value], is_in_second: bool) -> Outcome {
    let second: BTreeSet<&Value> = args[1].items().iter().collect();
    distinct(args[0].items().iter().filter(|item| second.contains(item) == is_in_second))
}

fn array_join(args: &[Value], _: &mut Call<'_>) -> Outcome {
    let Value::Array(items) = &args[0] else { return Ok(Value::Null) };
    let texts: Vec<Value> = items.iter().map(|item| Value::string(cast::text(item, &SqlType::Null))).collect();
    join(&texts, args.get(1).map_or(b",", Value::as_bytes), &SqlType::String)
}

fn array_remove(args: &[Value], _: &mut Call<'_>) -> Outcome {
    let Value::Array(items) = &args[0] else { return Ok(Value::Null) };
    Ok(Value::array(items.iter().filter(|item| **item != args[1]).cloned().collect()))
}

fn elt(args: &[Value], _: &mut Call<'_>) -> Outcome {
    let Value::Int(position @ 1..) = args[0] else { return Ok(Value::Null) };
    Ok(args.get(position as usize).cloned().unwrap_or_default())
}

fn array_sort(args: &[Value], _: &mut Call<'_>) -> Outcome {
    let mut items = args[0].items().to_vec();
    match &*args.get(1).map_or("ASC", Value::as_str).to_uppercase() {
        "ASC" | "ASCENDING" => items.sort_by(|a, b| (a.is_null(), a).cmp(&(b.is_null(), b))),
        "DESC" | "DESCENDING" => items.sort_by(|a, b| b.cmp(a)),
        _ => return Err(DataError::new("the direction must be ASC or DESC")),
    }
    Ok(Value::array(items))
}

fn as_map(args: &[Value], _: &mut Call<'_>) -> Outcome {
    let values = args[1].items().iter().cloned().chain(std::iter::repeat(Value::Null));
    Ok(Value::map(args[0].items().iter().cloned().zip(values).collect()))
}

fn of_entries(map: &Value, convert: fn(&Value, &Value) -> Value) -> Outcome {
    Ok(Value::array(map.entries().iter().map(|(key, value)| convert(key, value)).collect()))
}

fn entries_type(ty: SqlType, args: &[SqlType]) -> SqlType {
    let SqlType::Map(key, value) = args[0].clone() else { return ty };
    SqlType::array(SqlType::Struct(vec![Field::new("K", *key), Field::new("V", *value)]))
}

fn cube(args: &[Value], _: &mut Call<'_>) -> Outcome {
    let items = args[0].items();
    if items.len() > ROWS_PER_RECORD_MAX.ilog2() as usize {
        return Err(DataError::new(format!("the array has more than {} items", ROWS_PER_RECORD_MAX.ilog2())));
    }
    let mut rows = vec![Vec::new()];
    for item in items {
        let options = if item.is_null() { vec![Value::Null] } else { vec![Value::Null, item.clone()] };
        let extended = |row: &Vec<Value>| {
            options.iter().map(|it| [&row[..], std::slice::from_ref(it)].concat()).collect::<Vec<_>>()
        };
        rows = rows.iter().flat_map(extended).collect();
    }
    Ok(Value::array(rows.into_iter().map(Value::array).collect()))
}

fn series(args: &[Value], call: &mut Call<'_>) -> Outcome {
    let first = i128::from(args[0].as_i64());
    let distance = i128::from(args[1].as_i64()) - first;
    let step = args.get(2).map_or(if distance < 0 { -1 } else { 1 }, |step| i128::from(step.as_i64()));
    if step == 0 || distance * step < 0 {
        return Err(DataError::new("the step must lead from the first number to the last"));
    }
    if distance / step > (VALUE_BYTES_MAX / size_of::<Value>()) as i128 {
        return Err(too_large());
    }
    let ty = if *call.result_type == SqlType::array(SqlType::Int) { SqlType::Int } else { SqlType::BigInt };
    let numbers = (0..=distance / step).map(|index| cast::from_integer((first + index * step) as i64, &ty));
    numbers.collect::<Result<_, _>>().map(Value::array)
}

fn slice(args: &[Value], _: &mut Call<'_>) -> Outcome {
    let Value::Array(items) = &args[0] else { return Ok(Value::Null) };
    let start = if args[1].is_null() { Some(0) } else { usize::try_from(args[1].as_i64() - 1).ok() };
    let end = if args[2].is_null() { Some(items.len()) } else { usize::try_from(args[2].as_i64()).ok() };
    let part = start.zip(end).and_then(|(start, end)| items.get(start..end));
    Ok(part.map_or(Value::Null, |part| Value::array(part.to_vec())))
}
