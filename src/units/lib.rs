//! A `#[test]` attribute that compiles a unit test into its library.
//!
//! Cargo compiles a library twice: for its users, and again with its unit tests. The core and the
//! simulator are optimized even in debug builds, so the second time costs minutes. With their feature
//! `unit-tests`, a build script sets `cfg(test)`, this attribute replaces the built-in one, and the
//! binary `tests/units.rs` runs what it has registered. `./check` builds them that way. Plain
//! `cargo test` runs the same tests under the usual harness.

use proc_macro::{TokenStream, TokenTree};

/// Registers a function as a `crate::UnitTest`. It honours `#[should_panic(expected = "…")]`.
///
/// # Panics
/// On `#[ignore]` and other forms of `#[should_panic]`, which the compiler reports as an error.
#[proc_macro_attribute]
pub fn test(_arguments: TokenStream, mut function: TokenStream) -> TokenStream {
    let mut tokens = function.clone().into_iter();
    let mut expected_panic = "None".to_owned();
    for token in tokens.by_ref().take_while(|token| token.to_string() != "fn") {
        if let TokenTree::Group(attribute) = token
            && let Some(text) = panic_text(attribute.stream())
        {
            expected_panic = format!("Some({text})");
        }
    }
    let name = tokens.next().expect("a test is a function");
    let registration = format!(
        "::inventory::submit!(crate::UnitTest {{
            path: concat!(module_path!(), \"::{name}\"),
            function: {name},
            expected_panic: {expected_panic},
        }});"
    );
    function.extend(registration.parse::<TokenStream>().expect("the registration is Rust"));
    function
}

/// Returns the literal of a `should_panic` attribute, and `None` for any other attribute.
fn panic_text(attribute: TokenStream) -> Option<TokenTree> {
    let mut tokens = attribute.into_iter();
    match (tokens.next()?.to_string().as_str(), tokens.next()) {
        ("should_panic", Some(TokenTree::Group(arguments))) => arguments.stream().into_iter().last(),
        ("should_panic", _) => panic!("write `#[should_panic(expected = \"…\")]`"),
        ("ignore", _) => panic!("`#[ignore]` is not supported; `.ci/long-tests` lists the slow tests"),
        _ => None,
    }
}
