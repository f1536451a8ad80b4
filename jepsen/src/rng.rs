//! A seeded random number generator (SplitMix64). A seed gives the same fault plan on every machine.

/// A stream of random numbers.
#[derive(Clone, Debug)]
pub(crate) struct Rng(u64);

impl Rng {
    /// Creates the stream `name` of `seed`. Streams with different names are independent, so drawing from one does not
    /// affect another.
    pub(crate) fn new(seed: u64, name: &str) -> Self {
        let mut rng = Self(seed);
        for byte in name.bytes() {
            rng.0 = rng.0.rotate_left(8) ^ u64::from(byte);
            rng.draw();
        }
        rng
    }

    /// Returns the next number.
    pub(crate) fn draw(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    /// Returns a number in `0..end`, or 0 if `end` is 0.
    pub(crate) fn below(&mut self, end: u64) -> u64 {
        if end == 0 { 0 } else { self.draw() % end }
    }

    /// Returns a number in `from..to`.
    pub(crate) fn range(&mut self, from: u64, to: u64) -> u64 {
        from.saturating_add(self.below(to.saturating_sub(from)))
    }

    /// Returns true with probability `1 / n`.
    pub(crate) fn one_in(&mut self, n: u64) -> bool {
        self.below(n) == 0
    }

    /// Returns a random element, or `None` if the slice is empty.
    pub(crate) fn pick<'a, T>(&mut self, from: &'a [T]) -> Option<&'a T> {
        from.get(usize::try_from(self.below(from.len() as u64)).ok()?)
    }
}

#[cfg(test)]
mod tests {
    use super::Rng;

    #[test]
    fn seed_and_name_determine_the_stream() {
        let first = |seed, name: &str| {
            let mut rng = Rng::new(seed, name);
            [rng.draw(), rng.draw()]
        };
        assert_eq!(first(1, "plan"), first(1, "plan"));
        assert_ne!(first(1, "plan"), first(2, "plan"));
        assert_ne!(first(1, "plan"), first(1, "load"));
    }

    #[test]
    fn ranges_hold() {
        let mut rng = Rng::new(3, "");
        for _ in 0..1000 {
            assert!((5..9).contains(&rng.range(5, 9)));
        }
        assert_eq!(rng.below(0), 0);
        assert_eq!(rng.pick::<u8>(&[]), None);
    }
}
