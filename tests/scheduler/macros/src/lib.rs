//! The attribute that runs a test on the scheduler. `pyralog-scheduler` exports it.

use proc_macro::{Delimiter, Group, TokenStream, TokenTree};

/// Runs a test in simulated time, or on real threads if `PYRALOG_REAL_THREADS=1` is set.
///
/// An `async fn` gets a runtime, and the arguments are those of tokio's attribute for tests. The flavor
/// `multi_thread` has two workers by default, because the scheduler shows a test only one processor.
/// A plain `fn` takes no arguments.
///
/// The test returns nothing. It cannot use `should_panic`, because its body runs in a child process.
#[proc_macro_attribute]
pub fn test(arguments: TokenStream, item: TokenStream) -> TokenStream {
    let mut attributes: Vec<TokenTree> = item.into_iter().collect();
    let is_keyword = |token: &TokenTree| is_word(token, "async") || is_word(token, "fn");
    let Some(start) = attributes.iter().position(is_keyword) else {
        return parse(r#"compile_error!("only a function can be a test");"#);
    };
    let function = attributes.split_off(start);
    let is_async = is_word(&function[0], "async");
    let name = function[if is_async { 2 } else { 1 }].clone();

    // The original function becomes a local function of a test with the same name.
    let mut body = TokenStream::from_iter(function);
    let main = match is_async {
        true => {
            body.extend(runtime_attribute(arguments));
            body.extend(parse(&format!(
                "async fn run_on_runtime() {{ \
                 ::pyralog_scheduler::yield_when_pending(::std::boxed::Box::pin({name}())).await }}"
            )));
            "run_on_runtime".to_owned()
        }
        false if arguments.is_empty() => name.to_string(),
        false => return parse(r#"compile_error!("only an async test takes arguments");"#),
    };
    body.extend(parse(&format!(
        "if ::pyralog_scheduler::uses_real_threads() {{ {main}() }} \
         else {{ ::pyralog_scheduler::run_test({main}) }}"
    )));

    let mut test = parse("#[::core::prelude::v1::test]");
    test.extend(attributes);
    test.extend(parse("fn"));
    test.extend([name]);
    test.extend(parse("()"));
    test.extend([TokenTree::from(Group::new(Delimiter::Brace, body))]);
    test
}

/// The attribute that gives an `async fn` its runtime.
fn runtime_attribute(arguments: TokenStream) -> TokenStream {
    let has = |word| arguments.clone().into_iter().any(|token| is_word(&token, word));
    let default = if !has("flavor") {
        r#"flavor = "current_thread","#
    } else if has(r#""multi_thread""#) && !has("worker_threads") {
        "worker_threads = 2,"
    } else {
        ""
    };
    parse(&format!("#[::tokio::main({default} {arguments})]"))
}

fn is_word(token: &TokenTree, word: &str) -> bool {
    !matches!(token, TokenTree::Group(_)) && token.to_string() == word
}

fn parse(code: &str) -> TokenStream {
    code.parse().expect("the code consists of valid tokens")
}
