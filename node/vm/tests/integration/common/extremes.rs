//! Contracts that reach the limit of each dimension of a module and each kind of instruction.

use netsplit_contract::abi::Request;
use netsplit_core::Address;
use netsplit_core::ledger::{Amount, COIN, Value};

use super::{Asking, asker, asking, contract};

pub struct Extreme {
    pub name: String,
    pub code: Vec<u8>,
}

impl Extreme {
    pub fn new(name: &str, code: Vec<u8>) -> Self {
        Self { name: name.to_owned(), code }
    }
}

fn numbered(count: usize, one: impl Fn(usize) -> String) -> String {
    (0..count).map(one).collect()
}

fn i64s(count: usize) -> String {
    "i64 ".repeat(count)
}

fn sevens(count: usize) -> String {
    "i64.const 7 ".repeat(count)
}

/// Returns a function whose block has `results` results and `branches` early exits, each of which carries all
/// the results.
fn wide_function(results: usize, branches: usize) -> String {
    let types = i64s(results);
    let values = sevens(results + 1);
    let branches = "local.get 0 br_if 0 ".repeat(branches);
    format!("(func (result {types}) (local i32) (block (result {types}) {values} {branches} br 0))")
}

pub fn wide_branches(results: usize, branches: usize) -> Vec<u8> {
    contract(1, &wide_function(results, branches), "")
}

pub fn exports(count: usize) -> Vec<u8> {
    contract(1, &numbered(count, |number| format!(r#"(export "{number:x}" (func $get))"#)), "")
}

/// Returns the contracts that are expensive to compile and to start.
pub fn modules() -> Vec<Extreme> {
    sections().into_iter().chain(functions()).collect()
}

fn sections() -> Vec<Extreme> {
    let fields = |name: &str, fields: &str| Extreme::new(name, contract(1, fields, ""));
    let distinct_type = |number: usize| {
        let parameters = numbered(64, |bit| ["i32 ", "i64 "][(number >> (63 - bit).min(20)) & 1].to_owned());
        format!("(type (func (param {parameters})))")
    };
    let long_export = |number| format!(r#"(export "{}{number}" (func $get))"#, "x".repeat(108));
    vec![
        fields("nothing", ""),
        Extreme::new("pages", contract(32, "", "")),
        Extreme::new("exports", exports(1021)),
        fields("long exports", &numbered(1021, long_export)),
        fields("types", &numbered(1022, distinct_type)),
        fields("imports", &r#"(import "netsplit" "answer" (func (param i32)))"#.repeat(15)),
        fields("functions", &"(func)".repeat(4094)),
        fields("globals", &"(global (mut i64) (i64.const 1))".repeat(1024)),
        fields("table", "(table 1024 funcref)"),
        fields("data", &format!(r#"(data (i32.const 0) "{}")"#, "x".repeat(61_000)).repeat(2)),
        fields("data segments", &r#"(data (i32.const 0) "x")"#.repeat(1024)),
        fields("passive data segments", &r#"(data "x")"#.repeat(1024)),
        fields(
            "element segments",
            &format!("(table 1 funcref) {}", "(elem (i32.const 0) $get)".repeat(1024)),
        ),
        fields("elements", &format!("(elem func {})", "$get ".repeat(4096))),
        fields("element expressions", &format!("(elem funcref {})", "(ref.func $get)".repeat(4096))),
        fields("locals", &format!("(func (local {}))", i64s(4096)).repeat(15)),
        fields("mixed locals", &format!("(func (local {}))", "i32 i64 ".repeat(2048)).repeat(14)),
        fields("parameters", &format!("(func (param {}))", i64s(64)).repeat(1000)),
    ]
}

/// Returns two contracts for each kind of code: one with the code in a single function, and one with it
/// spread over many.
fn functions() -> Vec<Extreme> {
    let wide = format!(
        "(type $wide (func (param {0}) (result {0}))) (func $wide (type $wide) unreachable)",
        i64s(8)
    );
    let mut all = Vec::new();
    let mut add = |name: &str, count: usize, function: &dyn Fn(usize) -> String| {
        let one = format!("{wide} {}", function(count / 3));
        let many = format!("{wide} {}", function(count / 33).repeat(30));
        all.push(Extreme::new(&format!("{name} in one function"), contract(1, &one, "")));
        all.push(Extreme::new(&format!("{name} in many functions"), contract(1, &many, "")));
    };
    let body = |before: &str, step: &str, count, after: &str| {
        format!("(func (param i32) {before} {} {after} unreachable)", format!("{step} ").repeat(count))
    };
    let plain = |step: &str, count| body("local.get 0", step, count, "");
    let locals = "local.get 0 ".repeat(255);
    add("wide branches", 9_000, &|count| wide_function(8, count));
    add("wide ifs", 2_800, &|count| body(&sevens(8), "local.get 0 if (type $wide) else end", count, ""));
    add("wide calls", 10_000, &|count| body(&sevens(8), "call $wide", count, ""));
    add("short instructions", 132_000, &|count| plain("i32.clz", count));
    add("divisions", 44_000, &|count| plain("local.get 0 i32.div_s", count));
    add("loads", 44_000, &|count| plain("i32.load", count));
    add("far loads", 18_000, &|count| plain("i32.load offset=4000000000", count));
    add("selects", 26_000, &|count| plain("i32.const 1 local.get 0 select", count));
    add("copies", 33_000, &|count| plain("i32.const 1 local.set 0", count));
    add("traps", 29_000, &|count| plain("block unreachable end", count));
    add("loops", 36_000, &|count| plain("loop end", count));
    add("ifs", 21_000, &|count| plain("local.get 0 if else end", count));
    add("branches", 33_000, &|count| body("block", "local.get 0 br_if 0", count, "end"));
    add("calls", 66_000, &|count| plain("call $get", count));
    add("fills", 14_000, &|count| plain("local.get 0 i32.const 1 i32.const 1 memory.fill", count));
    add("nesting", 27_000, &|count| {
        let depth = count.min(1023);
        body("", &format!("{}{}", "block ".repeat(depth), "end ".repeat(depth)), count / depth, "")
    });
    add("branch targets", 72_000, &|count| {
        body("block block local.get 0 br_table", "0 1", count / 2, "end end")
    });
    add("operands", 35_000, &|count| body(&locals, "block end", count, ""));
    add("operands that are kept", 150, &|count| {
        body("", &format!("block {locals} block end br 0 end"), count, "")
    });
    all
}

/// Returns the contracts that are expensive to run.
pub fn loops() -> Vec<Extreme> {
    let with = |name, fields: &str, step: &str| Extreme::new(name, contract(32, fields, step));
    let often = |name, fields: &str, step: &str| with(name, fields, &format!("{step} ").repeat(200));
    let table =
        "(table 1024 funcref) (elem (i32.const 0) $get) (elem $elements func $get $get) (data $data \"xy\")";
    let three =
        |instruction: &str, length| format!("local.get $zero i32.const 1 i32.const {length} {instruction}");
    let wide = format!("(type $wide (func (param {0}) (result {0})))", i64s(8));
    let arguments = numbered(8, |number| format!("local.get {number} "));
    let pass_on = format!("{wide} (func $wide (type $wide) {arguments})");
    let hand_up = format!("(block (result {}) i64.const 0 ", i64s(8)).repeat(100);
    let drops = "drop ".repeat(8);
    let recursion = "(func $down (param i32) local.get 0 if local.get 0 i32.const 1 i32.sub call $down end)";
    // Each word points to another one, in one cycle of 16 KiB. A larger one would measure the machine's caches, whose
    // delay differs tenfold between two allocations.
    let scatter = "(loop (i32.store (local.get $zero) (i32.and (i32.const 0x3fc0)
            (i32.add (i32.mul (local.get $zero) (i32.const 1664525)) (i32.const 0x3c6e_f340))))
        (br_if 0 (local.tee $zero (i32.and (i32.const 0x3fc0) (i32.add (local.get $zero) (i32.const 64))))))";
    let chase = format!("{scatter} (loop local.get $zero {} local.set $zero br 0)", "i32.load ".repeat(200));
    vec![
        often("empty loops", "", "loop end"),
        often("empty blocks", "", "block br 0 end"),
        often("empty ifs", "", "local.get $zero if else end"),
        often("branch tables", "", "block block local.get $zero br_table 0 1 end end"),
        often("branches", "", "local.get $zero br_if $again"),
        often("copies of locals", "", "i32.const 0 local.set $zero"),
        often("selects", "", "(local.set $zero (select (local.get $zero) (i32.const 0) (local.get $zero)))"),
        often("stores", "", "local.get $zero i64.const 7 i64.store offset=61"),
        often("loads from a table", table, "(local.set $zero (ref.is_null (table.get (local.get $zero))))"),
        with("counts of bits", "", &format!("local.get $zero {} drop", "i32.popcnt i32.clz ".repeat(200))),
        often("calls", "", "call $get"),
        often("indirect calls", table, "local.get $zero call_indirect"),
        often("calls with locals", &format!("(func $locals (local {}))", i64s(4096)), "call $locals"),
        often("globals", "(global $one (mut i64) (i64.const 1))", "global.get $one global.set $one"),
        often("sizes", table, "memory.size table.size drop drop"),
        often("references", table, "local.get $zero ref.func $get table.set"),
        often("drops of segments", table, "data.drop $data elem.drop $elements"),
        often("growth by nothing", "", "local.get $zero memory.grow drop"),
        often("growth of a table by nothing", table, "ref.null func local.get $zero table.grow drop"),
        often("short fills", "", &three("memory.fill", 15)),
        often("short copies", "", &three("memory.copy", 15)),
        often("short inits", table, &three("memory.init $data", 1)),
        often("short copies of a table", table, &three("table.copy", 3)),
        often("short inits of a table", table, &three("table.init $elements", 1)),
        with("long fills", "", &three("memory.fill", 2_000_000)),
        with("long copies", "", "i32.const 1 local.get $zero i32.const 2000000 memory.copy"),
        with("long fills of a table", table, "local.get $zero ref.func $get i32.const 1024 table.fill"),
        with("recursion", recursion, "i32.const 1000 call $down"),
        with("wide calls", &pass_on, &format!("{} {} {drops}", sevens(8), "call $wide ".repeat(200))),
        with("wide branches", "", &format!("{hand_up} {} {} {drops}", sevens(8), "br 0)".repeat(100))),
        with(
            "divisions",
            "",
            &format!(
                "local.get $zero i64.extend_i32_u {} drop",
                "i64.const -1 i64.xor i64.const 3 i64.div_u ".repeat(200)
            ),
        ),
        with("dependent loads", "", &chase),
    ]
}

/// Returns the contracts that make requests to the node.
pub fn requests() -> Vec<Extreme> {
    let one = |name, request| Extreme::new(name, asker(&request));
    let letters = vec![Value::Text("x".to_owned()); 2700];
    let written = asking(&Request::Set { key: Vec::new(), value: Some(vec![1; 100]) });
    let Asking { data, step } = asking(&Request::Context);
    let many_exports = numbered(1000, |number| format!(r#"(export "memory{number}" (func $get))"#));
    vec![
        one("arguments", Request::Arguments),
        Extreme::new("context", contract(1, &format!("{data} {many_exports}"), &step)),
        one("reads", Request::Get { key: Vec::new() }),
        one("long reads", Request::Get { key: vec![1; 16_000] }),
        Extreme::new("writes", contract(1, &written.data, &written.step)),
        one("empty events", Request::Emit { name: String::new(), values: Vec::new() }),
        one("long events", Request::Emit { name: String::new(), values: letters }),
        one("results", Request::Return(Value::Number(1))),
        one("payments", Request::Pay { to: Address::ed25519([2; 32]), amount: Amount::new(0, COIN) }),
    ]
}
