//! Compiles the protobuf files of the admin API, without `protoc`.

use std::error::Error;
use std::path::PathBuf;

const FOLDER: &str = "vaultaire/admin/v1";

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-changed={FOLDER}");
    let out = PathBuf::from(std::env::var("OUT_DIR")?);
    let files = std::fs::read_dir(FOLDER)?.map(|entry| entry.map(|entry| entry.path()));
    let mut files = files.collect::<Result<Vec<_>, _>>()?;
    files.retain(|path| path.extension().is_some_and(|extension| extension == "proto"));
    files.sort();

    let mut compiler = protox::Compiler::new(["."])?;
    // With source info, reflection also shows the comments of the files.
    compiler.include_source_info(true).include_imports(true).open_files(files)?;
    std::fs::write(out.join("descriptors.bin"), compiler.encode_file_descriptor_set())?;
    tonic_prost_build::configure()
        // These fields are only passed on, and `Bytes` can be without a copy.
        .bytes(".vaultaire.admin.v1.CreateBackupResponse.chunk")
        .bytes(".vaultaire.admin.v1.ReadObjectResponse.chunk")
        .emit_rerun_if_changed(false)
        .compile_fds(compiler.file_descriptor_set())?;
    Ok(())
}
