//! What holds for any input. The fuzz target checks this too.

use std::ops::ControlFlow;

use kvorum_rdb::{Element, Encoder, Error, Item, Kind, Outcome, Payload, Reader, Writer};

const ELEMENT_BYTES: usize = 300;

/// Reads all values, and checks that each survives being written.
pub(crate) fn check_file(file: &[u8]) -> Result<(), Error> {
    let mut reader = Reader::new(file)?;
    while let Some(item) = reader.next_item()? {
        let Item::Key { kind, .. } = item else { continue };
        let mut elements = Vec::new();
        let outcome = reader.read_value(ELEMENT_BYTES, |element| {
            if let Element::Member(name) | Element::Field { name, .. } = &element {
                assert!(name.len() <= ELEMENT_BYTES);
            }
            elements.push(element);
            ControlFlow::Continue(())
        })?;
        // Groups that share a name are merged, so their pending entries may collide.
        let groups = elements.iter().filter(|element| matches!(element, Element::Group { .. }));
        if outcome == Outcome::Complete && groups.count() <= 1 {
            let first = payload_of(kind, elements);
            let again = elements_of(&first).expect("a written value can be read");
            assert_eq!(payload_of(kind, again).len(), first.len());
        }
    }
    Ok(())
}

pub(crate) fn payload_of(kind: Kind, elements: Vec<Element>) -> Vec<u8> {
    let mut body = Vec::new();
    let mut encoder = Encoder::new(kind);
    for element in elements {
        encoder.push(element, &mut body);
    }
    let mut writer = Writer::payload(encoder.finish(&mut body));
    writer.body(&body);
    writer.finish()
}

pub(crate) fn elements_of(payload: &[u8]) -> Result<Vec<Element>, Error> {
    let mut elements = Vec::new();
    let outcome = Payload::parse(payload)?.read(1 << 20, |element| {
        elements.push(element);
        ControlFlow::Continue(())
    })?;
    assert_eq!(outcome, Outcome::Complete);
    Ok(elements)
}
