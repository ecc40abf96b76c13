//! A table of latencies is read in the form of any program that saved it.

use netsplit_spec::{Document, Files, MatrixRow, NamedFile, format_duration, parse_with};

/// A testnet with a node in each of three regions. It names its table on line 5.
const TESTNET: &str = "apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: t}
spec:
  links: {matrix: m.csv}
  consensus: {bft: {blockTime: 500ms}}
  nodes: [{name: v, role: validator, count: 3, regions: [eu, us, ap]}]
";

fn read(table: &[u8]) -> Result<Vec<MatrixRow>, Vec<String>> {
    let text = netsplit_spec::text::decode(table).map(Into::into).map_err(|error| error.to_string());
    let files = Files::from([("m.csv".to_owned(), NamedFile { path: "m.csv".to_owned(), text })]);
    match parse_with(TESTNET, "t.yaml", &files, &[]) {
        Ok(documents) => {
            let Some(Document::Testnet(testnet)) = documents.into_iter().next() else { panic!("a testnet") };
            let mut rows = testnet.links.expect("its links").rows();
            rows.sort_by_key(|row| (row.from.clone(), row.to.clone()));
            Ok(rows)
        }
        Err(problems) => Err(problems.iter().map(ToString::to_string).collect()),
    }
}

/// Returns each link of the table in the form `eu>us 34.2ms`.
fn latencies(table: &str) -> Vec<String> {
    let rows = read(table.as_bytes()).unwrap_or_else(|problems| panic!("{table}\n{problems:#?}"));
    let latency = |row: &MatrixRow| format_duration(row.links.latency.expect("it is needed"));
    rows.iter().map(|row| format!("{}>{} {}", row.from, row.to, latency(row))).collect()
}

/// Returns the table's only problem as `LINE: MESSAGE`, without the file and the path.
fn problem(table: &str) -> String {
    let problems = read(table.as_bytes()).expect_err(table);
    assert_eq!(problems.len(), 1, "{table}\n{problems:#?}");
    problems[0].replace("m.csv:", "").replace("Testnet/t: spec.links.matrix: ", "")
}

const LIST: &str = "from,to,rtt_ms,loss
eu,us,68.4,0.5%
us,eu,68.9,
eu,ap,201.932,
ap,eu,202.3,1%
us,ap,148,
ap,us,147.7,
";

#[test]
fn a_list_is_read_in_every_form_that_spreadsheets_save() {
    let expected = read(LIST.as_bytes()).expect("a plain list");
    assert_eq!(expected.len(), 6);
    let quoted = LIST.trim_end().replace(',', "\",\"").replace('\n', "\"\n\"");
    let quoted = format!("\"{quoted}\"\n");
    let european = LIST.replace(',', ";").replace('.', ",");
    let forms = [
        LIST.replace('\n', "\r\n"),
        LIST.replace('\n', "\r"),
        LIST.replace(',', ";"),
        LIST.replace(',', "\t"),
        LIST.replace(',', " , "),
        quoted.clone(),
        quoted.replace(',', ", "),
        quoted.replace('.', ","),
        european.clone(),
        european.replace(';', "\t"),
        LIST.replace("from,to,rtt_ms,loss", "From,TO,RTT (ms),Loss"),
        LIST.replace('%', " %").replace("148,", "148 ms,"),
        LIST.replace('\n', ",,\n"),
        LIST.replace(",\n", "\n"),
        format!("\u{feff}{LIST},,,\n,,,\n \n"),
        format!("Latency between regions,,,\n,,,\n{LIST}"),
        format!("\"Latency,\nfrom here to there\",,,\n\n{LIST}"),
        format!("sep=;\n{european}"),
        format!("# Exported: 2024-10-24\n\"# by, me\",,\n{LIST}"),
        LIST.replace("68.4,", "6.84E+01,").replace("68.9,", "68.90000000000001,"),
    ];
    for form in forms {
        assert_eq!(read(form.as_bytes()).as_ref(), Ok(&expected), "{form}");
    }
    let utf16: Vec<u8> =
        "\u{feff}Größe\n".encode_utf16().chain(LIST.encode_utf16()).flat_map(u16::to_le_bytes).collect();
    assert_eq!(read(&utf16).as_ref(), Ok(&expected));
    let windows = [&b"Gr\xf6\xdfe\r\n"[..], LIST.as_bytes()].concat();
    assert!(format!("{:?}", read(&windows).unwrap_err()).contains("line 1 is not text in UTF-8"));
}

#[test]
fn a_grid_is_read_in_every_form_that_spreadsheets_save() {
    let grid = ",eu,us,ap\neu,2,68.4,201.9\nus,68.9,0,148.25\nap,202.3,147.7,-\n";
    let expected = [
        "ap>eu 101.15ms",
        "ap>us 73.85ms",
        "eu>ap 100.95ms",
        "eu>eu 1ms",
        "eu>us 34.2ms",
        "us>ap 74.125ms",
        "us>eu 34.45ms",
        "us>us 0s",
    ];
    let forms = [
        grid.to_owned(),
        grid.replace(',', ";").replace('.', ","),
        grid.replace(',', "\t"),
        grid.replace(",eu,us,ap", "from/to,EU,US,AP"),
        grid.replace(",eu,us,ap", "eu,us,ap"),
        format!("Round trips in ms,,,\n\n{grid},,,\n"),
        grid.replace(",eu,us,ap\n", ",eu,us,ap,\n,ms,ms,ms\n").replace(",ms", ",-"),
    ];
    for form in forms {
        assert_eq!(latencies(&form), expected, "{form}");
    }
}

#[test]
fn half_a_grid_of_round_trips_is_enough() {
    let expected =
        ["ap>eu 100.95ms", "ap>us 74.1ms", "eu>ap 100.95ms", "eu>us 34.2ms", "us>ap 74.1ms", "us>eu 34.2ms"];
    for form in [
        ",eu,us,ap\neu,,68.4,201.9\nus,,,148.2\nap,,,\n",
        ",eu,us,ap\neu,-\nus,68.4,-\nap,201.9,148.2,-\n",
        ",us,ap\neu,68.4,201.9\nus,,148.2\n",
    ] {
        assert_eq!(latencies(form), expected, "{form}");
    }
    let one_way = "latency,eu,us,ap\neu,,34ms,101ms\nus,,,74ms\nap,,,\n";
    let found = problem(one_way);
    assert!(found.contains("has no latency from `ap` to `eu`"), "{found}");
    let whole = "Latency,eu,us,ap\neu,,34ms,101ms\nus,35ms,,74ms\nap,102ms,75ms,\n";
    assert_eq!(latencies(whole)[0], "ap>eu 102ms");
}

#[test]
fn a_problem_in_a_table_is_reported_with_its_line() {
    let rows = [
        (
            "eu,us,68.4\nus,eu,68.9\n",
            "1: `eu us 68.4` does not begin a table: the first line of a list names its columns",
        ),
        ("Latencies\n\nregion a,region b\n", "1: `Latencies` does not begin a table"),
        (
            "from,to,rtt_ms\neu,us,68,4\n",
            "2: has 4 values, but there are 3 columns: a decimal comma needs quotes",
        ),
        ("from,to,rtt_ms,\neu,us,68,4\n", "2: `4` is in column 4, which has no name"),
        ("from,to,rtt_ms\neu,us,\n", "2: rtt_ms: is missing: write it, or remove the row"),
        (
            "from,to,rtt_ms\neu,us,4100\n",
            "2: rtt_ms: the one-way latency (half of the round-trip time) must be at most 2s",
        ),
        (
            "from,to,rtt_ms\neu,us,\"1,234\"\n",
            "2: rtt_ms: `1,234` can mean two things: write `1234` or `1.234`",
        ),
        (",eu,us\neu,,fast\nus,9,\n", "2: from `eu` to `us`: `fast` is not a number of milliseconds"),
        (",eu,us\neu,,9\nus,9,,9\n", "3: `9` is in column 4, which has no name"),
        (",eu,us,eu\neu,,9,8\nus,9,,\n", "1: column `eu` is given twice"),
        (",eu,us\neu,,9\nus,9,\neu,,8\n", "4: the row of `eu` is given twice (first on line 2)"),
        (",eu,U S\neu,,9\nus,9,\n", "1: column 3: `U S` contains ` `"),
        ("Latency,eu,us\neu,,9\nus,9,\n", "1: the first cell says `latency`, so values need a unit"),
    ];
    for (table, expected) in rows {
        let found = problem(table);
        assert!(found.starts_with(expected), "{table}\n{found}");
    }
}

/// The rest of the table shows whether a comma is a decimal mark.
#[test]
fn numbers_are_read_with_the_decimal_mark_of_their_table() {
    let first = |separator: &str, figures: [&str; 2]| {
        let others = "ap|us|9\neu|ap|9\neu|us|9\nus|ap|9\n".replace('|', separator);
        let head = ["from", "to", "rtt_ms"].join(separator);
        let [ap, us] = figures.map(|figure| format!("{separator}\"{figure}\""));
        latencies(&format!("{head}\nap{separator}eu{ap}\n{others}us{separator}eu{us}\n"))[0].clone()
    };
    assert_eq!(first(",", ["1,234", "1,5"]), "ap>eu 0.617ms");
    assert_eq!(first(",", ["1,234", "1.5"]), "ap>eu 617ms");
    assert_eq!(first(";", ["1,234", "9"]), "ap>eu 0.617ms");
    assert_eq!(first(";", ["1.234", "9"]), "ap>eu 0.617ms");
}
