//! Compiles the protobuf files of the admin API, without `protoc`.

use std::collections::BTreeMap;
use std::error::Error;
use std::path::PathBuf;

use prost_build::{Service, ServiceGenerator};
use protox::prost_reflect::{DescriptorPool, FieldDescriptor, Kind};

/// The files stay beside the server's crates, where the manual tells clients to find them.
const ROOT: &str = "..";
const FOLDER: &str = "../vaultaire/admin/v1";

/// The released names of fields, and the manual's words under which the code knows them. Clients,
/// reflection and the audit log see the released names. `src/admin.rs` does the same for types.
const FIELD_NAMES: [(&str, &str); 11] = [
    ("custody", "migration"),
    ("deviations", "pending_write_backs"),
    ("origin", "source_bucket"),
    ("parked", "failed"),
    ("remnants", "stale_objects"),
    ("reunite", "relinks"),
    ("sealed_key", "encrypted_key"),
    ("sealed_token", "encrypted_token"),
    ("spared_bytes", "compression_saved_bytes"),
    ("spread", "failure_domain"),
    ("strays", "out_of_band_writes"),
];

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-changed={FOLDER}");
    let out = PathBuf::from(std::env::var("OUT_DIR")?);
    let files = std::fs::read_dir(FOLDER)?.map(|entry| entry.map(|entry| entry.path()));
    let mut files = files.collect::<Result<Vec<_>, _>>()?;
    files.retain(|path| path.extension().is_some_and(|extension| extension == "proto"));
    files.sort();

    let mut compiler = protox::Compiler::new([ROOT])?;
    // With source info, reflection also shows the comments of the files.
    compiler.include_source_info(true).include_imports(true).open_files(files)?;
    std::fs::write(out.join("descriptors.bin"), compiler.encode_file_descriptor_set())?;
    std::fs::write(out.join("details.rs"), details(&compiler.descriptor_pool()))?;

    let mut descriptors = compiler.file_descriptor_set();
    let mut messages =
        Vec::from_iter(descriptors.file.iter_mut().flat_map(|file| &mut file.message_type));
    while let Some(message) = messages.pop() {
        for field in &mut message.field {
            field.name = Some(name_in_code(field.name()).to_owned());
        }
        messages.extend(&mut message.nested_type);
    }

    prost_build::Config::new()
        // These fields are only passed on, and `Bytes` can be without a copy.
        .bytes([
            ".vaultaire.admin.v1.CreateBackupResponse.chunk",
            ".vaultaire.admin.v1.ReadObjectResponse.chunk",
        ])
        .service_generator(Box::new(Methods::default()))
        .compile_fds(descriptors)?;
    Ok(())
}

fn name_in_code(field: &str) -> &str {
    FIELD_NAMES.iter().find(|(released, _)| *released == field).map_or(field, |(_, name)| name)
}

/// Implements `Details` for every request, and for the messages in it.
fn details(pool: &DescriptorPool) -> String {
    let mut pending = Vec::new();
    for service in pool.services() {
        pending.extend(service.methods().map(|method| method.input()));
    }

    let mut implementations = BTreeMap::new();
    while let Some(message) = pending.pop() {
        let name = message.name();
        let fields: String = message.fields().filter_map(|field| field_details(&field)).collect();
        let code = format!(
            "impl crate::grpc::details::Details for {name} {{ fn details(&self, _: &str) -> serde_json::Value {{ crate::grpc::details::of_fields(vec![{fields}]) }} }}\n"
        );

        if implementations.insert(name.to_owned(), code).is_none() {
            pending.extend(message.fields().filter_map(|field| field.kind().as_message().cloned()));
        }
    }
    implementations.into_values().collect()
}

/// `None` for the fields that do not describe the change.
fn field_details(field: &FieldDescriptor) -> Option<String> {
    let name = field.name();
    if ["request_id", "validate_only"].contains(&name) {
        return None;
    }

    let member = name_in_code(name);
    let value = match field.kind() {
        Kind::String | Kind::Bytes | Kind::Message(_) => {
            format!("self.r#{member}.details({name:?})")
        }
        Kind::Enum(_) => format!("self.r#{member}().as_str_name().into()"),
        _ => format!("self.r#{member}.clone().into()"),
    };
    Some(format!("({name:?}, {value}),"))
}

/// Gives each request the path and the answer of its method, and lists the paths of all methods.
#[derive(Default)]
struct Methods {
    paths: String,
}

impl ServiceGenerator for Methods {
    fn generate(&mut self, service: Service, code: &mut String) {
        for method in service.methods {
            assert!(!method.client_streaming, "{} must take one message", method.proto_name);
            let path = format!("/{}.{}/{}", service.package, service.proto_name, method.proto_name);
            let (request, mut answer) = (method.input_type, method.output_type);
            if method.server_streaming {
                answer = format!("crate::grpc::method::Answers<{answer}>");
            }
            *code += &format!(
                "impl crate::grpc::method::Method for {request} {{ const PATH: &'static str = {path:?}; type Answer = {answer}; }}"
            );
            self.paths += &format!("{path:?},");
        }
    }

    fn finalize_package(&mut self, _package: &str, code: &mut String) {
        *code += &format!("pub const PATHS: &[&str] = &[{}];", self.paths);
    }
}
