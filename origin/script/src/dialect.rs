//! Rewrites JavaScript 1.5 to 1.8 in the language of the engine. Every line keeps its number.

mod constants;

use std::ops::Range;

use crate::tokens::Tokens;

/// A part of the text, and what replaces it.
type Edit = (Range<usize>, String);

/// Members that `js/legacy.js` defines.
const LEGACY: [&str; 5] = ["toSource", "uneval", "watch", "unwatch", "quote"];

pub(crate) fn modernize(text: &str) -> String {
    let tokens = Tokens::of(text);
    let mut edits = Vec::new();
    if tokens.indices().any(|index| is_legacy(&tokens, index)) {
        // A directive must stay the first statement.
        let is_strict = tokens.get(0).get(1..11) == Some("use strict");
        let at = if is_strict { tokens.span(0).end } else { 0 };
        edits.push((at..at, ";__legacy();".to_owned()));
    }
    for index in tokens.indices() {
        match tokens.get(index) {
            "for" => for_each(&tokens, index, &mut edits),
            "try" => guarded_catches(&tokens, index, &mut edits),
            _ => {}
        }
    }
    constants::rewrite(&tokens, &mut edits);
    edits.sort_by_key(|(span, _)| (span.start, span.end));
    let (mut out, mut copied) = (String::with_capacity(text.len()), 0);
    for (span, new) in edits {
        if let Some(same) = text.get(copied..span.start) {
            out.extend([same, &new]);
            copied = span.end;
        }
    }
    out + &text[copied..]
}

fn is_legacy(tokens: &Tokens<'_>, index: usize) -> bool {
    match (tokens.get(index), tokens.get(index + 1)) {
        ("RegExp", ".") => tokens.get(index + 2) != "prototype",
        ("RegExp", "[") => true,
        (word, _) => LEGACY.contains(&word),
    }
}

/// `for each (v in o)` becomes `for (v of __values(o))`.
fn for_each(tokens: &Tokens<'_>, index: usize, edits: &mut Vec<Edit>) {
    let (each, open) = (index + 1, index + 2);
    if (tokens.get(each), tokens.get(open)) != ("each", "(") || tokens.partner(open) == open {
        return;
    }
    if let Some(within) = tokens.siblings(open + 1).find(|it| tokens.get(*it) == "in") {
        edits.extend([
            (tokens.span(each), String::new()),
            (tokens.span(within), "of __values(".to_owned()),
            (tokens.span(tokens.partner(open)), "))".to_owned()),
        ]);
    }
}

/// `catch (e if c) {A} catch (f) {B}` becomes `catch (e) { if (c) {A} else try { throw e } catch (f) {B} }`.
fn guarded_catches(tokens: &Tokens<'_>, index: usize, edits: &mut Vec<Edit>) {
    let (mut end, mut guards) = (tokens.partner(index + 1), 0);
    let after = |token: usize| tokens.span(token).end..tokens.span(token).end;
    while (tokens.get(end + 1), tokens.get(end + 2)) == ("catch", "(") {
        let (name, guard) = (tokens.get(end + 3), end + 4);
        let block = tokens.partner(end + 2) + 1;
        if tokens.get(block) != "{" {
            break;
        }
        end = tokens.partner(block);
        if tokens.get(guard) != "if" {
            break;
        }
        guards += 1;
        let otherwise = match tokens.get(end + 1) {
            "catch" => format!(" else try {{ throw {name} }}"),
            _ => format!(" else throw {name};"),
        };
        edits.push((tokens.span(guard), ") { if (".to_owned()));
        edits.push((after(end), otherwise));
    }
    if guards > 0 {
        edits.push((after(end), "}".repeat(guards)));
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    #[test]
    fn for_each_becomes_for_of() {
        for (old, new) in [
            (
                "for each(v in a[b in c]) { for each (w in v) w; }",
                "for (v of __values( a[b in c])) { for  (w of __values( v)) w; }",
            ),
            ("for (i in o) each(i);", "for (i in o) each(i);"),
            (
                "x = 'for each (a in b)'; // for each (a in b)",
                "x = 'for each (a in b)'; // for each (a in b)",
            ),
            (
                "r = /'/; for each (a in b);",
                "r = /'/; for  (a of __values( b));",
            ),
            (
                "h = w++ / 2; for each (a in b); k = 1 / 2",
                "h = w++ / 2; for  (a of __values( b)); k = 1 / 2",
            ),
        ] {
            assert_eq!(modernize(old), new);
        }
    }

    #[test]
    fn nesting_takes_no_stack() {
        let deep = "for each (v in ".repeat(100_000) + &")".repeat(100_000);
        assert_eq!(modernize(&deep).matches("__values").count(), 100_000);
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn any_text_keeps_its_lines(
            text in r#"(for |each |try |catch |if |const |function |in |v | |=|;|,|\(|\)|'|"|/|\\|\[|\]|\{|\}|\n|é|/\*|\*/){0,60}"#
        ) {
            let rewritten = modernize(&text);
            prop_assert_eq!(rewritten.matches('\n').count(), text.matches('\n').count());
            if !["each", "catch", "const"].iter().any(|word| text.contains(word)) {
                prop_assert_eq!(rewritten, text);
            }
        }
    }
}
