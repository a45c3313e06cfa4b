//! What must hold for any input. Property tests and `proto/fuzz` call it.

use crate::tokens::Tokens;
use crate::{Settings, check, dialect, source};

/// Any bytes as a script: its tokens, its rewritten text and its findings.
///
/// # Panics
/// A property does not hold.
pub fn dialect(input: &[u8]) {
    let text = source::decode(input);
    let tokens = Tokens::of(&text);
    let mut end = 0;
    for index in tokens.indices() {
        let span = tokens.span(index);
        assert!(end <= span.start && !span.is_empty(), "tokens are in order");
        assert!(!tokens.get(index).is_empty());
        assert_eq!(tokens.partner(tokens.partner(index)), index);
        end = span.end;
    }
    let lines = text.split('\n').count();
    let rewritten = dialect::modernize(&text);
    assert_eq!(
        rewritten.split('\n').count(),
        lines,
        "lines keep their numbers"
    );
    let mut findings = check::script("main.asc", &text);
    let refuse = |_: Option<crate::Destination<'_>>| Err("no".to_owned());
    findings.extend(check::hosts(&[("main.asc", text.clone())], &refuse));
    assert!(findings.iter().all(|it| (1..=lines).contains(&it.line)));
}

/// Any bytes as an `Application.xml`.
///
/// # Panics
/// A property does not hold.
pub fn settings(input: &[u8]) {
    let lines = 1..=source::decode(input).split('\n').count();
    match Settings::read(input) {
        Ok(settings) => assert!(settings.findings.iter().all(|it| lines.contains(&it.line))),
        Err(failure) => assert!(lines.contains(&(failure.line as usize))),
    }
}

/// Any bytes as an `.fso` file.
///
/// # Panics
/// A property does not hold.
pub fn fso(input: &[u8]) {
    // Random bytes rarely have the right length in their header.
    let mut file = input.to_vec();
    if let (Some(field), Ok(length)) = (file.get_mut(2..6), u32::try_from(input.len())) {
        field.copy_from_slice(&(length - 6).to_be_bytes());
    }
    let read = crate::fso::read(&file);
    assert!(file == input || crate::fso::read(input).is_err());
    match read {
        // A name, a value and the zero after it have a byte each at least.
        Ok(slots) => assert!(slots.len() * 3 <= file.len()),
        Err(crate::fso::Error::Slot(at)) => assert!(at < file.len()),
        Err(_) => {}
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    #[test]
    fn the_corpora_pass() {
        let corpora = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../proto/fuzz/corpus");
        for (name, run) in [
            ("script_dialect", dialect as fn(&[u8])),
            ("script_settings", settings),
            ("script_fso", fso),
        ] {
            let files = std::fs::read_dir(corpora.join(name)).unwrap();
            let inputs: Vec<_> = files
                .map(|it| std::fs::read(it.unwrap().path()).unwrap())
                .collect();
            assert!(!inputs.is_empty());
            for input in inputs {
                (0..=input.len()).for_each(|end| run(&input[..end]));
            }
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 1000, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn any_words_are_tokens(
            text in r#"(for ?|each |try ?|catch ?|if |const |function ?|in |v|1|RegExp|[ =;,.:<@+(){}\[\]'"/\\\né]|/\*|\*/){0,60}"#
        ) {
            dialect(text.as_bytes());
        }

        #[test]
        fn strings_and_comments_are_not_rewritten(inner in r"(for each \(v in o\)|const v|v = 1|RegExp\.\$1|[ ;(){}]){0,10}") {
            let text = format!("f('{inner}', \"{inner}\"); /* {inner} */ // {inner}");
            prop_assert_eq!(dialect::modernize(&text), text);
        }

        #[test]
        fn any_bytes_are_read(bytes: Vec<u8>) {
            dialect(&bytes);
            settings(&bytes);
        }
    }
}
