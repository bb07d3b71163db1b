//! Checks that `docs/settings.md` lists every setting with the defaults and limits of the code.
//!
//! This file generates the list. Names and defaults come from the presets, limits from the errors of
//! `Config::validate`, and descriptions from the first sentence of each field's rustdoc. `BRUIT_WRITE=1`
//! rewrites the page.

#![expect(clippy::wildcard_enum_match_arm, reason = "only some kinds of values and errors occur in settings")]

use core::fmt::Write;
use core::time::Duration;
use std::path::{Path, PathBuf};

use bruit_core::{Config, ConfigError};
use serde_json::{Map, Value, json};

const GENERATED_TEXT_MARKER: &str = "<!-- made by tests/it/repository/settings.rs -->\n";
/// The parts of [`Config`] with the types and the files that define them.
const CONFIG_SECTIONS: [(&str, &str, &str); 7] = [
    ("", "Config", "config.rs"),
    ("membership", "MembershipConfig", "config.rs"),
    ("broadcast", "BroadcastConfig", "config/broadcast.rs"),
    ("store", "StoreConfig", "config/store.rs"),
    ("quorum", "QuorumConfig", "config/quorum.rs"),
    ("election", "ElectionConfig", "config/election.rs"),
    ("registers", "RegistersConfig", "config/registers.rs"),
];

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("the tests are in the repository").into()
}

#[test]
fn settings_page_matches_code() {
    let path = root().join("docs/settings.md");
    let page = std::fs::read_to_string(&path).expect("the page exists");
    let (introduction, list) = page.split_once(GENERATED_TEXT_MARKER).expect("the page has a list");
    let generated = list_of_settings();
    let meanings = meanings(&generated);
    let example = root().join("drivers/agent/src/config/settings.tsv");

    if std::env::var_os("BRUIT_WRITE").is_some() {
        std::fs::write(&example, &meanings).expect("the meanings can be written");
        std::fs::write(&path, format!("{introduction}{GENERATED_TEXT_MARKER}{generated}"))
            .expect("the page can be written");
        return;
    }

    assert!(
        std::fs::read_to_string(&example).is_ok_and(|found| found == meanings),
        "{} differs from the code; regenerate it as shown below",
        example.display()
    );

    let first_difference = generated.lines().zip(list.lines()).find(|(generated, found)| generated != found);
    assert!(
        generated == list,
        "docs/settings.md differs from the code: {first_difference:?}. \
         BRUIT_WRITE=1 cargo test -p bruit-tests --test it -- settings regenerates it."
    );
}

/// The settings with their meanings, for the file that `bruit config --example` prints.
fn meanings(list: &str) -> String {
    let rows = list.lines().filter_map(|line| line.strip_prefix("| `")?.split_once("` | "));
    let meaning =
        |row: &str| row.trim_end_matches(" |").rsplit(" | ").next().unwrap_or_default().replace("**", "");
    rows.map(|(name, row)| format!("{name}\t{}\n", meaning(row))).collect()
}

#[test]
fn settings_named_in_the_page_introduction_exist() {
    let page = std::fs::read_to_string(root().join("docs/settings.md")).expect("the page exists");
    let (introduction, _) = page.split_once(GENERATED_TEXT_MARKER).expect("the page has a list");
    let lan = json!(Config::lan("any"));
    let rows = introduction.lines().filter_map(|line| line.strip_prefix("| `")?.split('`').next());
    let missing = |name: &&str| lan.pointer(&format!("/{}", name.replace('.', "/"))).is_none();
    let names: Vec<&str> = rows.filter(|name| *name != "preset").collect();
    assert!(names.len() >= 10, "{names:?}");
    assert_eq!(names.iter().find(|name| missing(name)), None);
}

/// Returns the settings that members compare through `Config::shared_digest`.
fn shared() -> Vec<String> {
    let source =
        std::fs::read_to_string(root().join("core/src/api/config.rs")).expect("the source file exists");
    let (_, list) = source.split_once("const SHARED_FIELDS").expect("config.rs defines the list");
    let (list, _) = list.split_once("];").expect("the list ends");
    list.split('"').skip(1).step_by(2).map(|name| format!(".{name}")).collect()
}

fn list_of_settings() -> String {
    let compared = shared();
    let presets = [Config::lan("any"), Config::local("any"), Config::wan("any")].map(|preset| json!(preset));
    let mut text = String::new();

    for (part, name, file) in CONFIG_SECTIONS {
        let source =
            std::fs::read_to_string(root().join("core/src/api").join(file)).expect("the source file exists");
        let title = if part.is_empty() { "General" } else { part };
        let _ =
            write!(text, "\n### {title}\n\n| setting | default | limits | meaning |\n|---|---|---|---|\n");

        for (field, meaning) in fields(&source, name) {
            let path = if part.is_empty() { field.to_owned() } else { format!("{part}.{field}") };
            let pointer = format!("/{}", path.replace('.', "/"));
            let [lan, local, wan] =
                presets.each_ref().map(|preset| preset.pointer(&pointer).expect("a setting"));
            if CONFIG_SECTIONS.iter().any(|(part, ..)| *part == path) {
                continue;
            }

            // The digest's `quota_bytes` belongs to the store.
            let is_compared =
                !path.starts_with("registers.") && compared.iter().any(|name| path.ends_with(name.as_str()));
            let shared = if path == "cluster" || is_compared { " **Shared.**" } else { "" };

            let mut default = if path == "cluster" { "none".to_owned() } else { format_value(lan, &path) };
            for (preset, value) in [("local", local), ("wan", wan)] {
                if value != lan {
                    let _ = write!(default, "; `{preset}` {}", format_value(value, &path));
                }
            }

            let limits = limits(&pointer);
            let _ = writeln!(text, "| `{path}` | {default} | {limits} | {meaning}{shared} |");
        }
    }
    text
}

/// The fields of a struct with the first sentence of their documentation, from its source.
fn fields<'a>(source: &'a str, name: &str) -> Vec<(&'a str, String)> {
    let start = source.find(&format!("pub struct {name} {{")).expect("the struct is in this file");
    let mut fields = Vec::new();
    let mut doc = String::new();
    for line in source[start..].lines().skip(1).map(str::trim).take_while(|line| *line != "}") {
        if let Some(text) = line.strip_prefix("///") {
            doc += text;
        } else if let Some((field, _)) = line.strip_prefix("pub ").and_then(|line| line.split_once(':')) {
            fields.push((field, first_sentence(&core::mem::take(&mut doc))));
        }
    }
    fields
}

fn first_sentence(doc: &str) -> String {
    let doc = doc.trim().strip_prefix("**Shared.** ").unwrap_or(doc.trim());
    let end = doc.find(". ").map_or(doc.len(), |end| end + 1);

    // Replace each intra-doc link with its text.
    let mut text = String::new();
    let mut rest = &doc[..end];
    while let Some((before, (name, after))) =
        rest.split_once("[`").and_then(|(before, rest)| Some((before, rest.split_once("`]")?)))
    {
        let _ = write!(text, "{before}`{name}`");
        rest = after.strip_prefix('(').and_then(|link| link.split_once(')')).map_or(after, |(_, rest)| rest);
    }
    text + rest
}

fn format_value(value: &Value, field: &str) -> String {
    match value {
        Value::Object(table) if is_duration(table) => duration(table),
        Value::Object(table) => {
            let choices =
                table.iter().map(|(name, inner)| (bruit_core::text::choice(name, "lower-case"), inner));
            let choices = choices.map(|(name, inner)| match inner {
                Value::Object(settings) if !is_duration(settings) => {
                    let settings: Vec<_> = settings
                        .iter()
                        .map(|(key, value)| format!("{key} {}", format_value(value, key)))
                        .collect();
                    format!("`{name}`, {}", settings.join(", "))
                }
                inner => format!("`{name}` {}", format_value(inner, &name)),
            });
            choices.collect::<Vec<_>>().join(", ")
        }
        Value::Array(values) => {
            values.iter().map(|value| format_value(value, field)).collect::<Vec<_>>().join(" to ")
        }
        Value::String(name) => format!("`{}`", bruit_core::text::choice(name, "lower-case")),
        Value::Number(number) => format_number(number.as_u64().expect("settings are not negative"), field),
        Value::Null => "`off`".to_owned(),
        other => format!("`{other}`"),
    }
}

fn is_duration(table: &Map<String, Value>) -> bool {
    table.len() == 2 && table.contains_key("secs") && table.contains_key("nanos")
}

fn duration(table: &Map<String, Value>) -> String {
    let part = |name: &str| table[name].as_u64().expect("a number");
    format_duration(Duration::from_secs(part("secs")) + Duration::from_nanos(part("nanos")))
}

fn format_duration(duration: Duration) -> String {
    let units = [(86_400_000, "d"), (3_600_000, "h"), (60_000, "min"), (1_000, "s")];
    let millis = duration.as_millis();
    match units.iter().find(|(unit, _)| millis > 0 && millis.is_multiple_of(*unit)) {
        Some((unit, name)) => format!("{} {name}", millis / unit),
        None if millis > 1_000 => format!("{}.{} s", millis / 1_000, millis % 1_000 / 100),
        None if millis == 0 => "0".to_owned(),
        None => format!("{millis} ms"),
    }
}

/// Formats a byte count in the largest unit that divides it, and any other number with thousands separators.
fn format_number(number: u64, field: &str) -> String {
    for (unit, name) in [(1 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB")] {
        if field.contains("bytes") && number >= unit && number.is_multiple_of(unit) {
            return format!("{} {name}", number / unit);
        }
    }

    let digits = number.to_string();
    let mut text = String::new();
    for (position, digit) in digits.chars().enumerate() {
        if position > 0 && (digits.len() - position).is_multiple_of(3) {
            text.push(' ');
        }
        text.push(digit);
    }
    text
}

/// Formats a limit, with setting names in backticks.
fn format_limit(limit: &str) -> String {
    limit
        .split(' ')
        .map(|word| if word.contains('.') { format!("`{word}`") } else { word.to_owned() })
        .collect::<Vec<_>>()
        .join(" ")
}

/// Derives the limits of a setting from the errors that `validate` returns for extreme values.
fn limits(pointer: &str) -> String {
    let lan = json!(Config::lan("any"));
    let error_for = |value: Value| {
        let mut settings = lan.clone();
        *settings.pointer_mut(pointer).expect("a setting") = value;
        serde_json::from_value::<Config>(settings).ok()?.validate().err()
    };

    let field = pointer[1..].replace('/', ".");
    match lan.pointer(pointer).expect("a setting") {
        Value::Number(_) => {
            // The integer type of the setting is unknown, so try the maximum of each width.
            let maxima = [u64::from(u32::MAX), u64::from(u16::MAX), u64::from(u8::MAX)];
            let errors = maxima.into_iter().chain([0]).filter_map(|value| error_for(value.into()));
            let mut ranges = errors.filter_map(|error| match error {
                ConfigError::OutOfRange { field: found, min, max, .. } if found == field => Some((min, max)),
                _ => None,
            });
            ranges.next().map_or_else(String::new, |(min, max)| {
                // "1 to 2 MiB" would read as at least 1 MiB.
                let unit = if field.contains("bytes") && min < 1 << 10 { " B" } else { "" };
                format!("{}{unit} to {}", format_number(min, &field), format_number(max, &field))
            })
        }
        value if value.is_null() || value.as_object().is_some_and(is_duration) => {
            let time = |time: Duration| serde_json::to_value(time).expect("a duration serialises");

            // Each error names only one lower bound. Retry with that value to find any stricter one.
            let mut lower_bounds = Vec::new();
            let mut value = Duration::ZERO;
            while let Some(ConfigError::Exceeds { field: bound, value: least, limit_field, .. }) =
                error_for(time(value))
                && limit_field == field
                && least > value
            {
                lower_bounds.push(format_limit(bound));
                value = least;
            }
            let lower_bound = (!lower_bounds.is_empty()).then(|| lower_bounds.join(", "));

            let mut upper_bounds = Vec::new();
            // Each error names only one upper bound. Retry with that value to find any stricter upper bound.
            let mut value = Duration::from_secs(100 * 365 * 86_400);
            while let Some(ConfigError::Exceeds { field: found, limit_field, limit, .. }) =
                error_for(time(value))
            {
                if found != field || limit >= value {
                    break;
                }
                upper_bounds.push(format_limit(limit_field));
                value = limit;
            }

            match (lower_bound, upper_bounds.is_empty()) {
                (Some(lower_bound), false) => format!("{lower_bound} to {}", upper_bounds.join(", ")),
                (Some(lower_bound), true) => format!("at least {lower_bound}"),
                (None, false) => format!("at most {}", upper_bounds.join(", ")),
                (None, true) => String::new(),
            }
        }
        Value::String(_) if field == "cluster" => "1 to 64 bytes".to_owned(),
        _ => String::new(),
    }
}
