//! `vaultaire bucket function`: programs in WebAssembly that change what clients read, or choose tiers.

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytesize::ByteSize;
use serde_json::{Value, json};
use vaultaire_cluster::error::Error;
use vaultaire_data::functions::raw_input_warning;
use vaultaire_functions_client::call::{Call, DATA_BYTES_MAX, Limits, Reply, sha256};
use vaultaire_functions_client::client::Runner;
use vaultaire_proto::row::function::PLACEMENT;
use vaultaire_runtime::admin;
use vaultaire_runtime::config::gc::millis;
use vaultaire_runtime::grpc::names::BUCKETS;

use crate::arguments::functions::limited;
use crate::arguments::functions::{put_request, read_module, read_up_to};
use crate::client::NodeArgs;
use crate::output::{Output, bytes, table};

/// Enough of a hash to tell modules apart.
const SHOWN_DIGITS: usize = 12;

#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Run a module locally, from stdin to stdout, as a node would run it.
    Test {
        module: PathBuf,
        arguments: Vec<String>,
        #[command(flatten)]
        object: ObjectArgs,
        #[command(flatten)]
        limits: LimitArgs,
    },
    /// Create or replace a function. Clients invoke it with ?x-function=NAME,ARGUMENT.
    Put {
        /// The function name. A function named `placement` is the bucket's tiering policy.
        name: String,
        module: PathBuf,
        /// The bucket that the function belongs to.
        #[arg(long)]
        bucket: String,
        /// The content type of the output [default: that of the object].
        #[arg(long = "type", value_name = "TYPE")]
        content_type: Option<String>,
        /// Allow anonymous clients to invoke the function with these arguments, or '' for none
        /// (repeatable).
        #[arg(long, value_name = "ARGUMENTS")]
        public: Vec<String>,
        /// The input for objects that have a Content-Encoding [default: decoded; an unchanged
        /// module keeps its setting].
        #[arg(long)]
        input: Option<Input>,
        #[command(flatten)]
        limits: LimitArgs,
    },
    /// Set whether a function receives decoded or raw input for objects with a Content-Encoding.
    SetInput {
        name: String,
        input: Input,
        /// The bucket that the function belongs to.
        #[arg(long)]
        bucket: String,
    },
    /// List the functions of a bucket.
    List {
        /// The bucket that the function belongs to.
        #[arg(long)]
        bucket: String,
    },
    /// Delete a function.
    Delete {
        name: String,
        /// The bucket that the function belongs to.
        #[arg(long)]
        bucket: String,
    },
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub enum Input {
    /// The content after gzip, deflate or zstd is removed. Other encodings are refused.
    Decoded,
    /// The bytes as they were uploaded.
    Raw,
}

impl From<Input> for admin::FunctionInput {
    fn from(input: Input) -> Self {
        match input {
            Input::Decoded => Self::Decoded,
            Input::Raw => Self::Raw,
        }
    }
}

#[derive(Debug, clap::Args)]
pub struct ObjectArgs {
    /// The value of VAULTAIRE_BUCKET in the function's environment.
    #[arg(long)]
    bucket: Option<String>,
    /// The value of VAULTAIRE_KEY in the function's environment.
    #[arg(long)]
    key: Option<String>,
    /// The value of VAULTAIRE_CONTENT_TYPE in the function's environment.
    #[arg(long, value_name = "TYPE")]
    content_type: Option<String>,
}

#[derive(Debug, clap::Args)]
pub struct LimitArgs {
    /// The memory limit per invocation [default: 256MiB].
    #[arg(long)]
    memory: Option<ByteSize>,
    /// The CPU time limit per invocation [default: 5s].
    #[arg(long, value_parser = humantime::parse_duration)]
    time: Option<Duration>,
}

impl From<LimitArgs> for Limits {
    fn from(LimitArgs { memory, time }: LimitArgs) -> Self {
        Self {
            memory_bytes: memory.map_or(Self::DEFAULT.memory_bytes, |size| size.as_u64()),
            time_ms: time.map_or(Self::DEFAULT.time_ms, millis),
        }
    }
}

pub async fn run(
    NodeArgs { command, target }: NodeArgs<Command>,
    output: Output,
) -> Result<(), Error> {
    match command {
        Command::Test { module, arguments, object, limits } => {
            test(&module, arguments, &object, limits.into())
        }
        Command::Put { name, module, bucket, content_type, public, input, limits } => {
            let function = admin::Function {
                content_type: content_type.unwrap_or_default(),
                public_arguments: public,
                input: input.map(admin::FunctionInput::from).unwrap_or_default().into(),
                ..limited(&name, limits.into())
            };
            let request = put_request(&bucket, function, &module)?;
            let function =
                target.connect().await?.call(request).await?.function.unwrap_or_default();
            output.print(&to_json(&function), || match name.as_str() {
                PLACEMENT => format!(
                    "tiering for {bucket} now uses this policy; see `vaultaire tier bucket {bucket}`"
                ),
                _ if function.input() == admin::FunctionInput::Unspecified => {
                    format!("warning: {}", raw_input_warning(&bucket, &name))
                }
                _ => format!("clients that can read an object of {bucket} can add ?x-function={name}"),
            })
        }
        Command::SetInput { name, input, bucket } => {
            let input = admin::FunctionInput::from(input);
            let request = admin::SetFunctionInputRequest {
                bucket: format!("{BUCKETS}{bucket}"),
                name: name.clone(),
                input: input.into(),
            };
            target.connect().await?.call(request).await?;

            let input = input_name(input);
            output.print(&json!({ "name": name, "input": input }), || {
                format!("function {name} reads {input} input")
            })
        }
        Command::List { bucket } => {
            let request = admin::ListFunctionsRequest { bucket: format!("{BUCKETS}{bucket}") };
            let functions = target.connect().await?.call(request).await?.functions;
            let value = json!({ "functions": functions.iter().map(to_json).collect::<Vec<_>>() });
            output.print(&value, || {
                table(
                    &["NAME", "SHA-256", "TYPE", "MEMORY", "TIME", "PUBLIC", "INPUT"],
                    functions.iter().map(row),
                )
            })
        }
        Command::Delete { name, bucket } => {
            let request = admin::DeleteFunctionRequest {
                bucket: format!("{BUCKETS}{bucket}"),
                name: name.clone(),
            };
            target.connect().await?.call(request).await?;
            output.print(&json!({ "deleted": name }), || format!("deleted function {name}"))
        }
    }
}

fn test(
    path: &Path,
    arguments: Vec<String>,
    object: &ObjectArgs,
    limits: Limits,
) -> Result<(), Error> {
    let module = read_module(path)?;
    let input = read_up_to(io::stdin(), DATA_BYTES_MAX)
        .map_err(|error| Error::Usage(format!("standard input: {error}")))?;
    let call = Call::new(sha256(&module), Some(arguments), limits).on_object(
        object.bucket.as_deref().unwrap_or_default(),
        object.key.as_deref().unwrap_or_default(),
        object.content_type.as_deref().unwrap_or_default(),
    );

    let Reply { outcome, mut stderr } = Runner::default().call(&call, Some(&module), &input);
    if outcome.is_err() && stderr.last().is_some_and(|last| *last != b'\n') {
        stderr.push(b'\n');
    }
    io::stderr().write_all(&stderr).map_err(|error| Error::engine("stderr", error))?;

    let result =
        outcome.map_err(|failure| Error::Unmet(format!("{}: {failure}", path.display())))?;
    io::stdout()
        .write_all(&result.bytes)
        .and_then(|()| io::stdout().flush())
        .map_err(|error| Error::engine("stdout", error))
}

fn input_name(input: admin::FunctionInput) -> &'static str {
    match input {
        admin::FunctionInput::Unspecified => "unspecified",
        admin::FunctionInput::Decoded => "decoded",
        admin::FunctionInput::Raw => "raw",
    }
}

fn to_json(function: &admin::Function) -> Value {
    json!({
        "name": function.name,
        "sha256": function.sha256,
        "content_type": function.content_type,
        "memory_bytes_max": function.memory_bytes_max,
        "time_ms_max": function.time_ms_max,
        "public_arguments": function.public_arguments,
        "input": input_name(function.input()),
    })
}

fn row(function: &admin::Function) -> Vec<String> {
    let public: Vec<String> =
        function.public_arguments.iter().map(|arguments| format!("{arguments:?}")).collect();
    vec![
        function.name.clone(),
        function.sha256.chars().take(SHOWN_DIGITS).collect(),
        function.content_type.clone(),
        bytes(function.memory_bytes_max),
        humantime::format_duration(Duration::from_millis(function.time_ms_max)).to_string(),
        public.join(" "),
        input_name(function.input()).to_owned(),
    ]
}
