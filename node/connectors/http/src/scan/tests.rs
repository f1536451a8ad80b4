use tidelog_sdk::json;

use super::*;

const LOOKBACK: Duration = Duration::from_secs(10);

/// The rows of these tests are pairs of a time in seconds and an id.
struct Fixture {
    scanner: Scanner,
    now: Instant,
}

impl Fixture {
    fn new(paging: Paging, order: Order) -> Self {
        let tracking = Tracking::Timestamp { lookback: LOOKBACK, drops_known: true };
        let position = Position::parse(&json!({"timestamp": "1970-01-01T00:00:05Z"}), tracking).unwrap();
        let now = Instant::now();
        Self { scanner: Scanner::new(Rules { tracking, paging, order }, position, now), now }
    }

    fn restart(&mut self) {
        let rules = self.scanner.rules;
        self.scanner = Scanner::new(rules, Position::parse(&self.scanner.stored, rules.tracking).unwrap(), self.now);
    }

    fn since(&self) -> i64 {
        self.scanner.variables()["timestamp"].parse::<Timestamp>().unwrap().as_second()
    }

    fn accept(&mut self, rows: &[(i64, u64)], next: Option<&str>) -> Result<Vec<u64>, String> {
        let row = |&(seconds, fingerprint): &(i64, u64)| {
            let time = Timestamp::from_second(seconds).unwrap();
            let offset = [("timestamp".to_owned(), time.to_string())].into();
            Row { time: Some(time), offset, fingerprint, ..Row::default() }
        };
        let page = Page { rows: rows.iter().map(row).collect(), next: next.map(str::to_owned), ..Page::default() };
        Ok(self
            .scanner
            .accept(page, (self.now, self.now), &|_| Ok(()))?
            .rows
            .iter()
            .map(|row| row.fingerprint)
            .collect())
    }
}

#[test]
fn restart_between_equal_timestamps_skips_and_repeats_nothing() {
    let mut fixture = Fixture::new(Paging::Link, Order::Ascending);
    assert_eq!(fixture.accept(&[(20, 1), (50, 2)], Some("next")), Ok(vec![1, 2]));
    fixture.restart();
    assert_eq!(fixture.since(), 40);
    assert_eq!(fixture.accept(&[(45, 4), (50, 2), (50, 3)], None), Ok(vec![4, 3]));
}

#[test]
fn newest_first_scan_releases_its_rows_with_its_offset_at_the_end() {
    for order in [Order::Descending, Order::Unknown] {
        let mut fixture = Fixture::new(Paging::Link, order);
        for _ in 0..2 {
            fixture.restart();
            assert_eq!(fixture.accept(&[(90, 3), (80, 2)], Some("next")), Ok(vec![]));
        }
        assert_eq!(fixture.accept(&[(20, 1)], None), Ok(vec![2, 3, 1]));
        fixture.restart();
        assert_eq!(fixture.since(), 80);
    }
    assert!(Fixture::new(Paging::LastRow, Order::Ascending).accept(&[(90, 3), (80, 2)], Some("next")).is_err());
}

#[test]
fn scan_that_releases_rows_early_cannot_restart_until_it_ends() {
    let many: Vec<(i64, u64)> = (10..50_010).map(|id| (80, id)).collect();
    for (page, count) in [(&many[..], 50_001), (&[], 1)] {
        let mut fixture = Fixture::new(Paging::Link, Order::Unknown);
        assert_eq!(fixture.accept(&[(90, 3)], Some("second")), Ok(vec![]));
        assert_eq!(fixture.accept(page, Some("third")).unwrap().len(), count);
        assert_eq!(fixture.accept(&[(30, 2)], Some("last")), Ok(vec![2]));
        let error = Position::parse(&fixture.scanner.stored, fixture.scanner.rules.tracking).err().unwrap();
        assert!(error.contains("remove scan.unfinished"), "{error}");
        assert_eq!(fixture.accept(&[(20, 1)], None), Ok(vec![1]));
        fixture.restart();
    }
}

#[test]
fn window_starts_at_the_initial_offset_and_closes_after_the_lookback() {
    let mut fixture = Fixture::new(Paging::Link, Order::Ascending);
    assert_eq!(fixture.accept(&[(4, 1), (8, 2)], None), Ok(vec![2]));
    assert_eq!(fixture.accept(&[(4, 1), (8, 2)], None), Ok(vec![]));
    fixture.now += LOOKBACK;
    assert_eq!(fixture.since(), 5);
    assert_eq!(fixture.accept(&[(6, 3), (8, 2)], None), Ok(vec![3]));
    assert_eq!(fixture.since(), 8);
}

#[test]
fn window_that_is_larger_than_a_response_is_left() {
    let (mut fixture, mut produced) = (Fixture::new(Paging::LastRow, Order::Unknown), Vec::new());
    for _ in 0..50 {
        let rows: Vec<_> = (fixture.since()..40).take(3).map(|seconds| (seconds, seconds as u64)).collect();
        produced.extend(fixture.accept(&rows, None).unwrap());
    }
    assert_eq!(produced, Vec::from_iter(5..40));
}

#[test]
fn repeated_page_ends_the_scan() {
    let mut fixture = Fixture::new(Paging::Link, Order::Ascending);
    for (id, progress) in [(1, Some((1, 1))), (2, Some((2, 2))), (1, None)] {
        fixture.accept(&[(9, id)], Some("same")).unwrap();
        assert_eq!(fixture.scanner.progress(), progress);
    }
}

#[test]
fn older_page_does_not_move_the_last_row_back() {
    let mut fixture = Fixture::new(Paging::Link, Order::Descending);
    fixture.scanner.rules.tracking = Tracking::LastRow;
    for _ in 0..2 {
        fixture.accept(&[(90, 2)], Some("next")).unwrap();
        fixture.accept(&[(20, 1)], None).unwrap();
        assert_eq!(fixture.since(), 90);
    }
}

#[test]
fn row_that_changes_after_its_page_was_read_is_found_by_the_next_scan() {
    let mut fixture = Fixture::new(Paging::Link, Order::Unknown);
    fixture.accept(&[(20, 1)], Some("next")).unwrap();
    fixture.now += Duration::from_secs(60);
    fixture.accept(&[(160, 2)], None).unwrap();
    fixture.restart();
    assert_eq!(fixture.accept(&[(101, 1), (160, 2)], None), Ok(vec![1]));
}

#[test]
fn row_out_of_order_keeps_the_offset_before_the_remaining_pages() {
    for page in [[(900, 2), (40, 3)], [(40, 2), (900, 3)]] {
        let mut fixture = Fixture::new(Paging::Link, Order::Ascending);
        for rows in [&[(30, 1)][..], &page, &[(50, 4)]] {
            assert_eq!(fixture.accept(rows, Some("next")).unwrap().len(), rows.len());
        }
        fixture.restart();
        assert_eq!(fixture.accept(&[(60, 5)], None), Ok(vec![5]));
    }
}
