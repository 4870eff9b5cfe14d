//! Reads WebAssembly modules: functions, and the tiering rules of `--policy`.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use std::sync::Arc;

use vaultaire_cluster::error::Error;
use vaultaire_data::functions::calls::PlacementRule;
use vaultaire_functions_client::call::{Call, Limits, MODULE_BYTES_MAX, sha256};
use vaultaire_learner::policies::own_rule::RuleProgram;
use vaultaire_proto::row::function::PLACEMENT;
use vaultaire_runtime::admin;
use vaultaire_runtime::grpc::names::BUCKETS;

/// The request that installs a module as a bucket's tiering policy.
pub fn rule_request(bucket: &str, module: &Path) -> Result<admin::PutFunctionRequest, Error> {
    put_request(bucket, limited(PLACEMENT, Limits::DEFAULT), module)
}

/// Loads a tiering rule to run locally. It is tested at once, since the access log may take long to read.
pub fn local_rule(path: &Path) -> Result<Arc<dyn RuleProgram>, Error> {
    let module = read_module(path)?;
    let call = Call::new(sha256(&module), Some(Vec::new()), Limits::DEFAULT);
    let rule =
        PlacementRule { runner: Arc::default(), call, module: Ok(module.into()), counted_in: None };
    rule.run(&[]).map_err(|why| Error::Unmet(format!("{}: {why}", path.display())))?;
    Ok(Arc::new(rule))
}

pub fn put_request(
    bucket: &str,
    function: admin::Function,
    module: &Path,
) -> Result<admin::PutFunctionRequest, Error> {
    Ok(admin::PutFunctionRequest {
        bucket: format!("{BUCKETS}{bucket}"),
        function: Some(function),
        module: read_module(module)?,
    })
}

pub fn read_module(path: &Path) -> Result<Vec<u8>, Error> {
    File::open(path)
        .and_then(|file| read_up_to(file, MODULE_BYTES_MAX))
        .map_err(|source| Error::file("read", path, source))
}

pub fn read_up_to(from: impl Read, bytes_max: usize) -> io::Result<Vec<u8>> {
    let mut read = Vec::new();
    match from.take(bytes_max as u64 + 1).read_to_end(&mut read)? > bytes_max {
        true => {
            Err(io::Error::other(format!("the size exceeds the limit of {} MiB", bytes_max >> 20)))
        }
        false => Ok(read),
    }
}

pub fn limited(name: &str, Limits { memory_bytes, time_ms }: Limits) -> admin::Function {
    admin::Function {
        name: name.to_owned(),
        memory_bytes_max: memory_bytes,
        time_ms_max: time_ms,
        ..admin::Function::default()
    }
}
