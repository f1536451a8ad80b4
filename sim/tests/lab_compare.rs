//! Tests the means and the paired differences. The intervals of Student and of Clopper and Pearson are those of SciPy.

use std::fs;

use tidelog_sim::lab::Experiment;
use tidelog_sim::lab::compare::{Comparison, Folder, differences_csv};

use crate::fixtures::command::{run_command, usage_error};
use crate::fixtures::lab::{BASE, error, lab_file};

/// Returns a `runs.csv` with one measure, and a seed for each of the values, which are separated by commas.
fn runs(column: &str, values: &str) -> String {
    let rows = (1..).zip(values.split(',')).map(|(seed, value)| format!("{seed},pass,{value}\n"));
    format!("seed,verdict,{column}\n{}", rows.collect::<String>())
}

fn compare(before: &str, after: &str) -> Vec<Comparison> {
    let [before, after] = [("a", before), ("b", after)].map(|(name, text)| Folder::parse(name, text).expect(text));
    after.compare_with(&before).expect("the folders match").0
}

/// Returns the first row of the differences, from its number of seeds on.
fn difference(column: &str, before: &str, after: &str) -> String {
    let csv = differences_csv(&compare(&runs(column, before), &runs(column, after)));
    csv.lines().nth(1).expect("a row").replace(&format!("a,b,{column},"), "")
}

#[test]
fn differences_have_the_paired_t_interval() {
    let of = |before, after| difference("unavailable_ms", before, after);
    assert_eq!(of("10,11,12,13", "12.5,14,13.25,18"), "4,2.9375,0.455859,5.419141,11.5,14.4375,higher");
    assert_eq!(of("12.5,14,13.25,18", "10,11,12,13"), "4,-2.9375,-5.419141,-0.455859,14.4375,11.5,lower");
    assert_eq!(of("10,11,,13", "12.5,14,99,"), "2,2.75,-0.426551,5.926551,10.5,13.25,unclear");
    assert_eq!(of("10,", ",14"), "0,,,,,,unpaired");
    let many: Vec<String> = (1..=20).map(|seed| (seed * seed % 17 + 6).to_string()).collect();
    let ones = ["1"; 20].join(",");
    assert!(of(&ones, &many.join(",")).starts_with("20,12.5,9.85905,15.14095,"));
}

#[test]
fn one_seed_or_a_few_equal_differences_prove_nothing() {
    assert_eq!(difference("sent", "10", "500"), "1,490,,,10,500,unclear");
    assert_eq!(difference("sent", "10,20", "13,23"), "2,3,,,15,18,unclear");
    assert_eq!(difference("sent", "2,2,2,2,2,2", "5,5,5,5,5,5"), "6,3,3,3,2,5,higher");
    assert_eq!(difference("sent", "10,20", "10,20"), "2,0,,,15,15,equal");
    let text = compare(&runs("sent", "10,20"), &runs("sent", "15,19"))[0].to_string();
    assert!(text.ends_with("The seeds cannot tell them apart in sent.\n"), "{text}");
}

/// McNemar's exact test gives 0.0625 for five changes in one direction, and 0.031 for six.
#[test]
fn outcomes_differ_only_after_six_changes_in_one_direction() {
    let never = "0,0,0,0,0,0,0,0";
    assert!(difference("lost", never, "1,1,1,1,1,0,0,0").ends_with(",0,0.625,unclear"));
    assert!(difference("lost", never, "1,1,1,1,1,1,0,0").ends_with(",0,0.75,higher"));
    assert!(difference("lost", never, never).starts_with("a,b,lost>0,8,0,-0."));
    let csv = differences_csv(&compare(&runs("lost", never), &runs("lost", "1,2,1,1,900,1,0,0")));
    assert!(csv.contains(",113.25,unclear\na,b,lost>0,8,0.75,") && csv.ends_with("higher\n"), "{csv}");
}

#[test]
fn spreadsheets_do_not_change_a_comparison() {
    let plain = "allow_data_loss,seed,verdict,unavailable_ms,bytes\ntrue,1,pass,1200.500,1500\n\
                 true,2,expectation,4.125,2000\ntrue,3,vacuous,9.000,9\nfalse,1,pass,,7\n";
    let saved = [
        "sep=;\r\nBytes;Unavailable (ms);Verdict;Seed;Allow data loss;\r\n1500;1200.5;pass;1;TRUE;\r\n\
         2000;4.125;expectation;2;TRUE;\r\n;;;;;\r\n9;9;vacuous;3;TRUE;\r\n7;;pass;1;FALSE;",
        "Results\n\nallow_data_loss,seed,verdict,unavailable_ms,bytes,note\nfalse,1,pass,,7,\"a \"\"b\"\",\nc\"\n\
         true,2.0,expectation,4.125,2E+03,\ntrue,1,pass,\"1200.5\", 1500,\n",
    ];
    for text in saved {
        let csv = differences_csv(&compare(plain, text));
        assert!(csv.contains(",unavailable_ms,2,0,,,602.3125,602.3125,equal\n"), "{csv}");
        assert!(csv.contains(",bytes,2,0,,,1750,1750,equal\n") && csv.contains(",bytes,1,0,,,7,7,equal\n"), "{csv}");
    }
}

#[test]
fn decimal_commas_and_thousands_separators_are_refused() {
    for (cells, expected) in [
        ("4,125;1", "`4,125` in the column `unavailable_ms`: expected a number with a decimal point"),
        ("1.200,5;1", "`1.200,5` in the column `unavailable_ms`: expected a number with a decimal point"),
        ("1,200.5;1", "`1,200.5` in the column `unavailable_ms`: expected a number with a decimal point"),
        ("1;1,500", "`1,500` in the column `bytes`: expected a whole number"),
        ("1;1.500", "`1.500` in the column `bytes`: expected a whole number"),
        ("1;2.000", "`2.000` in the column `bytes`: expected a whole number"),
    ] {
        let text = format!("seed;verdict;unavailable_ms;bytes\r\n\r\n1;pass;{cells}");
        let message = Folder::parse("a", &text).expect_err(cells).to_string();
        assert!(message.contains(&format!("line 3: invalid value {expected}")), "{message}");
    }
}

#[test]
fn run_whose_policy_failed_has_no_measures() {
    let csv = differences_csv(&compare(&runs("sent", "10,20"), "seed,verdict,sent\n1,policy,3\n2,pass,25"));
    assert!(csv.ends_with("\na,b,sent,1,5,,,20,25,unclear\n"), "{csv}");
}

#[test]
fn names_that_differ_in_case_are_two_points() {
    let folder = Folder::parse("a", "point,seed,verdict,sent\nn,1,pass,2\nN,1,pass,3").expect("two points");
    assert!(differences_csv(&folder.compare_points().expect("a pair")).contains("\nn,N,sent,1,1,"));
}

#[test]
fn damaged_results_are_refused_with_their_line() {
    for (rows, expected) in [
        ("", "the file has no runs"),
        ("1,pass,NaN", "line 2: invalid value `NaN` in the column `sent`"),
        ("1,pass,1\nTotal,,1", "line 3: invalid value `Total` in the column `seed`"),
        ("1,pass,1\n1,pass,2", "line 3: the seed 1 occurs twice"),
        ("1.2E+18,pass,1", "a spreadsheet has rounded it"),
        ("1,pass", "line 2: the header has 3 fields, and this row has 2"),
    ] {
        let message = Folder::parse("a", &format!("seed,verdict,sent\n{rows}")).expect_err(rows).to_string();
        assert!(message.contains(expected), "{message}");
    }
}

#[test]
fn named_points_combine_with_a_sweep_and_with_overrides() {
    let more = "[point.small]\n[point.large]\ncluster.brokers = 5\n[sweep]\nsettle = ['5s', '9s']";
    let text = format!("{BASE}{more}");
    let experiment = Experiment::parse(&text, &[]).expect("a valid file");
    assert_eq!(experiment.keys(), ["settle", "point"]);
    assert_eq!(experiment.points()[1].values, ["5s", "large"]);
    let chosen = [("point", "large"), ("settle", "5s")].map(|(key, value)| (key.to_owned(), value.to_owned()));
    let chosen = Experiment::parse(&text, &chosen).expect("a known point");
    assert_eq!(chosen.points()[0].spec.settings(), experiment.points()[1].spec.settings());
    assert!(chosen.points()[0].spec.settings().contains(&("cluster.brokers".to_owned(), "5".to_owned())));
    assert!(error("[point.a]\nsettle = '5s'\n[sweep]\nsettle = ['9s']").contains("which the sweep replaces"));
    assert!(error("[point.a]\nseeds = 2").contains("line 6: the point `a` cannot set `seeds`"));
}

#[test]
fn override_cannot_replace_a_key_of_a_point_unless_it_chooses_one() {
    let text = format!("{BASE}[point.a]\n[point.b]\ncluster.brokers = 5\nfault = [{{ at = '0s', kind = 'blackout' }}]");
    let parse = |overrides: &[(&str, &str)]| {
        let overrides: Vec<_> = overrides.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect();
        Experiment::parse(&text, &overrides)
    };
    for (key, value) in [("cluster.brokers", "4"), ("cluster", "{}"), ("fault.1.at", "1s")] {
        let message = parse(&[(key, value)]).expect_err(key).to_string();
        assert!(message.contains(&format!("cannot set `{key}`: the point `b` sets")), "{message}");
        parse(&[(key, value), ("point", "b")]).expect(key);
    }
    parse(&[("cluster.disk_sync", "5ms")]).expect("no point sets this key");
}

#[test]
fn lab_and_compare_report_the_same_differences() {
    let points = "[cluster]\nbrokers = 1\n[point.fast]\n[point.'<slow>']\ncluster.disk_sync = '20ms..21ms'\n";
    let [path, directory] = lab_file("compared", points);
    let (code, stdout, _) = run_command(&["lab", &path, "--seeds=3", "--set=duration=200ms", "-o", &directory]);
    assert!(code == 0 && stdout.contains("<slow> against fast: mean difference"), "{stdout}");
    let (code, compared, _) = run_command(&["compare", &directory, "-o", &directory]);
    assert!(code == 0 && stdout.contains(compared.split("wrote").next().expect("text")), "{compared}");
    let read = |name: &str| fs::read_to_string(format!("{directory}/{name}")).expect(name);
    assert_eq!(read("comparison.csv"), read("differences.csv"));
    assert!(read("differences.csv").lines().any(|row| row.contains(",latency_p50_ms,3,") && row.ends_with("higher")));
    assert!(read("means.csv").contains("\nfast,lost>0,3,0,0,0.707598\n"));
    assert!(!read("report.html").contains("<slow>") && read("comparison.html").contains("&lt;slow&gt;"));
    assert!(usage_error(&["compare", &directory, "--points", "fast", "x"]).contains("the points `fast`, `<slow>`"));
}
