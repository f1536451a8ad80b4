//! Reads the offsets file of Kafka's standalone worker, which is a serialized `HashMap<byte[], byte[]>` (Java Object
//! Serialization Specification, section 6).

/// The stream magic and version.
const MAGIC: [u8; 4] = [0xac, 0xed, 0x00, 0x05];

const NULL: u8 = 0x70;
const REFERENCE: u8 = 0x71;
const CLASS: u8 = 0x72;
const OBJECT: u8 = 0x73;
const ARRAY: u8 = 0x75;
const BLOCK: u8 = 0x77;
const END: u8 = 0x78;

/// Returns whether `file` starts like an offsets file of Kafka's Java worker.
pub fn is_java(file: &[u8]) -> bool {
    file.starts_with(&MAGIC)
}

type Entry = (Vec<u8>, Option<Vec<u8>>);

/// Returns the entries of the map.
pub(super) fn read(file: &[u8]) -> Result<Vec<Entry>, String> {
    let mut reader = Reader(file);
    reader.map().ok_or_else(|| {
        "it was written by Kafka's Java worker but cannot be parsed; to start without stored offsets, set \
             offset.storage.file.filename to another path"
            .to_owned()
    })
}

struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn take(&mut self, count: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(count)?;
        self.0 = rest;
        Some(taken)
    }

    fn byte(&mut self) -> Option<u8> {
        self.take(1).map(|byte| byte[0])
    }

    fn number(&mut self) -> Option<usize> {
        self.take(4)?.try_into().ok().map(|bytes| u32::from_be_bytes(bytes) as usize)
    }

    fn map(&mut self) -> Option<Vec<Entry>> {
        self.take(MAGIC.len())?;
        (self.byte()? == OBJECT).then_some(())?;
        self.class()?;
        // The `loadFactor` and `threshold` fields of the `HashMap`.
        self.take(8)?;
        (self.take(2)? == [BLOCK, 8]).then_some(())?;
        let (_capacity, count) = (self.number()?, self.number()?);
        (0..count).map(|_| Some((self.bytes()??, self.bytes()?))).collect()
    }

    /// Skips a class descriptor that has no serializable superclass.
    fn class(&mut self) -> Option<()> {
        match self.byte()? {
            REFERENCE => self.take(4).map(drop),
            CLASS => {
                self.name()?;
                // The `serialVersionUID` and the flags.
                self.take(9)?;
                let fields = self.take(2)?;
                for _ in 0..u16::from_be_bytes([fields[0], fields[1]]) {
                    self.byte()?;
                    self.name()?;
                }
                (self.take(2)? == [END, NULL]).then_some(())
            }
            _ => None,
        }
    }

    fn name(&mut self) -> Option<()> {
        let length = self.take(2)?;
        self.take(u16::from_be_bytes([length[0], length[1]]).into()).map(drop)
    }

    /// Reads a byte array or null.
    fn bytes(&mut self) -> Option<Option<Vec<u8>>> {
        match self.byte()? {
            NULL => Some(None),
            ARRAY => {
                self.class()?;
                let length = self.number()?;
                self.take(length).map(|bytes| Some(bytes.to_vec()))
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Written by Kafka 4.3.1's `ConnectStandalone`.
    const FILE: &[u8] = include_bytes!("java.offsets");

    #[test]
    fn reads_a_file_written_by_java_and_rejects_truncations() {
        let entries = read(FILE).expect("the fixture is valid");
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let found: Vec<_> = entries.iter().map(|(key, value)| (text(key), value.as_deref().map(text))).collect();
        let one =
            (r#"["local-file-source",{"filename":"test.txt"}]"#.to_owned(), Some(r#"{"position":81}"#.to_owned()));
        assert_eq!(found, [one]);
        for cut in 0..FILE.len() - 1 {
            assert!(read(&FILE[..cut]).is_err(), "{cut}");
        }
    }
}
