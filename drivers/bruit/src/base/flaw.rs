//! Recognises the remains of another syntax in a typed value, such as the quotes that `docker run --env-file`
//! keeps, a comment, or a Windows line ending.

use bruit_core::text::needs_escape;

/// A part of a value that its author has probably not intended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Flaw {
    Quotes,
    Comment,
    Invisible(char),
    OuterWhitespace,
    Tilde,
    Variable,
    Punctuation(char),
}

impl Flaw {
    /// Finds a flaw in a number, a keyword or an address.
    pub(crate) fn in_syntax(text: &str) -> Option<Self> {
        if has_quotes(text) { Some(Self::Quotes) } else { has_comment(text).then_some(Self::Comment) }
    }

    /// Finds a flaw in a name or a tag. Inner quotes do not count, because a tag may contain JSON.
    pub(crate) fn in_label(text: &str) -> Option<Self> {
        if text.starts_with(is_quote) || text.ends_with(is_quote) {
            return Some(Self::Quotes);
        }

        // A `#` at the start follows no value, and is common in colours and channel names.
        let is_commented = text.split_once(char::is_whitespace).is_some_and(|(_, rest)| has_comment(rest));
        Self::invisible(text).or(is_commented.then_some(Self::Comment))
    }

    pub(crate) fn in_path(text: &str) -> Option<Self> {
        let unexpanded = match text.chars().next() {
            Some('~') => Some(Self::Tilde),
            Some('$') => Some(Self::Variable),
            _ => None,
        };
        let padding = (text.trim() != text).then_some(Self::OuterWhitespace);
        Self::in_syntax(text).or_else(|| Self::invisible(text)).or(padding).or(unexpanded)
    }

    /// Finds a flaw in one item of a list of voters. Names such as `db#1` and `db[1]` have none.
    pub(crate) fn in_voter(name: &str) -> Option<Self> {
        if name.ends_with('#') {
            return Some(Self::Comment);
        }
        if name.starts_with('$') || Self::inner_variable(name).is_some() {
            return Some(Self::Variable);
        }

        let punctuation = list_punctuation(name).map(Self::Punctuation);
        Self::in_syntax(name).or_else(|| Self::invisible(name)).or(punctuation)
    }

    /// Finds a variable in the syntax of a shell or of Kubernetes, anywhere in a value.
    pub(crate) fn inner_variable(text: &str) -> Option<Self> {
        (text.contains("${") || text.contains("$(")).then_some(Self::Variable)
    }

    fn invisible(text: &str) -> Option<Self> {
        let has_no_width = |c| matches!(c, '\u{200b}' | '\u{2060}' | '\u{feff}');
        text.chars().find(|c| needs_escape(*c) || has_no_width(*c)).map(Self::Invisible)
    }

    /// Describes the flaw, as a phrase that follows the kind of the value.
    pub(crate) fn condition(self) -> String {
        match self {
            Self::Quotes => "contains quotes".to_owned(),
            Self::Comment => "contains a comment".to_owned(),
            Self::Invisible(c) => format!("contains the invisible character {}", c.escape_default()),
            Self::OuterWhitespace => "starts or ends with whitespace".to_owned(),
            Self::Tilde => "starts with an unexpanded ~".to_owned(),
            Self::Variable => "contains an unexpanded variable".to_owned(),
            Self::Punctuation(c) => format!("contains a stray {c:?}"),
        }
    }

    pub(crate) const fn remedy(self) -> &'static str {
        match self {
            Self::Quotes => "remove the quotes",
            Self::Comment => "move the comment to a line of its own",
            Self::Invisible('\r') => "save the file with Unix line endings",
            Self::Invisible(_) => "remove that character",
            Self::OuterWhitespace => "remove the whitespace",
            Self::Tilde => "write the full path",
            Self::Variable => "write the variable's value",
            Self::Punctuation(_) => "write only names and commas, as in a,b,c",
        }
    }
}

/// Returns whether `c` is a quotation mark, including the typographic forms that editors substitute.
pub(crate) const fn is_quote(c: char) -> bool {
    matches!(c, '"' | '\'' | '`' | '«' | '»' | '‹' | '›' | '\u{2018}'..='\u{201f}')
}

/// Returns whether a text contains a quotation mark. An apostrophe inside a word is none.
fn has_quotes(text: &str) -> bool {
    text.match_indices(is_quote).any(|(at, mark)| {
        let is_inside_word = text[..at].ends_with(char::is_alphanumeric)
            && text[at + mark.len()..].starts_with(char::is_alphanumeric);
        !(is_inside_word && matches!(mark, "'" | "’"))
    })
}

fn has_comment(text: &str) -> bool {
    text.split_whitespace().any(|word| word.starts_with('#'))
}

/// Returns the character that shows a name to be a piece of a list in another syntax, such as JSON or YAML.
fn list_punctuation(name: &str) -> Option<char> {
    let first = name.chars().next()?;
    if "[{(<=".contains(first) || name.chars().all(|c| c.is_ascii_punctuation()) {
        return Some(first);
    }

    let unpaired = |(open, close)| match (name.contains(open), name.contains(close)) {
        (true, false) => Some(open),
        (false, true) => Some(close),
        _ => None,
    };
    [('[', ']'), ('{', '}'), ('(', ')')].into_iter().find_map(unpaired)
}

/// Parses one name in a file with a plain list of voters, and removes its quotes. Most punctuation is
/// rejected, so that a file in another format cannot produce voters that do not exist.
pub fn plain_name(text: &str) -> Result<String, String> {
    let name = text.trim_matches(['"', '\'']);
    let is_plain = |c: char| c.is_alphanumeric() || matches!(c, '-' | '_' | '.');
    let Some(invalid) = name.chars().find(|c| !is_plain(*c)) else { return Ok(name.to_owned()) };

    let advice = match invalid {
        ' ' if name.starts_with("- ") => "remove the leading '-'".to_owned(),
        c if c.is_whitespace() || c == ';' => "separate names with commas".to_owned(),
        ':' => "remove the ':' and everything after it".to_owned(),
        c => format!("remove the {c:?}"),
    };
    Err(format!("{name:?} is not valid in a plain list of names: {advice}"))
}
