//! A test declares how much of the machine it needs, and nextest runs fewer tests beside it.
//!
//! nextest knows only the names of tests. So the attribute appends the weight to the name, as in `a_page_plays__graphical`, and
//! `.config/nextest.toml` has one rule for each weight.

use proc_macro::{Ident, TokenStream, TokenTree};

const WEIGHTS: [&str; 4] = ["light", "heavy", "graphical", "alone"];

/// Goes before `#[test]`. A test without this attribute mostly waits for its processes.
///
/// | weight | the test |
/// |---|---|
/// | `heavy` | keeps a core busy |
/// | `graphical` | starts a browser or OBS; only one such test runs at a time |
/// | `alone` | needs the machine to itself, which is the default in the timed tier |
/// | `light` | is in the timed tier, but takes a quarter of a core at most |
///
/// # Panics
/// The weight is unknown, or the item is no function. The compiler reports the panic as an error.
#[proc_macro_attribute]
pub fn weight(weight: TokenStream, test: TokenStream) -> TokenStream {
    let weight = weight.to_string();
    assert!(WEIGHTS.contains(&&*weight), "expected one of {WEIGHTS:?}");
    let mut tokens = Vec::from_iter(test);
    let keyword = tokens.iter().position(|token| token.to_string() == "fn");
    assert!(keyword.is_some(), "expected a test function");
    let name = &mut tokens[keyword.unwrap_or_default() + 1];
    // A macro passes the name as a group, whose text is the name, too.
    *name = TokenTree::Ident(Ident::new(&format!("{name}__{weight}"), name.span()));
    let allowed = "#[allow(non_snake_case)]".parse::<TokenStream>();
    allowed.into_iter().flatten().chain(tokens).collect()
}
