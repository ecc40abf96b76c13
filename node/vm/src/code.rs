//! Which WebAssembly is a contract.

use wasmi::{CompilationMode, Config, Engine, ExternType, Module, StoreLimits, StoreLimitsBuilder};

const MAX_CODE_BYTES: usize = 120 << 10;
const MAX_PAGES: u64 = 32;
const MAX_TABLE: usize = 1024;
const MAX_FRAMES: usize = 1024;
const MAX_STACK_BYTES: usize = 1 << 20;
const FUEL_A_PAGE: u64 = 2048;
const CODE_BYTES_A_FUEL: u64 = 8;

/// WebAssembly 2.0 without floats, vectors and a start function. wasmi has no threads.
pub fn config() -> Config {
    let mut config = Config::default();
    config
        .floats(false)
        .allow_start_fn(false)
        .wasm_multi_memory(false)
        .wasm_tail_call(false)
        .wasm_extended_const(false);
    config.set_max_recursion_depth(MAX_FRAMES).set_max_stack_height(MAX_STACK_BYTES).set_max_cached_stacks(1);
    // Lazily, the first call in each process would burn more fuel than the others.
    config.consume_fuel(true).compilation_mode(CompilationMode::Eager).ignore_custom_sections(true);
    config
}

pub(crate) fn limits() -> StoreLimits {
    StoreLimitsBuilder::new()
        .memory_size((MAX_PAGES as usize) << 16)
        .table_elements(MAX_TABLE)
        .tables(1)
        .trap_on_grow_failure(true)
        .build()
}

#[derive(Debug)]
pub(crate) struct Code {
    pub module: Module,
    pub fuel_to_start: u64,
}

impl Code {
    pub fn compile(bytes: &[u8]) -> Result<Self, String> {
        if bytes.len() > MAX_CODE_BYTES {
            return Err(format!("it has {} bytes, the most allowed are {MAX_CODE_BYTES}", bytes.len()));
        }
        if !bytes.starts_with(b"\0asm") {
            return Err("it is no compiled WebAssembly".to_owned());
        }
        // An engine never frees code, so each module has its own.
        let module = Module::new(&Engine::new(&config()), bytes).map_err(|error| error.to_string())?;
        if let Some(import) = module
            .imports()
            .find(|import| !matches!((import.module(), import.name()), ("netsplit", "request" | "answer")))
        {
            return Err(format!("it imports {}::{}, which no node has", import.module(), import.name()));
        }
        let Some(ExternType::Memory(memory)) = module.get_export("memory") else {
            return Err("it exports no `memory`".to_owned());
        };
        if memory.minimum() > MAX_PAGES {
            return Err(format!(
                "it needs {} pages of memory, the most allowed are {MAX_PAGES}",
                memory.minimum()
            ));
        }
        Ok(Self {
            module,
            fuel_to_start: FUEL_A_PAGE * (1 + memory.minimum()) + bytes.len() as u64 / CODE_BYTES_A_FUEL,
        })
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
