//! Values with a unit. Each common spelling is either read, or refused with a suggestion that is valid.

use netsplit_spec::{
    Offset, Share, format_bits, format_duration, parse_bits, parse_duration, parse_offset, parse_rate,
    parse_share,
};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use std::time::Duration;

fn micros(text: &str) -> Result<u64, String> {
    parse_duration(text).map(|duration| duration.as_micros() as u64)
}

#[test]
fn durations_as_people_write_them() {
    let rows = [
        ("500ms", 500_000),
        ("20s", 20_000_000),
        ("1m30s", 90_000_000),
        ("2h", 7_200_000_000),
        ("0", 0),
        ("0.0", 0),
        ("0s", 0),
        ("20 ms", 20_000),
        ("20\u{a0}ms", 20_000),
        (" 20ms ", 20_000),
        ("1.5 s", 1_500_000),
        ("1,5s", 1_500_000),
        ("0,250s", 250_000),
        (".5s", 500_000),
        ("1,500.5ms", 1_500_500),
        ("1.500,5ms", 1_500_500),
        ("5m", 300_000_000),
        ("5 min", 300_000_000),
        ("0.2sec", 200_000),
        ("1 hour 30 minutes", 5_400_000_000),
        ("20MS", 20_000),
        ("250us", 250),
        ("250 µs", 250),
        ("1.0000001s", 1_000_000),
    ];
    for (text, expected) in rows {
        assert_eq!(micros(text), Ok(expected), "{text}");
    }
}

#[test]
fn a_refused_value_is_reported_with_accepted_ones() {
    let form = "is not a duration: write a number and a unit, as in `500ms`, `20s` or `1m30s`";
    let durations = [
        ("100", "has no unit: write `100ms` or `100s`"),
        ("1m30", "has no unit: write `1m30ms` or `1m30s`"),
        ("1s30", "has no unit: write `1s30ms`"),
        ("1s30ms5", form),
        ("1,500ms", "can mean two things: write `1500ms` or `1.5ms`"),
        ("1,500", form),
        ("5M", "can mean minutes or milliseconds: write `5m` or `5ms`"),
        ("400d", "is too long: the maximum is `365d`"),
        ("", form),
        ("s", form),
        ("-5s", form),
        ("1s1m", form),
        ("1s1s", form),
        ("1.s", form),
        ("1.2.3s", form),
        ("20 msms", form),
        ("1 500 ms", form),
        ("0.0001ms", form),
        ("9999999999d", form),
        ("5 apples", form),
    ];
    for (text, why) in durations {
        assert_eq!(parse_duration(text), Err(format!("`{text}` {why}")));
    }
    let form = "is not a share: write `2%` or `0.05%`, at most `100%`";
    let shares = [
        ("10", "is not a share: write `10%`"),
        ("1", "is not a share: write `1%`"),
        ("0.02", "is not a share: write `2%` or `0.02%`"),
        ("101%", form),
        ("-1%", form),
        ("10 %%", form),
    ];
    for (text, why) in shares {
        assert_eq!(parse_share(text), Err(format!("`{text}` {why}")));
    }
    let form = "is not a rate of bits: write `10mbit`, `500kbit` or `1gbit` (per second)";
    let bits = [
        ("1mbps", "can mean bits or bytes: write `1mbit` or `8mbit`"),
        ("100 MB/s", "can mean bits or bytes: write `100mbit` or `800mbit`"),
        ("10M", "can mean bits or bytes: write `10mbit` or `80mbit`"),
        ("1,500kbit", "can mean two things: write `1500kbit` or `1.5kbit`"),
        ("10", form),
        ("mbit", form),
        ("10mbit/h", form),
    ];
    for (text, why) in bits {
        assert_eq!(parse_bits(text), Err(format!("`{text}` {why}")));
    }
}

#[test]
fn shares_rates_and_offsets_as_people_write_them() {
    for (text, millionths) in [
        ("10%", 100_000),
        ("10 %", 100_000),
        ("0,5%", 5_000),
        ("0.05 percent", 500),
        ("0", 0),
        ("100%", 1_000_000),
    ] {
        assert_eq!(parse_share(text), Ok(Share::millionths(millionths)), "{text}");
    }
    let mega = 1_000_000;
    for (text, bits) in [
        ("10mbit", 10 * mega),
        ("100 Mbit", 100 * mega),
        ("100 Mbit/s", 100 * mega),
        ("100 Mbits/sec", 100 * mega),
        ("100Mbps", 100 * mega),
        ("100 Mb/s", 100 * mega),
        ("1,5 Gbit/s", 1_500 * mega),
        ("500 kbit per second", mega / 2),
    ] {
        assert_eq!(parse_bits(text), Ok(bits), "{text}");
    }
    for (text, rate) in [
        ("500/s", 500),
        ("500", 500),
        ("500 / s", 500),
        ("500 per second", 500),
        ("500 tps", 500),
        ("120/m", 2),
    ] {
        assert_eq!(parse_rate(text), Ok(rate), "{text}");
    }
    for text in ["", "-1", "1.5", "90/m", "5/h", "99999999999999999999", "5/s/s", "5 s"] {
        assert!(parse_rate(text).is_err(), "{text}");
    }
    for (text, millis) in [("2s", 2_000), ("+2 s", 2_000), ("- 1,5 s", -1_500), ("\u{2212}500ms", -500)] {
        assert_eq!(parse_offset(text).map(Offset::as_millis), Ok(millis), "{text}");
    }
}

/// Returns other spellings of `text`, which netsplit wrote. `long` has a long name for each unit.
fn spellings(text: &str, long: &[(&str, &str)]) -> Vec<String> {
    let mut parts: Vec<(String, String)> = Vec::new();
    for c in text.chars() {
        let in_number = c.is_ascii_digit() || c == '.';
        match parts.last_mut() {
            Some((number, unit)) if in_number && unit.is_empty() => number.push(c),
            Some((_, unit)) if !in_number => unit.push(c),
            _ => parts.push((c.to_string(), String::new())),
        }
    }
    let join = |part: &dyn Fn(&str, &str) -> String| -> String {
        parts.iter().map(|(number, unit)| part(number, unit)).collect()
    };
    let name =
        |unit: &str| long.iter().find(|(short, _)| *short == unit).map_or("?", |(_, long)| *long).to_owned();
    vec![
        text.to_owned(),
        format!("\t{text} "),
        join(&|number, unit| format!("{number} {unit}")),
        join(&|number, unit| format!("{number} {unit} ")),
        join(&|number, unit| format!("{number}{}", name(unit))),
        join(&|number, unit| format!("{number} {} ", name(unit).to_uppercase())),
        join(&|number, unit| format!("{}{unit}", number.replace('.', ","))),
    ]
}

/// Returns whether a comma in place of the dot of `text` could separate thousands.
fn is_ambiguous(text: &str) -> bool {
    text.split_once('.').is_some_and(|(before, after)| {
        let whole = before.rsplit(|c: char| !c.is_ascii_digit()).next().unwrap_or_default();
        let places = after.chars().take_while(char::is_ascii_digit).count();
        places == 3 && whole.len() <= 3 && !whole.starts_with('0')
    })
}

/// All spellings of `text` must be read as `value`, except an ambiguous one, which must be refused with
/// `text` as one meaning.
fn check_spellings<T: PartialEq + std::fmt::Debug>(
    text: &str,
    long: &[(&str, &str)],
    value: &T,
    parse: fn(&str) -> Result<T, String>,
) {
    for spelled in spellings(text, long) {
        match parse(&spelled) {
            Err(why) if spelled.contains(',') && is_ambiguous(text) => {
                assert!(why.contains("two things") && why.contains(&format!("`{text}`")), "{why}");
            }
            read => assert_eq!(read.as_ref(), Ok(value), "{spelled}"),
        }
    }
}

const TIMES: [(&str, &str); 5] =
    [("d", "days"), ("h", "hours"), ("m", "min"), ("s", "seconds"), ("ms", "milliseconds")];
const BITS: [(&str, &str); 4] =
    [("gbit", "Gbit/s"), ("mbit", "Mbits/s"), ("kbit", "Kbit/sec"), ("bit", "bits per second")];

proptest! {
    #![proptest_config(ProptestConfig { cases: 1_000, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn written_values_are_read_in_every_spelling(
        micros in 0u64..200_000_000_000,
        short in 0u64..2_000_000,
        share in 0u32..=1_000_000,
        bits in 0u64..100_000_000_000,
        zeros in 0u32..9,
    ) {
        for micros in [micros, short] {
            let duration = Duration::from_micros(micros);
            check_spellings(&format_duration(duration), &TIMES, &duration, parse_duration);
        }
        let share = Share::millionths(share);
        check_spellings(&share.to_string(), &[("%", "percent")], &share, parse_share);
        let bits = bits / 10u64.pow(zeros) * 10u64.pow(zeros);
        check_spellings(&format_bits(bits), &BITS, &bits, parse_bits);
    }

    /// Every suggested value in the message must be accepted.
    #[test]
    fn any_text_is_accepted_or_refused_with_accepted_values(text in "[0-9]{0,4}[0-9.,dhmMsGbitpB%/ -]{0,12}") {
        fn check<T>(text: &str, parse: fn(&str) -> Result<T, String>) {
            let Err(why) = parse(text) else { return };
            let quoted: Vec<&str> = why.split('`').skip(1).step_by(2).collect();
            assert!(quoted.len() > 1, "{why}");
            for instead in &quoted[1..] {
                assert!(parse(instead).is_ok(), "{why}");
            }
        }
        check(&text, parse_duration);
        check(&text, parse_offset);
        check(&text, parse_share);
        check(&text, parse_rate);
        check(&text, parse_bits);
    }
}
