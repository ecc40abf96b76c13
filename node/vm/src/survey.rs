//! Measures a module before it is compiled. The time and memory needed for that are bounded by the module's
//! size.

use wasmparser::{
    BinaryReaderError, ElementItems, FuncValidator, FuncValidatorAllocations, FunctionBody, ModuleArity as _,
    Operator, Parser, Payload, ValidPayload, Validator, ValidatorResources, WasmFeatures,
};

use crate::shape::{Dimension, Excess, MAX_CODE_BYTES, Shape};

/// The enabled WebAssembly features, which are the same as in [`crate::config`].
const FEATURES: WasmFeatures =
    WasmFeatures::WASM2.difference(WasmFeatures::FLOATS).difference(WasmFeatures::SIMD);

/// Why a module could not be measured completely.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Unfit {
    #[error("it is no compiled WebAssembly")]
    NoModule,
    #[error(transparent)]
    Invalid(#[from] BinaryReaderError),
    #[error(transparent)]
    Excess(#[from] Excess),
}

/// Checks the size and the magic number, which needs no parsing of the module.
pub(crate) fn glance(bytes: &[u8]) -> Result<(), Unfit> {
    let found = bytes.len() as u64;
    if found > MAX_CODE_BYTES {
        return Err(Excess::Dimension { words: "bytes", found, most: MAX_CODE_BYTES }.into());
    }
    if bytes.starts_with(b"\0asm") { Ok(()) } else { Err(Unfit::NoModule) }
}

/// Returns the shape of a module that is valid and not too large to compile. The module may still exceed a
/// limit.
pub(crate) fn survey(bytes: &[u8]) -> Result<Shape, Unfit> {
    glance(bytes)?;
    let mut shape = Shape::default();
    shape.add(Dimension::Bytes, bytes.len() as u64)?;
    let mut validator = Validator::new_with_features(FEATURES);
    let mut allocations = FuncValidatorAllocations::default();
    let mut parser = Parser::new(0);
    parser.set_features(FEATURES);
    for payload in parser.parse_all(bytes) {
        let payload = payload?;
        if let ValidPayload::Func(function, body) = validator.payload(&payload)? {
            let mut function = function.into_validator(allocations);
            measure_function(&mut shape, &mut function, &body)?;
            allocations = function.into_allocations();
        } else {
            measure_section(&mut shape, payload)?;
        }
    }
    Ok(shape)
}

fn measure_section(shape: &mut Shape, payload: Payload<'_>) -> Result<(), Unfit> {
    match payload {
        Payload::TypeSection(types) => {
            shape.add(Dimension::Types, types.count())?;
            for signature in types.into_iter_err_on_gc_types() {
                let signature = signature?;
                shape.reach(Dimension::Parameters, signature.params().len() as u64)?;
                shape.reach(Dimension::Results, signature.results().len() as u64)?;
            }
        }
        Payload::ImportSection(imports) => shape.add(Dimension::Imports, imports.count())?,
        Payload::FunctionSection(functions) => shape.add(Dimension::Functions, functions.count())?,
        Payload::GlobalSection(globals) => shape.add(Dimension::Globals, globals.count())?,
        Payload::ExportSection(exports) => shape.add(Dimension::Exports, exports.count())?,
        Payload::DataSection(segments) => shape.add(Dimension::Segments, segments.count())?,
        Payload::TableSection(tables) => {
            shape.add(Dimension::Tables, tables.count())?;
            for table in tables {
                shape.add(Dimension::TableEntries, table?.ty.initial)?;
            }
        }
        Payload::MemorySection(memories) => {
            for memory in memories {
                shape.add(Dimension::Pages, memory?.initial)?;
            }
        }
        Payload::ElementSection(segments) => {
            shape.add(Dimension::Segments, segments.count())?;
            for segment in segments {
                let elements = match segment?.items {
                    ElementItems::Functions(functions) => functions.count(),
                    ElementItems::Expressions(_, expressions) => expressions.count(),
                };
                shape.add(Dimension::Elements, elements)?;
            }
        }
        _ => {}
    }
    Ok(())
}

fn measure_function(
    shape: &mut Shape,
    function: &mut FuncValidator<ValidatorResources>,
    body: &FunctionBody<'_>,
) -> Result<(), Unfit> {
    let mut reader = body.get_binary_reader();
    function.read_locals(&mut reader)?;
    shape.add(Dimension::Locals, function.len_locals())?;
    shape.reach(Dimension::FunctionLocals, function.len_locals())?;
    let bytes_before = shape.compiled_bytes();
    while !reader.eof() {
        let offset = reader.original_position();
        let operator = reader.read_operator()?;
        // Count the instruction before validating it, because the validator also does work for each value
        // that a jump carries along.
        measure_instruction(shape, function, offset, &operator)?;
        function.op(offset, &operator)?;
        shape.reach(Dimension::Nesting, function.control_stack_height())?;
        shape.reach(Dimension::Operands, function.operand_stack_height())?;
    }
    shape.reach(Dimension::CompiledFunctionBytes, shape.compiled_bytes() - bytes_before)?;
    Ok(function.finish(reader.original_position())?)
}

fn measure_instruction(
    shape: &mut Shape,
    function: &mut FuncValidator<ValidatorResources>,
    offset: usize,
    operator: &Operator<'_>,
) -> Result<(), Excess> {
    shape.add(Dimension::Instructions, 1_u64)?;
    let jumps = match operator {
        Operator::Block { blockty } | Operator::Loop { blockty } | Operator::If { blockty } => {
            let arity = function.visitor(offset).block_type_arity(*blockty);
            shape.reach(Dimension::BlockParameters, arity.map_or(0, |(parameters, _)| parameters))?;
            1
        }
        Operator::BrTable { targets } => 1 + u64::from(targets.len()),
        Operator::Else
        | Operator::End
        | Operator::Br { .. }
        | Operator::BrIf { .. }
        | Operator::Return
        | Operator::Call { .. }
        | Operator::CallIndirect { .. } => 1,
        _ => return Ok(()),
    };
    // An instruction without an arity is invalid, which the validator reports next.
    let arity = operator.operator_arity(&function.visitor(offset));
    let (taken, given) = arity.unwrap_or_default();
    let values = match operator {
        // Each target receives all operands except the index.
        Operator::BrTable { .. } => taken.saturating_sub(1),
        // Values that are only consumed were paid for where they were produced. A long list of them still
        // costs the validator time.
        _ => given.max(taken / 8),
    };
    shape.add(Dimension::Jumps, jumps)?;
    shape.add(Dimension::MovedValues, jumps * u64::from(values))
}
