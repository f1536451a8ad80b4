//! Reads the window size of a zstd frame, and finds how far back the frame's matches reach (RFC 8878).
//!
//! The reference decoder accepts a match from before the window while the data happens to be in its buffer. The decoder
//! of the Go clients never does, so the strict decoder must check this rule itself. Everything else about the frame is
//! left to the reference decoder: the functions here return `None` where they cannot continue.

/// The fields of a frame header that the checks need.
pub(super) struct Frame<'a> {
    /// The window size, in bytes.
    pub(super) window: u64,
    /// The rest of the frame, from its first block.
    blocks: &'a [u8],
}

/// Block types (section 3.1.1.2.2). Literals sections use the same first two.
const RAW: u64 = 0;
const RLE: u64 = 1;

impl<'a> Frame<'a> {
    /// Parses the header that follows the magic number (section 3.1.1.1).
    pub(super) fn parse(mut bytes: &'a [u8]) -> Option<Self> {
        let descriptor = take(&mut bytes, 1)? as usize;
        let single_segment = descriptor & 0b10_0000 != 0;
        let window = take(&mut bytes, usize::from(!single_segment))?;
        let _dictionary = take(&mut bytes, [0, 1, 2, 4][descriptor & 0b11])?;
        let size_bytes = [usize::from(single_segment), 2, 4, 8][descriptor >> 6];
        let content = take(&mut bytes, size_bytes)? + if size_bytes == 2 { 256 } else { 0 };
        let window = if single_segment { content } else { (8 + (window & 0b111)) << (7 + (window >> 3)) };
        Some(Self { window, blocks: bytes })
    }

    /// Returns the largest offset of any match, or 0 if there is none.
    pub(super) fn longest_offset(&self) -> Option<u64> {
        let (mut rest, mut tables, mut longest) = (self.blocks, Tables::default(), 0);
        loop {
            let header = take(&mut rest, 3)?;
            let kind = header >> 1 & 0b11;
            let block = rest.split_off(..if kind == RLE { 1 } else { (header >> 3) as usize })?;
            if kind != RAW && kind != RLE {
                longest = longest.max(longest_offset(skip_literals(block)?, &mut tables)?);
            }
            if header & 1 != 0 {
                return Some(longest);
            }
        }
    }
}

/// Removes a little-endian number of up to eight bytes from the front of `bytes`.
fn take(bytes: &mut &[u8], len: usize) -> Option<u64> {
    Some(bytes.split_off(..len)?.iter().rev().fold(0, |number, byte| number << 8 | u64::from(*byte)))
}

/// Reads up to 32 bits at a bit position. Bits past the end are zero.
fn bits_at(bytes: &[u8], at: usize, count: usize) -> u64 {
    let covering = bytes.get(at / 8..).unwrap_or_default().iter().take(5);
    covering.rev().fold(0, |number, byte| number << 8 | u64::from(*byte)) >> (at % 8) & ((1 << count) - 1)
}

/// Returns the sequences section of a compressed block, which follows its literals (section 3.1.1.3.1.1).
fn skip_literals(mut block: &[u8]) -> Option<&[u8]> {
    let (kind, format) = (bits_at(block, 0, 2), bits_at(block, 2, 2) as usize);
    // The header ends with the number of bytes that follow it, except for a run of one byte.
    let (header_bytes, size_bits) = match kind {
        RAW | RLE => [(1, 5), (2, 12), (1, 5), (3, 20)][format],
        _ => [(3, 10), (3, 10), (4, 14), (5, 18)][format],
    };
    let size = take(&mut block, header_bytes)? >> (8 * header_bytes - size_bits);
    block.get(if kind == RLE { 1 } else { size as usize }..)
}

/// The tables for literal lengths, offsets and match lengths. A block may reuse those of the previous block.
type Tables = [Table; 3];

/// The predefined distributions, in the order of [`Tables`] (section 3.1.1.3.2.2).
const PREDEFINED: [&[i16]; 3] = [
    &[4, 3, 2, 2, 2, 2, 2, 2, 2, 2, 2, 2, 2, 1, 1, 1, 2, 2, 2, 2, 2, 2, 2, 2, 2, 3, 2, 1, 1, 1, 1, 1, -1, -1, -1, -1],
    &[1, 1, 1, 1, 1, 1, 2, 2, 2, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, -1, -1, -1, -1, -1],
    &[
        1, 4, 3, 2, 2, 2, 2, 2, 2, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1, 1,
        1, 1, 1, 1, 1, 1, 1, 1, 1, -1, -1, -1, -1, -1, -1, -1,
    ],
];

/// The extra bits of the literal length codes from 16, and of the match length codes from 32. Lower codes have none.
const LITERAL_BITS: [usize; 20] = [1, 1, 1, 1, 2, 2, 3, 3, 4, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16];
const MATCH_BITS: [usize; 21] = [1, 1, 1, 1, 2, 2, 3, 3, 4, 4, 5, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16];

/// Decodes a sequences section (section 3.1.1.3.2), and returns its largest offset. A repeated offset is at most one
/// that came before, so only new offsets matter.
fn longest_offset(mut section: &[u8], tables: &mut Tables) -> Option<u64> {
    let count = match take(&mut section, 1)? {
        count @ ..128 => count,
        255 => take(&mut section, 2)? + 0x7F00,
        high => ((high - 128) << 8) + take(&mut section, 1)?,
    };
    if count == 0 {
        return Some(0);
    }
    let modes = take(&mut section, 1)?;
    for (nth, table) in tables.iter_mut().enumerate() {
        match modes >> (6 - 2 * nth) & 0b11 {
            0 => *table = Table::of(PREDEFINED[nth])?,
            1 => *table = Table(vec![State { code: take(&mut section, 1)? as usize, ..State::default() }]),
            2 => *table = Table::of(&take_distribution(&mut section)?)?,
            _ => {}
        }
    }
    // The bitstream is read backwards, from below its highest set bit.
    let mut at = 8 * section.len().checked_sub(1)? + section.last()?.checked_ilog2()? as usize;
    let mut read = |count: usize| {
        at = at.checked_sub(count).filter(|_| count <= 32)?;
        Some(bits_at(section, at, count))
    };
    let [literals, offsets, matches] = &*tables;
    let (mut literal, mut offset) = (literals.first(&mut read)?, offsets.first(&mut read)?);
    let (mut matched, mut longest) = (matches.first(&mut read)?, 0);
    for left in (0..count).rev() {
        longest = longest.max((read(offset.code)? + (1 << offset.code)).saturating_sub(3));
        read(matched.code.checked_sub(32).map_or(Some(&0), |at| MATCH_BITS.get(at)).copied()?)?;
        read(literal.code.checked_sub(16).map_or(Some(&0), |at| LITERAL_BITS.get(at)).copied()?)?;
        if left > 0 {
            literal = literals.after(literal, &mut read)?;
            matched = matches.after(matched, &mut read)?;
            offset = offsets.after(offset, &mut read)?;
        }
    }
    Some(longest)
}

/// Removes an FSE table description from the front of `bytes` (section 4.1.1). Returns the probability of each code,
/// where -1 means less than one.
fn take_distribution(bytes: &mut &[u8]) -> Option<Vec<i16>> {
    const ACCURACY_LOG_MAX: u64 = 9;
    const CODES_MAX: usize = 53;
    let log = Some(5 + bits_at(bytes, 0, 4)).filter(|log| *log <= ACCURACY_LOG_MAX)?;
    let (mut at, mut remaining, mut distribution) = (4, 1_u64 << log, Vec::new());
    while remaining > 0 && distribution.len() < CODES_MAX {
        // The value is at most `remaining + 1`. The smallest values take one bit less than the others.
        let width = (remaining + 1).ilog2() as usize;
        let short_values = (2 << width) - 2 - remaining;
        let mut value = bits_at(bytes, at, width);
        at += width;
        if value >= short_values {
            value += bits_at(bytes, at, 1) * ((1 << width) - short_values);
            at += 1;
        }
        remaining = remaining.checked_sub(value.abs_diff(1))?;
        distribution.push(value as i16 - 1);
        // A probability of zero is followed by the number of further zeros.
        let mut more_zeros = value == 1;
        while more_zeros {
            let zeros = bits_at(bytes, at, 2) as usize;
            distribution.resize(distribution.len() + zeros, 0);
            (at, more_zeros) = (at + 2, zeros == 3);
        }
    }
    bytes.split_off(..at.div_ceil(8))?;
    (remaining == 0).then_some(distribution)
}

/// A state of an FSE decoder. The index of the next state is `baseline` plus a number of `bits` bits.
#[derive(Clone, Copy, Default)]
struct State {
    code: usize,
    bits: usize,
    baseline: usize,
}

/// An FSE decoding table.
#[derive(Default)]
struct Table(Vec<State>);

impl Table {
    /// Builds the table of a distribution whose probabilities add up to a power of two (section 4.1.1).
    fn of(distribution: &[i16]) -> Option<Self> {
        let mut counts: Vec<usize> = distribution.iter().map(|count| count.unsigned_abs().into()).collect();
        let size: usize = counts.iter().sum();
        let mut states = vec![State::default(); size];
        let codes = || distribution.iter().copied().enumerate();
        let mut spread_below = size;
        for (code, _) in codes().filter(|(_, count)| *count < 0) {
            spread_below -= 1;
            states[spread_below].code = code;
        }
        let step = size / 2 + size / 8 + 3;
        let positions = (0..size).map(|nth| nth * step % size).filter(|position| *position < spread_below);
        for (position, code) in positions.zip(codes().flat_map(|(code, count)| (0..count).map(move |_| code))) {
            states[position].code = code;
        }
        for state in &mut states {
            let nth = counts[state.code];
            counts[state.code] += 1;
            state.bits = size.ilog2().checked_sub(nth.checked_ilog2()?)? as usize;
            state.baseline = (nth << state.bits).checked_sub(size)?;
        }
        Some(Self(states))
    }

    fn first(&self, read: &mut impl FnMut(usize) -> Option<u64>) -> Option<State> {
        self.after(State { bits: self.0.len().checked_ilog2()? as usize, ..State::default() }, read)
    }

    fn after(&self, state: State, read: &mut impl FnMut(usize) -> Option<u64>) -> Option<State> {
        self.0.get(state.baseline + read(state.bits)? as usize).copied()
    }
}
