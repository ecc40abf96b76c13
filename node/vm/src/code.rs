//! Defines which WebAssembly modules are valid contracts, and what their instructions cost.

use netsplit_core::ledger::{Failure, Revision};
use wasmi::{CompilationMode, Config, CustomFuelCosts, Engine, ExternType, Module, OperatorCost};

use crate::memory;
use crate::shape::{CODE_BYTES_A_FUEL, Excess, MAX_PAGES};
use crate::survey::glance;

const MAX_FRAMES: usize = 1024;
/// The fuel that each page of memory adds to the start of an instance under the first revision.
const FUEL_A_PAGE: u64 = 2048;

/// Returns wasmi's configuration: WebAssembly 2.0 without floats, vectors and a start function. wasmi does
/// not support threads.
pub fn config(revision: Revision) -> Config {
    let mut config = Config::default();
    config
        .floats(false)
        .allow_start_fn(false)
        .wasm_multi_memory(false)
        .wasm_tail_call(false)
        .wasm_extended_const(false);
    // Do not cache stacks: they would take memory that the code cache does not account for.
    config.set_max_recursion_depth(MAX_FRAMES).set_max_cached_stacks(0);
    // Compile eagerly. With lazy compilation, the first call in each process would burn more fuel than the
    // others.
    config.consume_fuel(true).compilation_mode(CompilationMode::Eager).ignore_custom_sections(true);
    match revision {
        Revision::First => config.set_max_stack_height(1 << 20),
        Revision::Second => {
            // Nothing is translated or validated during a call.
            let bytes = CustomFuelCosts {
                bytes_copied_per_fuel: 16,
                fuel_per_bytes_translated: 0,
                fuel_per_bytes_validated: 0,
            };
            config.set_max_stack_height(256 << 10).operator_cost(instruction_prices()).fuel_cost(bytes)
        }
    };
    config
}

/// Returns the prices of instructions. An instruction that is not listed costs 1, or nothing if another one
/// pays for it: a block pays for its `end`, and a call for its `return`.
fn instruction_prices() -> OperatorCost {
    OperatorCost {
        block: 2,
        loop_: 1,
        br_table: 4,
        call: 4,
        call_indirect: 8,
        global_get: 3,
        global_set: 3,
        // A load whose result is the next address can miss the processor's cache each time.
        i32_load: 3,
        i64_load: 2,
        i64_load32_s: 2,
        i64_load32_u: 2,
        memory_grow: 16,
        memory_copy: 4,
        memory_fill: 4,
        memory_init: 4,
        data_drop: 2,
        table_grow: 16,
        table_copy: 4,
        table_fill: 4,
        table_init: 4,
        elem_drop: 2,
        ..OperatorCost::default()
    }
}

/// Returns the failure for code that is not a valid contract.
pub(crate) fn refused(why: impl std::fmt::Display) -> Failure {
    Failure::Code(why.to_string())
}

#[derive(Debug)]
pub(crate) struct Code {
    pub module: Module,
    /// The fuel needed to start an instance under the first revision. Later revisions store this price in the
    /// state.
    pub first_fuel_to_start: u64,
    /// A limit of the later revisions that the code exceeds. Only the first revision compiles such code.
    pub excess: Option<Excess>,
}

impl Code {
    pub fn compile(bytes: &[u8], revision: Revision) -> Result<Self, Failure> {
        glance(bytes).map_err(refused)?;
        // An engine never frees code, so each module has its own.
        let module = Module::new(&Engine::new(&config(revision)), bytes).map_err(|error| {
            if memory::is_exhaustion(&error) { memory::exhausted() } else { refused(error) }
        })?;
        if let Some(import) = module
            .imports()
            .find(|import| !matches!((import.module(), import.name()), ("netsplit", "request" | "answer")))
        {
            return Err(refused(format!(
                "it imports {}::{}, which no node has",
                import.module(),
                import.name()
            )));
        }
        let Some(ExternType::Memory(memory)) = module.get_export("memory") else {
            return Err(refused("it exports no `memory`"));
        };
        let pages = memory.minimum();
        if pages > MAX_PAGES {
            return Err(refused(format!(
                "it needs {pages} pages of memory, the most allowed are {MAX_PAGES}"
            )));
        }
        let first_fuel_to_start = FUEL_A_PAGE * (1 + pages) + bytes.len() as u64 / CODE_BYTES_A_FUEL;
        Ok(Self { module, first_fuel_to_start, excess: None })
    }

    pub fn methods(&self) -> Vec<&str> {
        let mut names: Vec<_> = self
            .module
            .exports()
            .filter(|export| export.ty().func().is_some())
            .map(|export| export.name())
            .collect();
        names.sort_unstable();
        names
    }
}
