//! The wire format, GUIDs and the resolution of references.

use tidelog_schemas::references::{ReferenceError, resolve};
use tidelog_schemas::wire::{Frame, SchemaId};
use tidelog_schemas::{Guid, Reference};

#[test]
fn id_is_read_from_the_header_or_from_the_data() {
    let frame = Frame::parse(&[0, 0, 0, 1, 2, 2, 4, 9], None).unwrap();
    assert_eq!((frame.id, frame.indexed_payload().unwrap()), (SchemaId::Id(258), (vec![2], &[9][..])));
    let header = [&[1][..], &[0xab; 16], &[2, 4]].concat();
    let frame = Frame::parse(&[9], Some(&header)).unwrap();
    assert_eq!((frame.id, frame.indexed_payload().unwrap()), (SchemaId::Guid(Guid([0xab; 16])), (vec![2], &[9][..])));
    assert!(Frame::parse(b"{}", None).unwrap_err().to_string().starts_with("unknown magic byte 123"));
    assert!(Frame::parse(&[0, 0, 0], None).is_err());
    assert!(Frame::parse(&[0, 0, 0, 0, 1, 0xfe, 0xff, 0xff, 0x0f], None).unwrap().indexed_payload().is_err());
}

#[test]
fn guid_is_the_md5_of_the_text_as_a_uuid() {
    // The digest of "abc" is in RFC 1321.
    let guid = Guid::of("abc", &[], &[]);
    assert_eq!(guid.to_string(), "90015098-3cd2-4fb0-d696-3f7d28e17f72");
    assert_eq!(Guid::parse(&guid.to_string()), Some(guid));
}

#[test]
fn references_are_ordered_and_limited() {
    let reference = |version: i32| Reference { subject: "s".to_owned(), version, name: version.to_string() };
    // Each version refers to the next, and the last one to the first.
    let ring = |last: i32| resolve(&[reference(1)], |it| Some(("".into(), vec![reference(it.version % last + 1)])));
    assert_eq!(Vec::from_iter(ring(3).unwrap().into_iter().map(|it| it.name)), ["3", "2", "1"]);
    assert_eq!(ring(1_000).unwrap().len(), 1_000);
    assert_eq!(ring(1_001), Err(ReferenceError::TooMany));
    assert_eq!(resolve(&[reference(1)], |_| None), Err(ReferenceError::Missing(reference(1))));
}
