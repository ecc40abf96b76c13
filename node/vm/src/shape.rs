//! The dimensions of a module: the limit of each, and what it costs in fuel and in memory.
//!
//! `tests/integration/time.rs` and `tests/memory.rs` check each figure against a module that is at the limit
//! of its dimension.

use borsh::{BorshDeserialize, BorshSerialize};
use netsplit_core::Hash;
use netsplit_core::ledger::Record;

/// The maximum size of a module as it is deployed.
pub(crate) const MAX_CODE_BYTES: u64 = 120 << 10;
/// The maximum size of a module once it is compiled.
pub(crate) const MAX_COMPILED_BYTES: u64 = 3 << 20;
pub(crate) const MAX_PAGES: u64 = 32;
pub(crate) const MAX_TABLE_ENTRIES: u64 = 1024;

/// What an empty module costs.
const LEAST: Cost = Cost { fuel_to_compile: 10_000, fuel_to_start: 2_048, compiled_bytes: 16 << 10 };
/// The number of code bytes that add one unit of fuel to a start. Starting an instance copies the module's
/// data and the names of its exports.
pub(crate) const CODE_BYTES_A_FUEL: u64 = 8;

/// A countable property of a module.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Dimension {
    Bytes,
    Types,
    Imports,
    Functions,
    Globals,
    Exports,
    Tables,
    TableEntries,
    Pages,
    /// Data segments and element segments.
    Segments,
    Elements,
    Locals,
    Instructions,
    /// Instructions that begin or end a block, branch or call, and the targets of branch tables.
    Jumps,
    /// The values that jumps carry along and leave on the stack, where they can be copied again.
    MovedValues,
    // The following dimensions measure the largest occurrence, not the sum.
    Parameters,
    Results,
    BlockParameters,
    FunctionLocals,
    Nesting,
    Operands,
    /// The compiled size of one function. The engine keeps the buffers in which it compiled the largest
    /// function.
    CompiledFunctionBytes,
}

/// The limit of a dimension, and the cost of one unit of it.
struct Rule {
    words: &'static str,
    most: u64,
    each: Cost,
}

impl Dimension {
    const ALL: [Self; 22] = [
        Self::Bytes,
        Self::Types,
        Self::Imports,
        Self::Functions,
        Self::Globals,
        Self::Exports,
        Self::Tables,
        Self::TableEntries,
        Self::Pages,
        Self::Segments,
        Self::Elements,
        Self::Locals,
        Self::Instructions,
        Self::Jumps,
        Self::MovedValues,
        Self::Parameters,
        Self::Results,
        Self::BlockParameters,
        Self::FunctionLocals,
        Self::Nesting,
        Self::Operands,
        Self::CompiledFunctionBytes,
    ];

    #[rustfmt::skip]
    const fn rule(self) -> Rule {
        const fn rule(words: &'static str, most: u64, fuel_to_compile: u64, fuel_to_start: u64, compiled_bytes: u64) -> Rule {
            Rule { words, most, each: Cost { fuel_to_compile, fuel_to_start, compiled_bytes } }
        }
        /// The limit of a dimension that is bounded only by the module's deployed or compiled size.
        const ANY: u64 = u64::MAX;
        match self {
            //                                                              most               compile start  bytes
            Self::Bytes                 => rule("bytes",                    MAX_CODE_BYTES,    2,      0,     1),
            Self::Types                 => rule("types",                    1024,              400,    0,     320),
            Self::Imports               => rule("imports",                  16,                100,    30,    256),
            Self::Functions             => rule("functions",                4096,              150,    8,     192),
            Self::Globals               => rule("globals",                  1024,              30,     8,     64),
            Self::Exports               => rule("exports",                  1024,              150,    80,    96),
            Self::Tables                => rule("tables",                   1,                 0,      0,     0),
            Self::TableEntries          => rule("table entries",            MAX_TABLE_ENTRIES, 0,      1,     0),
            Self::Pages                 => rule("pages of memory",          MAX_PAGES,         0,      3072,  0),
            Self::Segments              => rule("segments",                 1024,              50,     20,    128),
            Self::Elements              => rule("elements in segments",     4096,              50,     4,     32),
            Self::Locals                => rule("locals",                   65_536,            5,      0,     0),
            Self::Instructions          => rule("instructions",             ANY,               12,     0,     16),
            Self::Jumps                 => rule("jumps",                    ANY,               10,     0,     24),
            Self::MovedValues           => rule("moved values",             ANY,               6,      0,     32),
            Self::Parameters            => rule("parameters in one type",   64,                0,      0,     0),
            Self::Results               => rule("results in one type",      8,                 0,      0,     0),
            Self::BlockParameters       => rule("parameters of one block",  8,                 0,      0,     0),
            Self::FunctionLocals        => rule("locals in one function",   4096,              0,      0,     32),
            Self::Nesting               => rule("blocks within each other", 1024,              0,      0,     256),
            Self::Operands              => rule("operands on the stack",    256,               0,      0,     64),
            Self::CompiledFunctionBytes => rule("bytes in one function",    ANY,               0,      0,     2),
        }
    }
}

/// A limit that a module exceeds.
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub(crate) enum Excess {
    #[error("it has {found} {words}, the most allowed are {most}")]
    Dimension { words: &'static str, found: u64, most: u64 },
    #[error("compiled, it would take more than {} MiB; split it into several contracts", MAX_COMPILED_BYTES >> 20)]
    Compiled,
}

/// How much a module has of each dimension.
#[derive(Debug, Default)]
pub(crate) struct Shape {
    counts: [u64; Dimension::ALL.len()],
    compiled_bytes: u64,
}

impl Shape {
    /// Adds `count` to a dimension. Fails as soon as the module is too large to compile, which also bounds
    /// the work of reading it.
    pub fn add(&mut self, dimension: Dimension, count: impl Into<u64>) -> Result<(), Excess> {
        let count = count.into();
        let sum = &mut self.counts[dimension as usize];
        *sum = sum.saturating_add(count);
        let bytes = count.saturating_mul(dimension.rule().each.compiled_bytes);
        self.compiled_bytes = self.compiled_bytes.saturating_add(bytes);
        if self.compiled_bytes() > MAX_COMPILED_BYTES {
            // Prefer an error that names a dimension, because it shows the author what to change.
            return Err(self.check().err().unwrap_or(Excess::Compiled));
        }
        Ok(())
    }

    /// Raises a dimension to at least `count`. This is for dimensions that measure the largest occurrence.
    pub fn reach(&mut self, dimension: Dimension, count: impl Into<u64>) -> Result<(), Excess> {
        self.add(dimension, count.into().saturating_sub(self.counts[dimension as usize]))
    }

    /// Returns an upper bound on the size of the compiled module.
    pub fn compiled_bytes(&self) -> u64 {
        LEAST.compiled_bytes.saturating_add(self.compiled_bytes)
    }

    /// Checks that the module is within all limits, and returns its cost.
    pub fn check(&self) -> Result<Cost, Excess> {
        let mut cost = Cost { compiled_bytes: self.compiled_bytes(), ..LEAST };
        for dimension in Dimension::ALL {
            let Rule { words, most, each } = dimension.rule();
            let found = self.counts[dimension as usize];
            if found > most {
                return Err(Excess::Dimension { words, found, most });
            }
            cost.fuel_to_compile += found * each.fuel_to_compile;
            cost.fuel_to_start += found * each.fuel_to_start;
        }
        cost.fuel_to_start += self.counts[Dimension::Bytes as usize] / CODE_BYTES_A_FUEL;
        Ok(cost)
    }
}

/// The cost of a module. It is stored in the state under the code's hash, so that a call pays before any work
/// is done.
#[derive(Clone, Copy, Debug, BorshSerialize, BorshDeserialize)]
pub(crate) struct Cost {
    pub fuel_to_compile: u64,
    pub fuel_to_start: u64,
    pub compiled_bytes: u64,
}

impl Record for Cost {
    const PREFIX: u8 = b'C';
    type Key = Hash;
}
