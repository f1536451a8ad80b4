//! Each mode is compared with the plain engine that defines its meaning.

use fancy_regex::Regex;
use tidelog_pattern::*;

const MODES: [Mode; 4] = [Mode::Standard, Mode::Ascii, Mode::Unicode, Mode::UnicodeAnyCase];
const PATTERNS: &str = r"\w+ \W \d \D \s \S [\w.]+ [^\d]+ a\b.* a\B. (?i)é (?i)k a a|ab a++a (?U)a+ a)|(b . a$
    [[:alpha:]]+ \p{L}+ \p{Alpha}+ \p{Lower} \P{Upper} \p{Digit} \p{Alnum} \p{Punct} \p{Graph} \p{Print} \p{Blank}
    \p{Cntrl} \p{Space} \p{ASCII} \p{XDigit} (?!tmp).* (a)\1";
const TEXTS: [&str; 17] =
    ["", "a", "A", "aa", "ab", "a\n", "aé", "é", "É", "٣", "7", "$", "¿", " ", "\u{a0}", "\u{212a}", "tmp1"];

fn results(pattern: &str, mode: Mode) -> [bool; TEXTS.len()] {
    let compiled = Pattern::with_mode(pattern, mode).expect(pattern);
    TEXTS.map(|text| compiled.is_full_match(text).unwrap())
}

fn matches(pattern: &str, mode: Mode, text: &str) -> bool {
    Pattern::with_mode(pattern, mode).unwrap().is_full_match(text).unwrap()
}

#[test]
fn ascii_mode_keeps_the_meaning_of_every_pattern_of_regex_lite() {
    for pattern in PATTERNS.split_whitespace() {
        let Ok(plain) = regex_lite::Regex::new(&format!("^(?:{pattern})$")) else { continue };
        assert_eq!(results(pattern, Mode::Ascii), TEXTS.map(|text| plain.is_match(text)), "{pattern}");
    }
}

#[test]
fn unicode_modes_keep_the_meaning_of_every_pattern_of_fancy_regex() {
    for (mode, flags) in [(Mode::Unicode, ""), (Mode::UnicodeAnyCase, "(?i)")] {
        for pattern in PATTERNS.split_whitespace() {
            let compiled = results(pattern, mode);
            let Ok(plain) = Regex::new(&format!("{flags}^(?:{pattern})$")) else { continue };
            assert_eq!(compiled, TEXTS.map(|text| plain.is_match(text).unwrap()), "{pattern}");
        }
    }
}

#[test]
fn classes_stay_ascii_in_a_pattern_that_needs_backtracking() {
    for pattern in PATTERNS.split_whitespace().take(10) {
        assert_eq!(results(&format!("(?!z){pattern}"), Mode::Ascii), results(pattern, Mode::Ascii), "{pattern}");
    }
}

#[test]
fn standard_mode_has_unicode_escapes_and_ascii_posix_classes() {
    assert!(matches(r"\w\d(?i)é", Mode::Standard, "é٣É"));
    assert!(!matches(r"\p{Alpha}", Mode::Standard, "é"));
    assert_eq!(Pattern::new("(?U)a").unwrap_err(), InvalidPattern::UnicodeFlag);
    assert!(Pattern::new("a)|(b").is_err());
}

#[test]
fn every_mode_accepts_javas_syntax_and_matches_whole_texts() {
    for mode in MODES {
        assert!(matches(r"(?!tmp)\Qa.b\E\p{XDigit}(x)\1", mode, "a.bfxx"), "{mode:?}");
        assert!(!matches(r"\Qa.b\E", mode, "axb") && !matches("a", mode, "ab"), "{mode:?}");
        assert!(Pattern::with_mode("(", mode).is_err(), "{mode:?}");
    }
}

/// The results are those of `java.util.regex` in JDK 17.
#[test]
fn classes_and_escapes_have_javas_meaning() {
    for (pattern, matching, other) in [
        (r"[\w-.]+", "app-1.example", "a,"),
        (r"[\d-a]+", "1-a", "A"),
        (r"[^\s-,]+", "a.", "-"),
        (r"[\p{Alpha}-_]+", "a-_", "^"),
        (r"[a-z-_]+", "a-_", "A"),
        (r"[+--]+", "+,-", "."),
        (r"[a-c--e]+", "A-e", "f"),
        (r"[a~~b]+", "a~b", "c"),
        (r"[a-z&&[^b]]+", "ac", "b"),
        (r"[a&b]+", "a&b", "c"),
        (r"[a-[0-9]]+", "a-1", "b"),
        (r"[]a]+", "]a", "b"),
        (r"[\Qa-c\E]+", "a-c", "b"),
        (r"[\x41-\u0043]+", "ABC", "-"),
        (r"\<a\>", "<a>", "a"),
        (r"a\hb\v", "a b\n", "afb\n"),
        (r"\0101\cA", "A\u{1}", "A"),
        (r"\p{javaLowerCase}\P{javaDigit}", "éa", "é1"),
        (r"\p{IsAlphabetic}\p{IsLatin}\pL", "éaé", "éa1"),
        (r"(?iu)é(?d:.)", "Éa", "Ea"),
    ] {
        for mode in [Mode::Standard, Mode::Ascii, Mode::Unicode] {
            assert!(matches(pattern, mode, matching) && !matches(pattern, mode, other), "{pattern} in {mode:?}");
        }
    }
    for invalid in [r"[a-\w]", "[z-a]", "[a", "[a-", r"a\", r"\c", r"\p"] {
        assert!(MODES.iter().all(|mode| Pattern::with_mode(invalid, *mode).is_err()), "{invalid}");
    }
}

#[test]
fn flag_u_extends_classes_to_unicode_and_keeps_them_greedy() {
    let first_word = |pattern| Rewrite::new(pattern, Mode::Ascii).unwrap().replacing("$1", false).unwrap();
    assert_eq!(first_word(r"(\w+).*").replace_first("café x"), Ok(Some("caf".to_owned())));
    assert_eq!(first_word(r"(?U)(\w+).*").replace_first("café x"), Ok(Some("café".to_owned())));
}

#[test]
fn exceeded_limit_is_an_error() {
    for mode in MODES {
        let pattern = Pattern::with_mode(r"(a|aa)+\1(?=b)c", mode).unwrap();
        assert!(pattern.is_full_match(&"a".repeat(60)).is_err(), "{mode:?}");
    }
}

#[test]
fn replacement_works_as_in_java() {
    let rewrite = |pattern, text, keeps| Rewrite::new(pattern, Mode::Standard).unwrap().replacing(text, keeps);
    let all = rewrite("(?<all>.*)", r"<${all}$10\$>", false).unwrap();
    assert_eq!(all.replace_first("a"), Ok(Some("<aa0$>".to_owned())));
    assert_eq!(all.replace_all("a"), Ok(Some("<aa0$><0$>".to_owned())));
    assert_eq!(rewrite("a", "$2", true).unwrap().replace_all("a"), Ok(Some("$2".to_owned())));
    assert_eq!(rewrite("a", "b", false).unwrap().replace_first("ab"), Ok(None));
    assert_eq!(rewrite("a", "$2", false).unwrap_err(), InvalidReplacement::UnknownNumber("2".to_owned()));
}

#[test]
fn list_is_split_only_between_patterns() {
    for mode in MODES {
        assert_eq!(Vec::from_iter(split(r"a{1,2}, b\,c ,[,](,),", mode)), ["a{1,2}", r"b\,c", "[,](,)"]);
    }
    for class in ["[^(]+", "[[:alpha:](]+", "[](]x", "[^](]x"] {
        assert_eq!(Vec::from_iter(split(&format!("{class},b"), Mode::Ascii)), [class, "b"]);
    }
}
