//! Functions on strings. Positions count characters from 1.

use std::ops::Range;

use super::function::{Call, Function, Outcome, count, scalar, strings};
use crate::error::DataError;
use crate::limits::VALUE_BYTES_MAX;
use crate::operators::too_large;
use crate::types::SqlType;
use crate::value::Value;

const PARTS_MAX: usize = VALUE_BYTES_MAX / size_of::<Value>();
const PAD: &str = "text STRING, length INT, padding STRING -> STRING; bytes BYTES, length INT, padding BYTES -> BYTES";
const MASK: &str = "text STRING, count INT -> STRING; \
    text STRING, count INT, upper STRING, lower STRING, digit STRING, other STRING -> STRING";

#[rustfmt::skip]
pub(super) static FUNCTIONS: &[Function] = &[
    scalar("CONCAT", "texts STRING... -> STRING; bytes BYTES... -> BYTES",
        "Joins its arguments, and skips those that are NULL. The operator `||` does the same.",
        &[r#"CONCAT('tide', NULL, 'log') == "tidelog""#],
        |args, call| join(args, &[], call.result_type)).with_nulls(),
    scalar("CONCAT_WS", "separator STRING, texts STRING... -> STRING; separator BYTES, bytes BYTES... -> BYTES",
        "Like CONCAT, with a separator.",
        &[r#"CONCAT_WS('/', 'eu', NULL, 'west') == "eu/west""#],
        concat_ws).with_nulls(),
    scalar("INITCAP", "text STRING -> STRING", "Starts each word with a capital, and lowers the other letters.",
        &[r#"INITCAP('new YORK') == "New York""#], initcap),
    scalar("INSTR", "text STRING, part STRING, start INT?, occurrence INT? -> INT",
        "Returns the position of `part`, or 0 if there is none or for NULL. A negative `start` searches from the end.",
        &["INSTR('a.b.c', '.') == 2", "INSTR('a.b.c', '.', -1) == 4", "INSTR('a.b.c', '.', 1, 3) == 0"],
        instr).with_nulls(),
    scalar("LCASE", "text STRING -> STRING", "Converts to lower case.", &[r#"LCASE('Ärger') == "ärger""#],
        |args, _| Ok(Value::string(args[0].as_str().to_lowercase()))),
    scalar("LEN", "text STRING -> INT; bytes BYTES -> INT", "Counts characters or bytes.", &["LEN('größe') == 5"],
        |args, _| count(length(&args[0]))),
    scalar("LPAD", PAD, "Pads on the left to `length`, or cuts off the end. Empty padding gives NULL.",
        &[r#"LPAD('42', 5, '0') == "00042""#], |args, call| pad(args, true, call.result_type)),
    scalar("MASK", "text STRING -> STRING; \
        text STRING, upper STRING, lower STRING, digit STRING, other STRING -> STRING",
        "Replaces each kind of character, by default with `X`, `x`, `n` and `-`. NULL keeps a kind.",
        &[r#"MASK('Ab 12') == "Xx-nn""#, r#"MASK('Ab 12', NULL, NULL, '*', NULL) == "Ab **""#],
        |args, _| mask(&args[0], 0..usize::MAX, &args[1..])).with_nulls(),
    scalar("MASK_KEEP_LEFT", MASK, "Like MASK, except for the first `count` characters.",
        &[r#"MASK_KEEP_LEFT('123456', 2) == "12nnnn""#],
        |args, _| mask_part(args, |count, all| count..all)).with_nulls(),
    scalar("MASK_KEEP_RIGHT", MASK, "Like MASK, except for the last `count` characters.",
        &[r#"MASK_KEEP_RIGHT('123456', 2) == "nnnn56""#],
        |args, _| mask_part(args, |count, all| 0..all - count)).with_nulls(),
    scalar("MASK_LEFT", MASK, "Like MASK, for the first `count` characters.",
        &[r#"MASK_LEFT('123456', 2) == "nn3456""#], |args, _| mask_part(args, |count, _| 0..count)).with_nulls(),
    scalar("MASK_RIGHT", MASK, "Like MASK, for the last `count` characters.",
        &[r#"MASK_RIGHT('123456', 2) == "1234nn""#],
        |args, _| mask_part(args, |count, all| all - count..all)).with_nulls(),
    scalar("REGEXP_EXTRACT", "pattern STRING, text STRING, group INT? -> STRING",
        "Returns the first match of a regular expression in Java's syntax, or a group of that match.",
        &[r#"REGEXP_EXTRACT('v(\d+)', 'api/v12', 1) == "12""#],
        |args, call| Ok(extract(args, call, 1)?.pop().unwrap_or_default())),
    scalar("REGEXP_EXTRACT_ALL", "pattern STRING, text STRING, group INT? -> ARRAY<STRING>",
        "Like REGEXP_EXTRACT, for all matches.", &[r#"REGEXP_EXTRACT_ALL('\d+', '3 of 10') == ["3","10"]"#],
        |args, call| extract(args, call, PARTS_MAX).map(Value::array)),
    scalar("REGEXP_REPLACE", "text STRING, pattern STRING, replacement STRING -> STRING",
        "Replaces all matches. `$1` in the replacement stands for the first group.",
        &[r#"REGEXP_REPLACE('a1 b2', '(\w)(\d)', '$2$1') == "1a 2b""#], regexp_replace),
    scalar("REGEXP_SPLIT_TO_ARRAY", "text STRING, pattern STRING -> ARRAY<STRING>", "Splits at each match.",
        &[r#"REGEXP_SPLIT_TO_ARRAY('a, b;c', '[,;] ?') == ["a","b","c"]"#], regexp_split),
    scalar("REPLACE", "text STRING, old STRING, new STRING -> STRING", "Replaces each occurrence of `old`.",
        &[r#"REPLACE('1-2-3', '-', '') == "123""#], replace),
    scalar("RPAD", PAD, "Like LPAD, on the right.", &[r#"RPAD('ab', 5, '.-') == "ab.-.""#],
        |args, call| pad(args, false, call.result_type)),
    scalar("SPLIT", "text STRING, separator STRING -> ARRAY<STRING>; bytes BYTES, separator BYTES -> ARRAY<BYTES>",
        "Splits at each separator, or into single characters if that is empty.",
        &[r#"SPLIT('a,,b', ',') == ["a","","b"]"#], split),
    scalar("SPLIT_TO_MAP", "text STRING, entry_separator STRING, key_separator STRING -> MAP<STRING,STRING>",
        "Splits into entries, and each entry into a key and a value.",
        &[r#"SPLIT_TO_MAP('a=1;b=2', ';', '=') == {"a":"1","b":"2"}"#], split_to_map),
    scalar("SUBSTRING", "text STRING, start INT, length INT? -> STRING; bytes BYTES, start INT, length INT? -> BYTES",
        "Returns a part. A negative `start` counts from the end.",
        &[r#"SUBSTRING('tidelog', 1, 4) == "tide""#, r#"SUBSTRING('tidelog', -3) == "log""#], substring),
    scalar("TRIM", "text STRING -> STRING", "Removes spaces and control characters at both ends.",
        &[r#"TRIM('  a b ') == "a b""#], |args, _| Ok(Value::string(args[0].as_str().trim_matches(|it| it <= ' ')))),
    scalar("UCASE", "text STRING -> STRING", "Converts to upper case.", &[r#"UCASE('eu') == "EU""#],
        |args, _| Ok(Value::string(args[0].as_str().to_uppercase()))),
];

fn length(value: &Value) -> usize {
    if let Value::String(text) = value { text.chars().count() } else { value.as_bytes().len() }
}

/// Returns the bytes of a range of characters or bytes. The range may go past the end.
fn part(value: &Value, range: Range<usize>) -> &[u8] {
    let bytes = value.as_bytes();
    let offset = |index: usize| match value {
        Value::String(text) => text.char_indices().nth(index).map_or(text.len(), |(offset, _)| offset),
        _ => index.min(bytes.len()),
    };
    &bytes[offset(range.start)..offset(range.end)]
}

fn of_type(bytes: &[u8], ty: &SqlType) -> Outcome {
    Ok(if *ty == SqlType::Bytes { Value::bytes(bytes) } else { Value::string(String::from_utf8_lossy(bytes)) })
}

pub(super) fn join(parts: &[Value], separator: &[u8], ty: &SqlType) -> Outcome {
    let mut joined = Vec::new();
    for (index, part) in parts.iter().filter(|part| !part.is_null()).enumerate() {
        if index > 0 {
            joined.extend_from_slice(separator);
        }
        joined.extend_from_slice(part.as_bytes());
        if joined.len() > VALUE_BYTES_MAX {
            return Err(too_large());
        }
    }
    of_type(&joined, ty)
}

fn concat_ws(args: &[Value], call: &mut Call<'_>) -> Outcome {
    if args[0].is_null() { Ok(Value::Null) } else { join(&args[1..], args[0].as_bytes(), call.result_type) }
}

fn initcap(args: &[Value], _: &mut Call<'_>) -> Outcome {
    let mut result = String::new();
    for letter in args[0].as_str().to_lowercase().chars() {
        if result.is_empty() || result.ends_with(char::is_whitespace) {
            result.extend(letter.to_uppercase());
        } else {
            result.push(letter);
        }
    }
    Ok(Value::string(result))
}

fn instr(args: &[Value], _: &mut Call<'_>) -> Outcome {
    let start = args.get(2).map_or(1, Value::as_i64);
    let occurrence = args.get(3).map_or(1, Value::as_i64);
    let skipped = (start.unsigned_abs() as usize).saturating_sub(1);
    let total = length(&args[0]);
    if args.iter().any(Value::is_null) || occurrence < 1 || skipped >= total {
        return count(0);
    }
    let oriented = |value: &Value| -> String {
        if start < 0 { value.as_str().chars().rev().collect() } else { value.as_str().to_owned() }
    };
    let text = oriented(&args[0]);
    let wanted = oriented(&args[1]);
    let mut from = text.char_indices().nth(skipped).map_or(0, |(offset, _)| offset);
    let mut found = 0;
    // Occurrences may overlap.
    for _ in 0..occurrence {
        let Some(offset) = text.get(from..).and_then(|rest| rest.find(&wanted)) else { return count(0) };
        found = from + offset;
        from = found + text[found..].chars().next().map_or(1, char::len_utf8);
    }
    let before = text[..found].chars().count();
    count(if start < 0 { total - before - length(&args[1]) + 1 } else { before + 1 })
}

fn pad(args: &[Value], is_left: bool, ty: &SqlType) -> Outcome {
    let unit = length(&args[2]);
    let Ok(wanted) = usize::try_from(args[1].as_i64()) else { return Ok(Value::Null) };
    if unit == 0 {
        return Ok(Value::Null);
    }
    if wanted > VALUE_BYTES_MAX {
        return Err(too_large());
    }
    let missing = wanted.saturating_sub(length(&args[0]));
    let mut padding = args[2].as_bytes().repeat(missing / unit);
    padding.extend_from_slice(part(&args[2], 0..missing % unit));
    let kept = part(&args[0], 0..wanted);
    of_type(&if is_left { [&padding[..], kept] } else { [kept, &padding[..]] }.concat(), ty)
}

fn mask_part(args: &[Value], range: fn(usize, usize) -> Range<usize>) -> Outcome {
    let Value::Int(count @ 0..) = args[1] else { return Err(DataError::new("the count must be at least 0")) };
    let all = length(&args[0]);
    mask(&args[0], range(all.min(count as usize), all), &args[2..])
}

fn mask(text: &Value, range: Range<usize>, given: &[Value]) -> Outcome {
    let Value::String(text) = text else { return Ok(Value::Null) };
    let mut masks = [Some('X'), Some('x'), Some('n'), Some('-')];
    for (mask, given) in masks.iter_mut().zip(given) {
        let parsed = given.as_str().parse().map_err(|_| DataError::new("a mask must be one character"));
        *mask = if given.is_null() { None } else { Some(parsed?) };
    }
    let masked = text.chars().enumerate().map(|(index, it)| {
        let kind = [it.is_uppercase(), it.is_lowercase(), it.is_numeric()].iter().position(|is| *is).unwrap_or(3);
        if range.contains(&index) { masks[kind].unwrap_or(it) } else { it }
    });
    Ok(Value::string(masked.collect::<String>()))
}

fn too_expensive(_: tidelog_pattern::TooExpensive) -> DataError {
    DataError::new("the pattern is too expensive to match: simplify it")
}

fn extract(args: &[Value], call: &mut Call<'_>, limit: usize) -> Result<Vec<Value>, DataError> {
    let text = args[1].as_str();
    let group = args.get(2).map_or(0, Value::as_i64);
    let group = u16::try_from(group).map_err(|_| DataError::new(format!("there is no group {group}")))?;
    let found = call.cx.regex(args[0].as_str(), "")?.find(text, group.into(), limit).map_err(too_expensive)?;
    if found.iter().flatten().map(Range::len).sum::<usize>() > VALUE_BYTES_MAX {
        return Err(too_large());
    }
    Ok(found.into_iter().map(|range| range.map_or(Value::Null, |range| Value::string(&text[range]))).collect())
}

fn regexp_replace(args: &[Value], call: &mut Call<'_>) -> Outcome {
    let text = args[0].as_str();
    let replacement = args[2].as_str();
    let regex = call.cx.regex(args[1].as_str(), replacement)?;
    // The replacement, including its groups, adds at most its own length for each character and for the end.
    if (text.len() + 1).saturating_mul(replacement.len()) > VALUE_BYTES_MAX {
        let matches = regex.find(text, 0, PARTS_MAX).map_err(too_expensive)?.len();
        let size = matches * replacement.len() + text.len() * replacement.matches('$').count();
        if matches == PARTS_MAX || size > VALUE_BYTES_MAX {
            return Err(too_large());
        }
    }
    regex.replace_anywhere(text).map(Value::string).map_err(too_expensive)
}

fn regexp_split(args: &[Value], call: &mut Call<'_>) -> Outcome {
    let text = args[0].as_str();
    let found = call.cx.regex(args[1].as_str(), "")?.find(text, 0, PARTS_MAX).map_err(too_expensive)?;
    let mut parts = Vec::new();
    let mut start = 0;
    for range in found.into_iter().flatten() {
        if !range.is_empty() || range.start != start && range.start != text.len() {
            parts.push(&text[start..range.start]);
            start = range.end;
        }
    }
    parts.push(&text[start..]);
    Ok(strings(parts))
}

fn replace(args: &[Value], _: &mut Call<'_>) -> Outcome {
    let [text, old, new] = [0, 1, 2].map(|index| args[index].as_str());
    if text.matches(old).count().saturating_mul(new.len()) > VALUE_BYTES_MAX {
        return Err(too_large());
    }
    Ok(Value::string(text.replace(old, new)))
}

fn split(args: &[Value], _: &mut Call<'_>) -> Outcome {
    // Each byte stands for one character, so that the search takes linear time.
    let widen = |value: &Value| value.as_bytes().iter().copied().map(char::from).collect::<String>();
    if let Value::Bytes(_) = &args[0] {
        let narrow = |part: &str| Value::bytes(part.chars().map(|it| it as u8).collect::<Vec<_>>());
        return Ok(split_text(&widen(&args[0]), &widen(&args[1]), narrow));
    }
    Ok(split_text(args[0].as_str(), args[1].as_str(), |part| Value::string(part)))
}

fn split_text(text: &str, separator: &str, convert: fn(&str) -> Value) -> Value {
    let parts = text.split(separator).filter(|part| !separator.is_empty() || !part.is_empty());
    let mut parts: Vec<Value> = parts.take(PARTS_MAX).map(convert).collect();
    if parts.is_empty() {
        parts.push(convert(""));
    }
    Value::array(parts)
}

fn split_to_map(args: &[Value], _: &mut Call<'_>) -> Outcome {
    let [text, between, within] = [0, 1, 2].map(|index| args[index].as_str());
    if between.is_empty() || within.is_empty() || between == within {
        return Ok(Value::Null);
    }
    let entries = text.split(between).filter_map(|entry| {
        let mut parts = entry.split(within).map(Value::string);
        parts.next().zip(parts.next())
    });
    Ok(Value::map(entries.collect()))
}

fn substring(args: &[Value], call: &mut Call<'_>) -> Outcome {
    let start = args[1].as_i64();
    let start = if start < 0 { length(&args[0]) as i64 + start } else { start - 1 }.max(0) as usize;
    let end = args.get(2).map_or(usize::MAX, |length| start + length.as_i64().max(0) as usize);
    of_type(part(&args[0], start..end), call.result_type)
}
