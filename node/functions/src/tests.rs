//! Modules that misbehave. Real programs run in `tests/clients/applications`.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::sync::{Arc, Barrier};
use std::thread;

use bytes::Bytes;
use vaultaire_functions_client::call::{Call, Failure, Limits, sha256};
use wasmtime::{Engine, Module};

use crate::compiler::first_line;
use crate::sandbox::{Compile, Sandbox};

const LIMITS: Limits = Limits { memory_bytes: 1 << 20, ..Limits::MAX };

/// At 0, its memory describes a buffer of 32 KiB at 16.
fn program(body: &str) -> Vec<u8> {
    let text = format!(
        r#"(module
            (import "wasi_snapshot_preview1" "fd_read" (func $read (param i32 i32 i32 i32) (result i32)))
            (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
            (import "wasi_snapshot_preview1" "path_unlink_file" (func $unlink (param i32 i32 i32) (result i32)))
            (import "wasi_snapshot_preview1" "proc_exit" (func $exit (param i32)))
            (import "wasi_snapshot_preview1" "poll_oneoff" (func $poll (param i32 i32 i32 i32) (result i32)))
            (import "wasi_snapshot_preview1" "clock_time_get" (func $time (param i32 i64 i32) (result i32)))
            (memory (export "memory") 1)
            (table 0 funcref)
            (data (i32.const 0) "\10\00\00\00\00\80")
            (func $take (drop (call $read (i32.const 0) (i32.const 0) (i32.const 1) (i32.const 4))))
            (func $give (param i32) (drop (call $write (local.get 0) (i32.const 0) (i32.const 1) (i32.const 8))))
            (func $start (export "_start") {body}))"#
    );
    wat::parse_str(text).unwrap()
}

/// The test executable cannot serve as the compiler's child process.
fn compile_here(engine: &Engine, module: &[u8]) -> Result<Module, Failure> {
    Module::new(engine, module).map_err(|error| Failure::Invalid(first_line(&error)))
}

fn sandbox() -> Sandbox {
    Sandbox::new(1, Box::new(compile_here)).unwrap()
}

fn call(module: &[u8], limits: Limits) -> Call {
    Call::new(sha256(module), Some(Vec::new()), limits)
}

#[test]
fn a_module_is_kept_under_its_own_hash_and_calls_share_no_memory() {
    let (sandbox, echo) =
        (sandbox(), program("(call $give (i32.const 1)) (call $take) (call $give (i32.const 1))"));
    let run = |module: &[u8], input: &'static str| {
        sandbox.run(&call(&echo, LIMITS), module, input.into()).outcome
    };
    assert_eq!(run(&program(""), ""), Err(Failure::UnknownModule));
    for (module, input) in [(&echo[..], "secret"), (&[], "next")] {
        assert_eq!(run(module, input).unwrap().bytes, [&[0; 32 << 10], input.as_bytes()].concat());
    }
}

#[test]
fn whatever_a_function_does_ends_with_the_reason() {
    let sandbox = sandbox();
    for (body, reason) in [
        ("(loop (drop (memory.grow (i32.const 1))) (br 0))", "its limit of 1 MiB"),
        ("(drop (table.grow (ref.null func) (i32.const 1000000)))", "its limit of 1 MiB"),
        ("(loop (call $give (i32.const 1)) (br 0))", "wrote more than 64 MiB"),
        ("(call $start)", "call stack exhausted"),
        ("(i32.store (i32.const 0) (i32.const -1)) (call $take)", "out of bounds"),
        ("(call $take) (call $give (i32.const 2)) (call $exit (i32.const 3))", "code 3"),
        ("(call $exit (i32.const 255))", "code 255"),
        ("(call $exit (call $unlink (i32.const 3) (i32.const 16) (i32.const 1)))", "code 8"),
    ] {
        let module = program(body);
        let failure = sandbox
            .run(&call(&module, LIMITS), &module, "first\nsecond".into())
            .outcome
            .unwrap_err();
        assert!(failure.to_string().contains(reason), "{body}: {failure}");
    }
}

#[test]
fn every_outcome_has_its_standard_error() {
    let sandbox = sandbox();
    let limits = Limits { time_ms: 200, ..LIMITS };

    for (ending, expected) in [
        ("", Ok(())),
        ("(call $exit (i32.const 3))", Err(Failure::Exit { code: 3, complaint: "a".to_owned() })),
        ("(loop (br 0))", Err(Failure::Time(200))),
        ("(drop (memory.grow (i32.const 99)))", Err(Failure::Memory(1 << 20))),
    ] {
        let module = program(&format!("(call $take) (call $give (i32.const 2)) {ending}"));
        let reply = sandbox.run(&call(&module, limits), &module, "a\nb".into());

        assert_eq!(reply.outcome.map(drop), expected);
        assert_eq!(reply.stderr, b"a\nb", "{ending}");
    }
}

#[test]
fn long_standard_error_keeps_its_start_and_its_end() {
    let module = program(&"(call $take) (call $give (i32.const 2))".repeat(64));
    let input = [&b"start"[..], &vec![b'.'; (2 << 20) - 8], b"end"].concat();

    let reply = sandbox().run(&call(&module, LIMITS), &module, input.into());
    let text = String::from_utf8(reply.stderr).unwrap();

    assert!(text.starts_with("start") && text.ends_with("end"));
    assert!(text.contains("[1048576 bytes omitted]"));
    assert!(text.len() < (1 << 20) + 100);
}

#[test]
fn a_sleep_advances_the_clock_and_does_not_wait() {
    const YEAR_NS: u64 = 365 * 86_400 * 1_000_000_000;
    let module = program(&format!(
        "(i32.store (i32.const 80) (i32.const 1))
         (i64.store (i32.const 88) (i64.const {YEAR_NS}))
         (drop (call $poll (i32.const 64) (i32.const 128) (i32.const 1) (i32.const 8)))
         (drop (call $time (i32.const 1) (i64.const 0) (i32.const 16)))
         (call $give (i32.const 1))"
    ));

    let output = sandbox().run(&call(&module, LIMITS), &module, Bytes::new()).outcome.unwrap();
    let time_ns = u64::from_le_bytes(*output.bytes.first_chunk().unwrap());
    assert!((YEAR_NS..2 * YEAR_NS).contains(&time_ns), "{time_ns}");
}

#[test]
fn what_is_no_program_is_refused_before_it_runs() {
    let sandbox = sandbox();
    let of_browser = r#"(module (import "env" "fetch" (func)) (memory (export "memory") 1) (func (export "_start")))"#;
    for (module, reason) in [
        (Vec::new(), "not compiled"),
        (program("")[..12].to_vec(), "unexpected end"),
        (wat::parse_str("(module)").unwrap(), "`_start`"),
        (wat::parse_str(of_browser).unwrap(), "env::fetch"),
    ] {
        let failure = sandbox
            .run(&Call { arguments: None, ..call(&module, LIMITS) }, &module, Bytes::new())
            .outcome
            .unwrap_err();
        assert!(matches!(&failure, Failure::Invalid(why) if why.contains(reason)), "{failure}");
    }
}

#[test]
fn a_slow_compilation_delays_only_other_compilations() {
    let [compiled, slow, other] = ["", "(nop)", "(nop) (nop)"].map(program);
    let barrier = Arc::new(Barrier::new(2));
    let in_compiler = Arc::clone(&barrier);
    let slow_hash = sha256(&slow);
    let compile: Compile = Box::new(move |engine, module| {
        if sha256(module) == slow_hash {
            in_compiler.wait();
            in_compiler.wait();
        }
        compile_here(engine, module)
    });
    let sandbox = Sandbox::new(1, compile).unwrap();
    let run =
        |module: &[u8]| sandbox.run(&call(module, LIMITS), module, Bytes::new()).outcome.map(drop);
    run(&compiled).unwrap();

    thread::scope(|scope| {
        scope.spawn(|| run(&slow).unwrap());
        barrier.wait();
        let outcomes = [run(&compiled), run(&other)];
        barrier.wait();
        assert_eq!(outcomes, [Ok(()), Err(Failure::Busy)]);
    });
}
