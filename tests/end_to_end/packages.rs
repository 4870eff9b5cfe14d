//! The packages for operators: what is in them serves without the repository.

use std::path::Path;
use std::process::Command;

use vaultaire_tests::process::Process;
use vaultaire_tests::server::binary;

#[test]
fn a_package_has_all_its_files_and_its_program_serves() {
    let folder = tempfile::tempdir().expect("a temporary directory can be made");
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/package");
    let mut package = Command::new(script);
    // Compressing a test build with xz takes minutes.
    package.env("DPKG_DEB_COMPRESSOR_TYPE", "none");
    let packed = package.args([folder.path(), binary()]).output().expect("bash");
    assert!(packed.status.success(), "{}", String::from_utf8_lossy(&packed.stderr));
    let entries = std::fs::read_dir(folder.path()).expect("a folder");
    let archive = entries
        .map(|entry| entry.expect("an entry").path())
        .find(|path| path.extension().is_some_and(|extension| extension == "gz"))
        .expect("an archive");
    let root = folder.path().join("root");
    std::fs::create_dir(&root).expect("a folder can be made");
    let mut unpack = Command::new("tar");
    unpack.arg("-xzf").arg(archive).args(["--strip-components=1", "-C"]).arg(&root);
    assert!(unpack.status().expect("tar").success());

    let size = |name: &str| std::fs::metadata(root.join(name)).map_or(0, |file| file.len());
    for name in [
        "etc/vaultaire/vaultaire.toml",
        "lib/systemd/system/vaultaire.service",
        "lib/systemd/system/vaultaire-functions.service",
        "usr/bin/vaultaire-functions",
        "usr/share/man/man1/vaultaire.1.gz",
        "usr/share/man/man1/vaultaire-cluster-join.1.gz",
        "usr/share/bash-completion/completions/vaultaire",
    ] {
        assert!(size(name) > 100, "{name}");
    }
    let unit = std::fs::read_to_string(root.join("lib/systemd/system/vaultaire.service"));
    assert!(unit.expect("a unit").contains("ExecStart=/usr/bin/vaultaire server"));

    let mut program = Command::new(root.join("usr/bin/vaultaire"));
    program
        .env_clear()
        .current_dir("/")
        .args(["--json", "dev", "--data-dir"])
        .arg(root.join("data"));
    for port in ["--s3-addr", "--admin-addr", "--http-addr"] {
        program.args([port, "127.0.0.1:0"]);
    }
    let mut node = Process::start(program, &folder.path().join("log"));
    assert!(node.ready("s3_url").starts_with("http://127.0.0.1:"));
    assert!(node.stop().success());
}
