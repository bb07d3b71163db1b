//! Documentation and messages use standard terminology.
//!
//! The test searches Markdown, comments and string literals for the phrases in [`DENIED`]. It matches whole
//! words, ignores case and follows a phrase across a line break. It skips code spans, fenced code blocks and
//! link targets, so a public name that contains a denied word can be written in backticks.

use std::fs;
use std::path::{Path, PathBuf};

/// The spellings of each denied phrase, in lower case, and its replacement.
const DENIED: &[(&[&str], &str)] = &[
    (&["anew"], "again"),
    (&["calendar", "calendars"], "wall clock"),
    (&["for good"], "permanently"),
    (&["in good order"], "gracefully"),
    (&["key of the cluster", "keys of the cluster"], "KV key, or the KV store"),
    (&["left aside"], "archived"),
    (&["mend", "mends", "mended", "mending"], "fix"),
    (&["side of a cut", "sides of a cut"], "side of a partition"),
    (&["the own"], "the local, or this node's"),
    (&["whoever"], "the name of the actor, such as the leader or a client"),
    (&["wish", "wishes"], "lock request"),
];

/// Replaces text that is not prose. No phrase matches across it.
const GAP: char = '\0';

#[test]
fn the_repository_contains_no_denied_phrase() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the tests are in the repository");
    let files = files(root);
    assert!(files.contains(&root.join("docs/internals/rules.md")), "the search misses files");
    let mut found = Vec::new();
    // This file quotes the phrases, and the mutants quote source code.
    for file in files
        .iter()
        .filter(|file| !file.ends_with("it/vocabulary.rs") && !file.ends_with("mutants/src/locks.rs"))
    {
        let name = file.strip_prefix(root).unwrap_or(file).display().to_string();
        let text = fs::read_to_string(file).unwrap_or_else(|error| panic!("{name}: {error}"));
        found.extend(check(&name, &text));
    }
    assert!(found.is_empty(), "denied phrases found:\n{}", found.join("\n"));
}

#[test]
fn a_finding_names_the_file_the_line_the_phrase_and_its_replacement() {
    assert_eq!(
        check("a.md", "# Clocks\n\nThe Calendar stops **for\ngood**.\n"),
        [
            r#"a.md:3: denied phrase "calendar"; write: wall clock"#,
            r#"a.md:3: denied phrase "for good"; write: permanently"#,
        ]
    );
}

#[test]
fn every_denied_phrase_is_found() {
    for phrase in DENIED.iter().flat_map(|(spellings, _)| *spellings) {
        assert_eq!(check("a.md", phrase).len(), 1, "{phrase}");
    }
}

#[test]
fn comments_and_string_literals_are_checked() {
    for source in [
        "/// It stops for\n    /// good.",
        "let a = 1; // anew",
        "/* a /* nested */ wish */",
        "f(\"it stops for \\\n    good\")",
        r#"f("a \"quote\"\nanew")"#,
        r##"f(r#"a "quote" anew"#)"##,
        r#"fn f<'a>() { g('"', '\"', "anew") }"#,
        "f(\"an unmatched `\");\n// anew, `code`",
        "f(\"```\");\n// anew",
        "/// ```\n/// code\n/// ```\n/// anew",
    ] {
        assert_eq!(check("a.rs", source).len(), 1, "{source}");
    }
    assert_eq!(check("a.toml", "# anew\ncalendar = 'a wish'\nb = \"a wish\"").len(), 3);
}

#[test]
fn code_and_parts_of_words_are_not_checked() {
    for text in [
        "The owner recommends calendar_nanos and --for-good.",
        "`calendar`, `left\naside`, ``a ` wish`` and [a link](mended.rs)",
        "```sh\ncalendar\n\nwish\n```",
        "what it is for. Good",
        "what it is for\n\ngood",
        "the `node's` own",
    ] {
        assert_eq!(check("a.md", text), [""; 0]);
    }
    for source in [
        "let calendar = wish; // `wish`",
        "//! ```\n//! let wish = 1;\n//! ```",
        r#"f("{calendar:?}", "for", "good", r"\", wish)"#,
    ] {
        assert_eq!(check("a.rs", source), [""; 0]);
    }
}

/// Returns the Markdown, Rust and TOML files at or below `path`.
fn files(path: &Path) -> Vec<PathBuf> {
    if !path.is_dir() {
        let is_checked = path.extension().is_some_and(|end| end == "md" || end == "rs" || end == "toml");
        return if is_checked { vec![path.into()] } else { Vec::new() };
    }
    let entries = fs::read_dir(path).expect("the directory is readable");
    let mut paths: Vec<_> = entries.map(|entry| entry.expect("the entry is readable").path()).collect();
    paths.sort();
    let is_skipped = |path: &PathBuf| {
        path.ends_with("target")
            || path.ends_with("guides")
            || path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"."))
    };
    paths.iter().filter(|path| !is_skipped(path)).flat_map(|path| files(path)).collect()
}

/// Returns one message for each denied phrase in `text`. The extension of `name` selects the syntax.
fn check(name: &str, text: &str) -> Vec<String> {
    let passages = match name.rsplit_once('.') {
        Some((_, "rs")) => passages(text, rust_token),
        Some((_, "toml")) => passages(text, toml_token),
        _ => vec![(1, text.to_owned())],
    };
    let mut found = Vec::new();
    for (first_line, passage) in passages {
        let prose = without_spans(&without_fences(&passage)).to_lowercase();
        for (at, _) in prose.char_indices().filter(|&(at, _)| !prose[..at].ends_with(is_word)) {
            for (spellings, replacement) in DENIED {
                for phrase in spellings.iter().filter(|phrase| starts_with_phrase(&prose[at..], phrase)) {
                    let line = first_line + newlines(&prose[..at]);
                    found.push(format!("{name}:{line}: denied phrase {phrase:?}; write: {replacement}"));
                }
            }
        }
    }
    found
}

/// Returns whether `text` starts with the words of `phrase`, within one paragraph.
fn starts_with_phrase(text: &str, phrase: &str) -> bool {
    let (word, remaining_words) = phrase.split_once(' ').unwrap_or((phrase, ""));
    let Some(rest) = text.strip_prefix(word).filter(|rest| !rest.starts_with(is_word)) else { return false };
    let next = rest.trim_start_matches(|c: char| c.is_whitespace() || c == '*' || c == '>');
    let separator = &rest[..rest.len() - next.len()];
    remaining_words.is_empty() || (newlines(separator) < 2 && starts_with_phrase(next, remaining_words))
}

fn is_word(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

fn newlines(text: &str) -> usize {
    text.matches('\n').count()
}

/// Empties the lines of fenced code blocks.
fn without_fences(text: &str) -> String {
    let mut in_block = false;
    let lines = text.lines().map(|line| {
        let is_fence = line.trim_start().starts_with("```");
        in_block ^= is_fence;
        if in_block || is_fence { "" } else { line }
    });
    lines.collect::<Vec<_>>().join("\n")
}

/// Masks code spans, link targets and format placeholders. Line breaks are preserved.
fn without_spans(mut text: &str) -> String {
    let mut prose = String::new();
    while let Some(first) = text.chars().next() {
        if let Some(len) = span_len(text) {
            prose.extend(text[..len].chars().map(|c| if c == '\n' { c } else { GAP }));
            text = &text[len..];
        } else {
            prose.push(first);
            text = &text[first.len_utf8()..];
        }
    }
    prose
}

/// Returns the length of the code span, link target or format placeholder at the start of `text`.
fn span_len(text: &str) -> Option<usize> {
    let ticks = text.len() - text.trim_start_matches('`').len();
    let word = || text.split(char::is_whitespace).next();
    if ticks > 0 {
        let paragraph = text[ticks..].split("\n\n").next()?;
        Some(paragraph.find(&text[..ticks])? + 2 * ticks)
    } else if text.starts_with("](") {
        Some(word()?.find(')')? + 1)
    } else if text.starts_with('{') {
        Some(word()?.find('}')? + 1)
    } else {
        None
    }
}

/// The length of a token in bytes, and its text if it is a comment or a string literal.
type Token = (usize, Option<String>);

/// Returns the comments and string literals of `source`, each with the number of its first line.
fn passages(mut source: &str, next_token: fn(&str) -> Token) -> Vec<(usize, String)> {
    let mut found = Vec::new();
    let mut line = 1;
    while !source.is_empty() {
        let (len, text) = next_token(source);
        found.extend(text.map(|text| (line, text)));
        line += newlines(&source[..len]);
        source = &source[len..];
    }
    found
}

fn rust_token(source: &str) -> Token {
    if source.starts_with("//") {
        line_comments(source, "//")
    } else if source.starts_with("/*") {
        block_comment(source)
    } else if source.starts_with('"') {
        string(source)
    } else if let Some(literal) = [r#"'"'"#, r#"'\"'"#].iter().find(|literal| source.starts_with(**literal)) {
        (literal.len(), None)
    } else {
        raw_string(source).unwrap_or_else(|| code(source))
    }
}

fn toml_token(source: &str) -> Token {
    if source.starts_with('#') {
        line_comments(source, "#")
    } else if source.starts_with(r#"""""#) {
        delimited(source, 3, r#"""""#)
    } else if source.starts_with("'''") {
        delimited(source, 3, "'''")
    } else if source.starts_with('"') {
        string(source)
    } else if source.starts_with('\'') {
        delimited(source, 1, "'")
    } else {
        code(source)
    }
}

fn code(source: &str) -> Token {
    (source.chars().next().map_or(0, char::len_utf8), None)
}

/// Reads consecutive line comments as one passage.
fn line_comments(source: &str, marker: &str) -> Token {
    let mut len = 0;
    let mut text = String::new();
    for line in source.split_inclusive('\n') {
        let Some(comment) = line.trim_start().strip_prefix(marker) else { break };
        len += line.len();
        text += comment.trim_start_matches(['/', '!']);
    }
    (len, Some(text))
}

fn block_comment(source: &str) -> Token {
    let mut depth = 1;
    let mut len = 2;
    while depth > 0 && len < source.len() {
        let (change, step) = match source.as_bytes()[len..] {
            [b'/', b'*', ..] => (1, 2),
            [b'*', b'/', ..] => (-1, 2),
            _ => (0, 1),
        };
        depth += change;
        len += step;
    }
    (len, Some(source[..len].to_owned()))
}

/// Reads a quoted string. An escape sequence becomes a space, and a line continuation a line break.
fn string(source: &str) -> Token {
    let mut text = String::new();
    let mut chars = source.char_indices().skip(1);
    while let Some((at, c)) = chars.next() {
        match c {
            '"' => return (at + 1, Some(text)),
            '\\' => text.push(if matches!(chars.next(), Some((_, '\n'))) { '\n' } else { ' ' }),
            _ => text.push(c),
        }
    }
    (source.len(), Some(text))
}

fn raw_string(source: &str) -> Option<Token> {
    let rest = source.strip_prefix('r')?;
    let hashes = &rest[..rest.len() - rest.trim_start_matches('#').len()];
    rest[hashes.len()..].starts_with('"').then(|| delimited(source, hashes.len() + 2, &format!("\"{hashes}")))
}

/// Reads a literal without escapes, from byte `start` to the delimiter `close`.
fn delimited(source: &str, start: usize, close: &str) -> Token {
    let (text, rest) = source[start..].split_once(close).unwrap_or((&source[start..], ""));
    (source.len() - rest.len(), Some(text.to_owned()))
}
