//! Generates code from the .proto files with a compiler in Rust: no protoc is needed.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::PathBuf;

use prost_types::{DescriptorProto, FileDescriptorSet};

#[path = "src/redaction.rs"]
mod redaction;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let root = PathBuf::from(std::env::var("CARGO_MANIFEST_DIR")?);
    let files: Vec<PathBuf> = [
        "common",
        "access",
        "attributes",
        "audit",
        "backup",
        "backup_status",
        "changes",
        "file_locks",
        "folder_grants",
        "folder_moves",
        "link",
        "import",
        "iam",
        "import_origins",
        "access_report",
        "published",
        "readers",
        "restore",
        "restarts",
        "rollback",
        "shares",
        "website",
        "metadata",
        "login",
        "oidc",
        "admin_recovery",
        "join",
        "gateway",
        "gateway_status",
        "transfers",
        "health",
        "history",
        "machines",
        "chunk",
        "cluster",
        "command",
        "state",
        "recovery",
        "bridge",
    ]
    .iter()
    .map(|name| root.join(format!("dfs/v1/{name}.proto")))
    .collect();
    for file in &files {
        println!("cargo:rerun-if-changed={}", file.display());
    }
    let descriptors = protox::compile(&files, [&root])?;
    let out = PathBuf::from(std::env::var("OUT_DIR")?);
    std::fs::write(out.join("descriptors.bin"), prost::Message::encode_to_vec(&descriptors))?;
    std::fs::write(out.join("operations.rs"), operations(&descriptors)?)?;
    std::fs::write(out.join("arguments.rs"), arguments(&descriptors)?)?;
    let redacted = redaction::debug_impls(&descriptors, include_str!("printable-fields.txt"));
    std::fs::write(out.join("redacted.rs"), redacted.values().cloned().collect::<String>())?;
    // `skip_debug` also takes `Debug` from the enums inside of a message.
    let mut builder = tonic_prost_build::configure();
    let messages = descriptors.file.iter().flat_map(|file| &file.message_type);
    for message in messages.filter(|message| redacted.contains_key(message.name())) {
        for nested in &message.enum_type {
            let path = format!(".dfs.v1.{}.{}", message.name(), nested.name());
            builder = builder.enum_attribute(path, "#[derive(Debug)]");
        }
    }
    builder
        .bytes(".")
        // Every `AdmitRequest` has room for a heartbeat.
        .boxed(".dfs.v1.GatewayHeartbeat.traffic")
        .boxed(".dfs.v1.AdmitResponse.credentials")
        .boxed(".dfs.v1.ErrorDetail.advice")
        .boxed(".dfs.v1.PutS3Key.root_password")
        .boxed(".dfs.v1.Restriction.iam_policy")
        // Few writes are edits.
        .boxed(".dfs.v1.CommitUpload.edit")
        .boxed(".dfs.v1.PutInline.edit")
        .boxed(".dfs.v1.CopyFile.edit")
        .boxed(".dfs.v1.RenameFile.edit")
        // Only commits over REST bring their last page.
        .boxed(".dfs.v1.CommitUpload.last_page")
        // Few commands end shares, and few links have details.
        .boxed(".dfs.v1.CommandResult.ended_shares")
        .boxed(".dfs.v1.FileInfo.ended_shares")
        .boxed(".dfs.v1.Bucket.ended_shares")
        .boxed(".dfs.v1.PutLink.details")
        .codec_path("crate::codec::SizedCodec")
        // The clients and servers of the services need tonic; the messages do not.
        .client_mod_attribute(".", r#"#[cfg(feature = "grpc")]"#)
        .server_mod_attribute(".", r#"#[cfg(feature = "grpc")]"#)
        // A method that a server does not have answers `unimplemented`. So a fake in tests has only what it needs.
        // The real metadata server takes all its methods from `metadata_methods!` and cannot forget one.
        .generate_default_stubs(true)
        .skip_debug(redacted.keys().map(|name| format!(".dfs.v1.{name}")))
        .compile_fds(descriptors)?;
    Ok(())
}

/// Fields of requests that the audit log shows. No secret has such a name, and what has another name is not shown.
const SHOWN: &[&str] = &[
    "path",
    "file",
    "from",
    "to",
    "bucket",
    "prefix",
    "name",
    "user",
    "group",
    "provider",
    "subject",
    "with",
    "owner",
    "role",
    "disabled",
    "actions",
    "buckets",
    "label",
    "lifetime_ms",
    "keep_ms",
    "versioning",
    "compression",
    "object_lock",
    "lock",
    "retention",
    "legal_hold",
    "origin",
    "import_source",
    "take_over",
    "reopen",
    "imported_access_key",
    "key_prefix",
    "bypass_retention",
    "purge",
    "everywhere",
    "reset",
    "node_id",
    "upload_id",
    "file_id",
    "credential_id",
    "link_id",
    "max_uses",
    "link_policy",
    "keep_links",
    "chunk_id",
    "level",
    "generation",
    "lost",
    "member",
    "limits",
    "clear",
    "certificate",
    "fingerprint",
    "join_offer",
    "token_id",
    "setting",
    "forbidden",
    "allowed",
    "paused",
    "start_now",
    "publish",
    "root",
    "below",
    "attached",
    "managed",
    "groups",
    "policies",
    "import_entries",
    "policy_name",
    "add_names",
    "remove_names",
];

/// The services that clients call at a metadata server. All their methods have one message as the request and one as the
/// answer.
const FOR_CLIENTS: [&str; 3] = ["Metadata", "Gateway", "Login"];

/// Writes down what these services declare, for code that is the same for each of their methods: the macro
/// `metadata_methods!` and the traits `Question`, `Answer` and `Describe` (all are explained in `src/lib.rs`).
fn operations(descriptors: &FileDescriptorSet) -> Result<String, Box<dyn std::error::Error>> {
    let messages: BTreeMap<&str, bool> = descriptors
        .file
        .iter()
        .flat_map(|file| &file.message_type)
        .map(|message| (message.name(), message.field.iter().any(|field| field.name() == "position")))
        .collect();

    let (mut methods, mut questions, mut answers) = (String::new(), String::new(), BTreeMap::new());
    let services = descriptors.file.iter().flat_map(|file| &file.service);
    for service in services.filter(|service| FOR_CLIENTS.contains(&service.name())) {
        for method in &service.method {
            let (name, request, answer) =
                (method.name(), short(method.input_type()), short(method.output_type()));
            if service.name() == "Metadata" {
                writeln!(methods, "{name}, {}, {request}, {answer};", redaction::snake(name))?;
            }
            let path = format!("/dfs.v1.{}/{name}", service.name());
            writeln!(
                questions,
                "impl Question for v1::{request} {{ const PATH: &'static str = {path:?}; type Answer = v1::{answer}; }}"
            )?;
            answers.insert(answer, messages[answer]);
        }
    }
    let mut out = format!(
        "#[macro_export]\nmacro_rules! metadata_methods {{ ($then:ident) => {{ $then! {{\n{methods}}} }}; }}\n{questions}"
    );
    for (answer, has_position) in answers {
        let position = if has_position { "self.position" } else { "0" };
        writeln!(out, "impl Answer for v1::{answer} {{ fn position(&self) -> u64 {{ {position} }} }}")?;
    }
    for message in descriptors.file.iter().flat_map(|file| &file.message_type) {
        if !message.name().ends_with("Request") {
            continue;
        }
        writeln!(
            out,
            "impl Describe for v1::{} {{ fn describe(&self, about: &mut About) {{",
            message.name()
        )?;
        // Requests about buckets call the bucket `name`, and others use that for users.
        let of_bucket = message.name().contains("Bucket");
        let alone =
            message.field.iter().filter(|field| field.oneof_index.is_none() || field.proto3_optional());
        for field in alone.filter(|field| SHOWN.contains(&field.name())) {
            let name = if of_bucket && field.name() == "name" { "bucket" } else { field.name() };
            let value = match field.type_name() {
                ".dfs.v1.Role" => "v1::Role::try_from(self.role).unwrap_or_default()".to_owned(),
                ".dfs.v1.AccessSetting" => {
                    "v1::AccessSetting::try_from(self.setting).unwrap_or_default()".to_owned()
                }
                ".dfs.v1.Versioning" => {
                    "v1::Versioning::try_from(self.versioning).unwrap_or_default()".to_owned()
                }
                ".dfs.v1.Compression" if field.proto3_optional() => {
                    "self.compression.map(|_| self.compression())".to_owned()
                }
                ".dfs.v1.Compression" => "(self.compression != 0).then_some(self.compression())".to_owned(),
                ".dfs.v1.DagProfile" => {
                    "self.publish.map(|profile| v1::DagProfile::try_from(profile).unwrap_or_default())"
                        .to_owned()
                }
                _ => format!("self.{}", field.name()),
            };
            writeln!(out, "about.add({name:?}, &{value});")?;
            if name == "actions" && message.name().starts_with("Share") {
                writeln!(out, "about.add(\"access\", &dfs_types::Actions::known(self.actions));")?;
            }
        }
        writeln!(out, "let _ = about; }} }}")?;
    }
    Ok(out)
}

/// Passwords of users, which no fast hash may cover. `current` is a proof and no argument. `check_secrets` changes no result,
/// and a leader of release 1.0.0-rc.1 does not see it.
const NOT_ARGUMENTS: &[(&str, &str)] = &[
    ("AppendPageRequest", "check_secrets"),
    ("SetPasswordRequest", "password"),
    ("SetPasswordRequest", "current"),
    ("CreateApiKeyRequest", "current"),
    ("CreateS3KeyRequest", "current"),
    ("CreateS3KeyRequest", "imported_secret_key"),
    ("CreateS3KeyWithPolicyRequest", "current"),
    ("CreateS3KeyWithPolicyRequest", "imported_secret_key"),
    ("ReplaceS3KeyRequest", "imported_secret_key"),
    ("ImportIamRequest", "import_entries"),
];

/// Implements `Arguments` (`src/arguments.rs`) for all requests.
fn arguments(descriptors: &FileDescriptorSet) -> Result<String, Box<dyn std::error::Error>> {
    let all = descriptors.file.iter().flat_map(|file| &file.message_type);
    let messages: BTreeMap<&str, &DescriptorProto> = all.map(|message| (message.name(), message)).collect();
    let mut out = String::new();
    for (name, message) in messages.iter().filter(|(name, _)| name.ends_with("Request")) {
        if !message.field.iter().any(|field| field.type_name() == ".dfs.v1.Mutation") {
            writeln!(out, "impl Arguments for v1::{name} {{}}")?;
            continue;
        }
        writeln!(out, "impl Arguments for v1::{name} {{")?;
        writeln!(out, "fn arguments(&self) -> Option<(v1::Mutation, Vec<u8>)> {{")?;
        writeln!(out, "let mut rest = self.clone(); let mutation = rest.mutation.take()?;")?;
        let mut maps = String::new();
        for field in &message.field {
            let kind = short(field.type_name());
            if NOT_ARGUMENTS.contains(&(*name, field.name())) {
                writeln!(out, "rest.{} = Default::default();", field.name())?;
            } else if kind == "Edit" {
                // A leader of release 1.0.0-rc.1 does not see the seed either.
                writeln!(out, "if let Some(edit) = &mut rest.{} {{ edit.seed.clear(); }}", field.name())?;
            } else if map_entries(message).any(|entry| entry == kind) {
                write!(maps, "({}, std::mem::take(&mut rest.{})),", field.number(), field.name())?;
            } else if has_map(&messages, kind) {
                return Err(
                    format!("{name}.{}: only maps at the top of a request are sorted", field.name()).into()
                );
            }
        }
        writeln!(out, "let maps = [{maps}]; Some((mutation, canonical(&rest, &maps))) }} }}")?;
    }
    Ok(out)
}

/// The names of the types that stand for the maps of a message.
fn map_entries(message: &DescriptorProto) -> impl Iterator<Item = &str> {
    let is_entry =
        |nested: &&DescriptorProto| nested.options.as_ref().is_some_and(|options| options.map_entry());
    message.nested_type.iter().filter(is_entry).map(DescriptorProto::name)
}

/// Whether a message of this type has a map, at any depth.
fn has_map(messages: &BTreeMap<&str, &DescriptorProto>, name: &str) -> bool {
    messages.get(name).is_some_and(|message| {
        map_entries(message).next().is_some()
            || message.field.iter().any(|field| has_map(messages, short(field.type_name())))
    })
}

/// `.dfs.v1.StatRequest` -> `StatRequest`
fn short(path: &str) -> &str {
    path.rsplit('.').next().unwrap_or(path)
}
