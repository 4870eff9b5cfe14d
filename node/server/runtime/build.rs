//! Compiles the protobuf files of the admin API, without `protoc`.

use std::error::Error;
use std::path::PathBuf;

use prost_build::{Service, ServiceGenerator};

/// The files stay beside the server's crates, where the manual tells clients to find them.
const ROOT: &str = "..";
const FOLDER: &str = "../vaultaire/admin/v1";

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
    prost_build::Config::new()
        // These fields are only passed on, and `Bytes` can be without a copy.
        .bytes([
            ".vaultaire.admin.v1.CreateBackupResponse.chunk",
            ".vaultaire.admin.v1.ReadObjectResponse.chunk",
        ])
        .service_generator(Box::new(Methods::default()))
        .compile_fds(compiler.file_descriptor_set())?;
    Ok(())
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
