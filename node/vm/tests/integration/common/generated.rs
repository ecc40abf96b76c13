//! Generated contracts.

use arbitrary::Unstructured;
use wasm_smith::{Config, Module};

use super::assemble;

/// Generates a valid module with the exports of [`super::contract`]. Modules with an even seed do not trap.
pub fn generated(seed: u64) -> Vec<u8> {
    let exports = r#"(module (memory (export "memory") 1) (func (export "get")) (func (export "run")))"#;
    let scale = 1 << (seed % 7);
    let config = Config {
        exports: Some(assemble(exports)),
        disallow_traps: seed.is_multiple_of(2),
        allow_start_export: false,
        allow_floats: false,
        compact_imports_enabled: false,
        exceptions_enabled: false,
        extended_const_enabled: false,
        gc_enabled: false,
        memory64_enabled: false,
        relaxed_simd_enabled: false,
        saturating_float_to_int_enabled: false,
        simd_enabled: false,
        tail_call_enabled: false,
        threads_enabled: false,
        wide_arithmetic_enabled: false,
        max_imports: 0,
        max_memories: 0,
        max_table_elements: 1024,
        min_types: 1,
        max_types: 4,
        min_funcs: scale,
        max_funcs: 2 * scale,
        max_instructions: 2000,
        ..Config::default()
    };
    // Any fixed sequence will do; this is that of Knuth's MMIX.
    let mut number = seed;
    let bytes: Vec<u8> = std::iter::repeat_with(|| {
        number = number.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        number.to_be_bytes()[0]
    })
    .take(2000 * scale)
    .collect();
    Module::new(config, &mut Unstructured::new(&bytes)).unwrap().to_bytes()
}
