//! Tests that rewriting preserves the meaning of expressions and templates.

use super::*;
use crate::language::{EXPRESSIONS, Expression, json};

fn scope() -> Value {
    json::parse(br#"{"a": 7, "b": 2, "s": "text", "l": [3, 1, 2], "m": {"k": {"n": [4, 5]}, "z": null}}"#)
        .unwrap()
}

#[test]
fn an_expression_keeps_its_value() {
    let long = vec!["s"; 200].join(" ~ ");
    for text in [
        "[a - b - 1, a - (b - 1), a - b + 1, (a + b) * 3, a + b * 3, a / b, a // b % 2, b ** 3 ** 2, b ** (3 ** 2)]",
        "[-a ** 2, -(a ** 2), -l[0], -a | abs, -(a | abs), - -a, a ~ b + 1 ~ '' if false else a ~ b * 2]",
        "[not a == b, (not a) == b, a and b or s, a and (m.z or s), not (a and m.z), a or b and m.z]",
        "[1 < b <= 2 != a, (a < b) == false, a not in l, 1 in l, b > 1 not in l, a >= 7, a is not odd, a is gt b]",
        "[a if m.z else b if a else s, (a if a else b) if m.z else s, (a if m.z) | default(1), a is odd is true]",
        "[l[1:], l[:-1], l[::-1], s[1:3], l.0, m.k.n[-1], m['k']['n'], (l | sort)[0], 'abc'[1], (l | list).1]",
        "[(), (a,), (a, b), [], {}, {'x': {'y': a}, b: [s]}, dict(x=a, **m.k), range(*l[1:]) | list]",
        r#"[none, true, False, 1.0, 1e21, 1e-7, 1e999, 0x1f, 2 ** 100, 18446744073709551616, 'é\n\'"\\\u0001}}']"#,
        "[l | map('string') | join(', '), l | sort(reverse=true), l | select('>', 1) | list, '%s' | format(a)]",
        &long,
    ] {
        let rewritten = expression(text).unwrap();
        assert_eq!(rewritten.wrong_call, None, "{text}");
        let before = TEMPLATES.compile_expression(text).unwrap().eval(scope()).unwrap();
        let after = EXPRESSIONS.compile_expression(&rewritten.source).unwrap().eval(scope()).unwrap();
        assert_eq!(format!("{after:?}"), format!("{before:?}"), "{}", rewritten.source);
        let expression = Expression::compile("height", text, &["a", "b", "s", "l", "m"]).unwrap();
        assert_eq!(format!("{:?}", expression.evaluate(&scope()).unwrap()), format!("{before:?}"));
    }
}

#[test]
fn a_template_keeps_its_output() {
    let text = r#"one "line" {{ a }} {#- comment #} {% raw %}{{ raw }}{% endraw %}
            {%- for x in l if x > 1 %}{{ loop.cycle('a', 'b') }}{{ x }}{{ ',' if not loop.last }}{% else %}no{% endfor %}
            {% for key, value in m | items %}{{ key }}{% endfor %}{% for x in [] %}{% else %}empty{% endfor %}
            {% for x in [[1], [2]] recursive %}{{ loop(x) if x is sequence else x }}{% endfor %}
            {% for x in [m] | map(attribute='absent') %}{{ x | default('none') }}{% endfor %}
            {% if a < b %}less{% elif a == b %}equal{% else %}more{% endif %}
            {% set n = namespace(sum=0) %}{% set n.sum = a + b %}{% set p, q = a, b %}{{ n.sum }}{{ p }}{{ q }}
            {% set absent = m.absent %}{{ absent is defined }}{% set nothing = 1 if false %}{{ nothing }}
            {% set captured | upper | first %}text{% endset %}{{ captured }}{% with c = a, (d, e) = m.k.n %}{{ c + e }}{% endwith %}
            {% filter trim | upper %} {{ s }} {% endfilter %}{% autoescape true %}{{ '<' }}{% endautoescape %}{% do range(1) %}
            {% macro outer(x, y=b) %}{{ inner(x + y) }}{{ caller(x) }}{% endmacro %}{% macro inner(x) %}{{ x }}{% endmacro %}
            {% call(x) outer(a) %}{{ x }}{% endcall %}{% macro plain() %}{{ caller() }}{% endmacro %}{% call plain() %}!{% endcall %}
        "#;
    let rewritten = template(text).unwrap();
    assert_eq!(rewritten.wrong_call, None);
    assert_eq!(
        EXPRESSIONS.render_str(&rewritten.source, scope()).unwrap(),
        TEMPLATES.render_str(text, scope()).unwrap()
    );
}

#[test]
fn what_is_sliced_counts_as_used() {
    let uses_node = |template| variables_of_template(template).unwrap().contains("node");
    assert!(Expression::of_query("get('/q').a[1:] | length == 1").is_ok());
    assert!(Expression::of_query("node.name[1:]").is_err());
    assert!(Expression::compile("block.id", "it.hash[2:]", &["it"]).is_ok());
    assert!(uses_node("{{ node.name[2:] }}"));
    assert!(uses_node("{% macro own() %}{{ node.name[2:] }}{% endmacro %}{{ own() }}"));
    assert!(!uses_node("{% for node in nodes[1:] %}{{ node.name[2:] }}{% endfor %}"));
}
