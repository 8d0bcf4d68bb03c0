//! Tests that the .proto files only add to the released descriptors.

use std::collections::BTreeSet;

use prost::Message;
use prost_types::{DescriptorProto, EnumDescriptorProto, FileDescriptorSet};

/// One line for each message, field, enum value and method.
#[derive(Default)]
struct Declarations(BTreeSet<String>);

impl Declarations {
    fn of(descriptors: &[u8]) -> BTreeSet<String> {
        let mut all = Self::default();
        for file in FileDescriptorSet::decode(descriptors).unwrap().file {
            let scope = format!("{} {}", file.name(), file.package());
            all.add_types(&scope, &file.message_type, &file.enum_type);
            for service in &file.service {
                for method in &service.method {
                    all.0.insert(format!("{scope}.{} {method:?}", service.name()));
                }
            }
        }
        all.0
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
                self.0.insert(format!("{scope} {oneof:?} {field:?}"));
            }
            self.add_types(&scope, &message.nested_type, &message.enum_type);
            self.0.insert(scope);
        }
        for enumeration in enums {
            for value in &enumeration.value {
                self.0.insert(format!("{scope}.{} {value:?}", enumeration.name()));
            }
        }
    }
}

#[test]
fn no_released_declaration_is_changed_or_removed() {
    let released = Declarations::of(include_bytes!("../released/descriptors.bin"));
    let current = Declarations::of(crate::DESCRIPTORS);
    let lost: Vec<_> = released.difference(&current).collect();
    assert!(lost.is_empty(), "restore these in the .proto files: {lost:#?}");
}
