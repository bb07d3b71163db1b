//! The file that `bruit config --example` prints: every option and setting with its meaning and default, all of them as comments.

use std::fmt::Write;

use bruit_driver::overlay;
use bruit_udp::core::{Config, ExtendedConfig};
use toml::Value;

use super::effective::{quoted, value_text};
use super::options::agent_options;

/// The meaning of each setting, one a line, with a tab behind its name.
const MEANINGS: &str = include_str!("settings.tsv");
/// The width of comments, so that they fit a terminal of 80 columns.
const WIDTH: usize = 76;

const HEAD: &str = "\
# Agent configuration: bruit agent --config FILE
#
# A commented line such as #zone = \"\" shows the default or a placeholder.
# Uncomment it to set a value.
# The command line overrides environment variables such as BRUIT_BIND, which
# override this file. `bruit config --check FILE` validates the file, and
# `bruit reload` makes a running agent reload it.
#
# Agent options. They must appear above the first [table].

# The cluster name, which must be the same on all members. Required.
#cluster = \"my-cluster\"
";

/// The whole file.
pub(super) fn example() -> String {
    let mut text = HEAD.to_owned();
    for option in agent_options() {
        let (help, default) = option.help();
        text.push('\n');
        comment(&mut text, &help);
        let default = default.filter(|_| !option.is_switch());
        let value = default.map_or_else(|| option.placeholder(), |default| quoted(&default));
        let _ = writeln!(text, "#{} = {value}", option.name().replace('-', "_"));
    }
    text += "\n# Protocol settings. Durations are strings such as \"500ms\".\n\
             # Settings marked as shared must be the same on all members.\n";
    let table = overlay::to_table(&Config::lan("my-cluster"), &ExtendedConfig::default()).unwrap_or_default();
    let (parts, single): (Vec<_>, Vec<_>) = table.iter().partition(|(_, value)| value.is_table());
    for (name, value) in single.into_iter().filter(|(name, _)| *name != "cluster") {
        setting(&mut text, "", name, value);
    }
    for (part, settings) in parts {
        let _ = write!(text, "\n[{part}]\n");
        for (name, value) in settings.as_table().into_iter().flatten() {
            setting(&mut text, &format!("{part}."), name, value);
        }
    }
    text
}

fn setting(text: &mut String, part: &str, name: &str, value: &Value) {
    let full = format!("{part}{name}");
    let meaning = MEANINGS.lines().filter_map(|line| line.split_once('\t')).find(|(of, _)| *of == full);
    text.push('\n');
    comment(text, &without_rule_id(meaning.map(|(_, meaning)| meaning).unwrap_or_default()));
    let _ = writeln!(text, "#{name} = {}", value_text(value));
}

/// Removes a reference to the protocol rules, which only contributors need.
fn without_rule_id(meaning: &str) -> String {
    let parts =
        meaning.split_once(" (rule").and_then(|(before, rest)| Some((before, rest.split_once(')')?.1)));
    parts.map_or_else(|| meaning.to_owned(), |(before, after)| format!("{before}{after}"))
}

/// Adds a text as comments, broken at its spaces.
fn comment(text: &mut String, words: &str) {
    // The command line leaves out the last one.
    let words = if words.ends_with('.') { words.to_owned() } else { format!("{words}.") };
    for paragraph in words.lines().filter(|line| !line.trim().is_empty()) {
        let mut line = String::from("#");
        for word in paragraph.split_whitespace() {
            if line.chars().count() + 1 + word.chars().count() > WIDTH {
                let _ = writeln!(text, "{line}");
                "#".clone_into(&mut line);
            }
            line.push(' ');
            line += word;
        }
        let _ = writeln!(text, "{line}");
    }
}
