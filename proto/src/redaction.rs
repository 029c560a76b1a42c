//! Writes `Debug` for the messages that may hold a secret. `build.rs` runs this, and the crate compiles it only to test it.
//!
//! Text and bytes count as secret unless `printable-fields.txt` names the field. So a field that nobody has thought about
//! stays out of logs and panics.

use std::collections::{BTreeMap, BTreeSet};

use prost_types::field_descriptor_proto::Type;
use prost_types::{DescriptorProto, FieldDescriptorProto, FileDescriptorSet};

/// The entries of `printable-fields.txt`: a type and a name.
struct PrintableFields<'a>(BTreeSet<(&'a str, &'a str)>);

impl<'a> PrintableFields<'a> {
    fn parse(list: &'a str) -> Self {
        let lines =
            list.lines().filter(|line| !line.starts_with('#')).filter_map(|line| line.split_once(' '));
        Self(lines.flat_map(|(kind, names)| names.split_whitespace().map(move |name| (kind, name))).collect())
    }

    fn has(&self, message: &DescriptorProto, field: &FieldDescriptorProto) -> bool {
        let name = field.name();
        let is_listed = |kind: Type| {
            let kind = match kind {
                Type::String => "string",
                Type::Bytes if name.ends_with("_id") || name.ends_with("_ids") => return true,
                Type::Bytes => "bytes",
                // A message inside this one has a `Debug` of its own.
                _ => return true,
            };
            self.0.contains(&(kind, name)) || self.0.contains(&(kind, &format!("{}.{name}", message.name())))
        };
        // A map is a list of nested messages with a key and a value.
        let nested = format!(".dfs.v1.{}.", message.name());
        let nested = field.type_name().strip_prefix(&nested);
        match message.nested_type.iter().find(|entry| Some(entry.name()) == nested) {
            Some(entry) => entry.field.iter().all(|part| is_listed(part.r#type())),
            None => is_listed(field.r#type()),
        }
    }
}

/// The code for each message that has a field which is not in `printable`, by the message's name. The others derive `Debug`.
pub fn debug_impls(descriptors: &FileDescriptorSet, printable: &str) -> BTreeMap<String, String> {
    let printable = PrintableFields::parse(printable);
    let messages = descriptors.file.iter().flat_map(|file| &file.message_type);
    messages
        .filter(|message| message.field.iter().any(|field| !printable.has(message, field)))
        .map(|message| (message.name().to_owned(), debug_of_message(message, &printable)))
        .collect()
}

fn debug_of_message(message: &DescriptorProto, printable: &PrintableFields<'_>) -> String {
    let oneof_of = |field: &FieldDescriptorProto| field.oneof_index.filter(|_| !field.proto3_optional());
    let shown =
        message.field.iter().filter(|field| oneof_of(field).is_none() && printable.has(message, field));
    let mut shown: Vec<&str> = shown.map(FieldDescriptorProto::name).collect();
    let mut code = String::new();
    for (index, oneof) in (0..).zip(&message.oneof_decl) {
        let arm = |field: &FieldDescriptorProto| {
            let variant = upper_camel(field.name());
            match printable.has(message, field) {
                true => {
                    format!("Self::{variant}(value) => f.debug_tuple({variant:?}).field(value).finish(),")
                }
                false => format!("Self::{variant}(_) => f.debug_tuple({variant:?}).finish_non_exhaustive(),"),
            }
        };
        let arms: String =
            message.field.iter().filter(|field| oneof_of(field) == Some(index)).map(arm).collect();
        if !arms.is_empty() {
            let path = format!("{}::{}", snake(message.name()), upper_camel(oneof.name()));
            code += &debug_impl(&path, &format!("match self {{ {arms} }}"));
            shown.push(oneof.name());
        }
    }
    let fields: String =
        shown.iter().map(|name| [".field(\"", name, "\", &self.r#", name, ")"].concat()).collect();
    let body = format!("f.debug_struct({:?}){fields}.finish_non_exhaustive()", message.name());
    code + &debug_impl(message.name(), &body)
}

fn debug_impl(path: &str, body: &str) -> String {
    format!(
        "impl std::fmt::Debug for {path} {{ \
         fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {{ {body} }} }}\n"
    )
}

/// `open_read` -> `OpenRead`
fn upper_camel(name: &str) -> String {
    name.split('_').map(|word| word[..1].to_uppercase() + &word[1..]).collect()
}

/// `OpenRead` -> `open_read`
pub fn snake(name: &str) -> String {
    let mut out = String::new();
    for letter in name.chars() {
        if letter.is_uppercase() && !out.is_empty() {
            out.push('_');
        }
        out.extend(letter.to_lowercase());
    }
    out
}

#[cfg(test)]
mod tests {
    use prost_types::FileDescriptorProto;

    use super::*;
    use crate::v1;

    #[test]
    fn a_new_message_prints_only_the_fields_that_are_known_to_be_harmless() {
        let field = |name: &str, kind: Type| FieldDescriptorProto {
            name: Some(name.into()),
            r#type: Some(kind.into()),
            ..Default::default()
        };
        let field = vec![
            field("path", Type::String),
            field("size", Type::Uint64),
            field("file_id", Type::Bytes),
            field("passphrase", Type::String),
            field("key", Type::Bytes),
        ];
        let message = DescriptorProto { name: Some("Unlock".into()), field, ..Default::default() };
        let file = vec![FileDescriptorProto { message_type: vec![message], ..Default::default() }];
        let code =
            &debug_impls(&FileDescriptorSet { file }, include_str!("../printable-fields.txt"))["Unlock"];
        let prints = |name: &str| code.contains(&format!("self.r#{name})"));
        assert_eq!(
            ["path", "size", "file_id", "passphrase", "key"].map(prints),
            [true, true, true, false, false]
        );
    }

    /// The list of secret messages lacked these.
    #[test]
    fn grants_tokens_and_headers_are_not_printed() {
        let secret = || bytes::Bytes::from_static(b"hunter2");
        let header = v1::PutHeader { grant: secret(), sealed_length: 77, ..Default::default() };
        let printed = format!(
            "{:?}",
            (
                v1::PutRequest { part: Some(v1::put_request::Part::Header(header)) },
                v1::put_request::Part::Data(secret()),
                v1::OpenReadRequest { read_token: secret(), ..Default::default() },
                v1::RequestHeader { name: "x-amz-security-token".into(), value: "hunter2".into() },
                v1::PageChunk { secret: secret(), ..Default::default() },
            )
        );
        assert!(!printed.contains("hunter2") && printed.contains("sealed_length: 77"), "{printed}");
    }
}
