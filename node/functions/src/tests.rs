//! Modules that misbehave. Real programs run in `tests/clients/applications`.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use vaultaire_functions_client::call::{Call, Failure, Limits, sha256};

use crate::sandbox::Sandbox;

const LIMITS: Limits = Limits { memory_bytes: 1 << 20, ..Limits::MAX };

/// At 0, its memory describes a buffer of 32 KiB at 16.
fn program(body: &str) -> Vec<u8> {
    let text = format!(
        r#"(module
            (import "wasi_snapshot_preview1" "fd_read" (func $read (param i32 i32 i32 i32) (result i32)))
            (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
            (import "wasi_snapshot_preview1" "path_unlink_file" (func $unlink (param i32 i32 i32) (result i32)))
            (import "wasi_snapshot_preview1" "proc_exit" (func $exit (param i32)))
            (memory (export "memory") 1)
            (table 0 funcref)
            (data (i32.const 0) "\10\00\00\00\00\80")
            (func $take (drop (call $read (i32.const 0) (i32.const 0) (i32.const 1) (i32.const 4))))
            (func $give (param i32) (drop (call $write (local.get 0) (i32.const 0) (i32.const 1) (i32.const 8))))
            (func $start (export "_start") {body}))"#
    );
    wat::parse_str(text).unwrap()
}

fn call(module: &[u8], limits: Limits) -> Call {
    Call { sha256: sha256(module), arguments: Some(Vec::new()), limits }
}

#[test]
fn a_module_is_kept_under_its_own_hash_and_calls_share_no_memory() {
    let (sandbox, echo) = (
        Sandbox::new().unwrap(),
        program("(call $give (i32.const 1)) (call $take) (call $give (i32.const 1))"),
    );
    let run = |module: &[u8], input: &str| sandbox.run(&call(&echo, LIMITS), module, input.into());
    assert_eq!(run(&program(""), ""), Err(Failure::UnknownModule));
    for (module, input) in [(&echo[..], "secret"), (&[], "next")] {
        assert_eq!(run(module, input).unwrap(), [&[0; 32 << 10], input.as_bytes()].concat());
    }
}

#[test]
fn whatever_a_function_does_ends_with_the_reason() {
    let sandbox = Sandbox::new().unwrap();
    for (body, reason) in [
        ("(loop (drop (memory.grow (i32.const 1))) (br 0))", "its limit of 1 MiB"),
        ("(drop (table.grow (ref.null func) (i32.const 1000000)))", "its limit of 1 MiB"),
        ("(loop (call $give (i32.const 1)) (br 0))", "wrote more than 64 MiB"),
        ("(call $start)", "call stack exhausted"),
        ("(i32.store (i32.const 0) (i32.const -1)) (call $take)", "out of bounds"),
        ("(call $take) (call $give (i32.const 2)) (call $exit (i32.const 3))", "code 3: \"first\""),
        ("(call $exit (call $unlink (i32.const 3) (i32.const 16) (i32.const 1)))", "code 52"),
    ] {
        let module = program(body);
        let failure =
            sandbox.run(&call(&module, LIMITS), &module, "first\nsecond".into()).unwrap_err();
        assert!(failure.to_string().contains(reason), "{body}: {failure}");
    }
    let endless = program("(loop (call $give (i32.const 2)) (br 0))");
    assert_eq!(
        sandbox.run(&call(&endless, Limits { time_ms: 30, ..LIMITS }), &endless, Vec::new()),
        Err(Failure::Time(30))
    );
}

#[test]
fn what_is_no_program_is_refused_before_it_runs() {
    let sandbox = Sandbox::new().unwrap();
    let of_browser = r#"(module (import "env" "fetch" (func)) (memory (export "memory") 1) (func (export "_start")))"#;
    for (module, reason) in [
        (Vec::new(), "not compiled"),
        (program("")[..40].to_vec(), "unexpected end"),
        (wat::parse_str("(module)").unwrap(), "`_start`"),
        (wat::parse_str(of_browser).unwrap(), "env::fetch"),
    ] {
        let failure = sandbox
            .run(&Call { arguments: None, ..call(&module, LIMITS) }, &module, Vec::new())
            .unwrap_err();
        assert!(matches!(&failure, Failure::Invalid(why) if why.contains(reason)), "{failure}");
    }
}
