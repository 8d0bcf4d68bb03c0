//! Tests that the .proto files keep what the last release declared. A deleted field must have its
//! number reserved, so that no later field gives it another meaning.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message;
use prost_types::{DescriptorProto, EnumDescriptorProto, FileDescriptorSet};

const RELEASED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/released-descriptors.bin");

#[derive(Default)]
struct Declarations {
    /// The definition of each message, field, enum value and method, by its name or number.
    definitions: BTreeMap<String, String>,
    /// The reserved field numbers, in the form of the keys of `definitions`.
    reserved: BTreeSet<String>,
}

impl Declarations {
    fn of(descriptors: &FileDescriptorSet) -> Self {
        let mut all = Self::default();
        for file in &descriptors.file {
            let scope = format!("{} {}", file.name(), file.package());
            all.add_types(&scope, &file.message_type, &file.enum_type);
            for service in &file.service {
                for method in &service.method {
                    let name = format!("{scope}.{}.{}", service.name(), method.name());
                    all.definitions.insert(name, format!("{method:?}"));
                }
            }
        }
        all
    }

    fn add_types(
        &mut self,
        scope: &str,
        messages: &[DescriptorProto],
        enums: &[EnumDescriptorProto],
    ) {
        for message in messages {
            let scope = format!("{scope}.{}", message.name());
            for mut field in message.field.iter().cloned() {
                // A new `oneof` or optional field shifts the indexes of the others.
                let index = field.oneof_index.take();
                let oneof = index.map(|index| message.oneof_decl[index as usize].name());
                let name = format!("{scope} field {}", field.number());
                self.definitions.insert(name, format!("{oneof:?} {field:?}"));
            }
            for number in message.reserved_range.iter().flat_map(|range| range.start()..range.end())
            {
                self.reserved.insert(format!("{scope} field {number}"));
            }
            self.add_types(&scope, &message.nested_type, &message.enum_type);
            self.definitions.insert(scope, String::new());
        }
        for enumeration in enums {
            for value in &enumeration.value {
                let name = format!("{scope}.{}.{}", enumeration.name(), value.name());
                self.definitions.insert(name, format!("{value:?}"));
            }
        }
    }

    /// What `self` has changed or lost of `released`.
    fn breaks(&self, released: &Self) -> Vec<String> {
        let changed = released.definitions.iter().filter(|(name, definition)| {
            self.definitions.get(*name) != Some(definition) && !self.reserved.contains(*name)
        });
        changed
            .map(|(name, _)| name)
            .chain(released.reserved.difference(&self.reserved))
            .cloned()
            .collect()
    }
}

fn current() -> FileDescriptorSet {
    FileDescriptorSet::decode(crate::DESCRIPTORS).unwrap()
}

/// With `RECORD_RELEASE` set, it records the current files as released.
#[test]
fn no_released_declaration_is_changed_or_removed() {
    if std::env::var_os("RECORD_RELEASE").is_some() {
        std::fs::write(RELEASED, crate::DESCRIPTORS).unwrap();
    }
    let released = FileDescriptorSet::decode(&std::fs::read(RELEASED).unwrap()[..]).unwrap();
    let released = Declarations::of(&released);
    let breaks = Declarations::of(&current()).breaks(&released);
    assert!(breaks.is_empty(), "restore or reserve these in the .proto files: {breaks:#?}");
}

#[test]
fn a_deleted_field_and_a_dropped_reservation_are_noticed() {
    let released = Declarations::of(&current());
    let mut next = current();
    let mut messages = next.file.iter_mut().flat_map(|file| &mut file.message_type);
    let anchor = messages.find(|message| message.name() == "UpdateAnchor").unwrap();
    anchor.field.remove(0);
    anchor.reserved_range.clear();
    let name = |number| format!("kvorum/v1/peer.proto kvorum.v1.UpdateAnchor field {number}");
    assert_eq!(Declarations::of(&next).breaks(&released), [name(1), name(3)]);
}
