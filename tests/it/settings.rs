//! `docs/settings.md` lists every setting with its defaults and limits, as the code has them.
//!
//! The list is made here: names and defaults from the presets, limits from what `Config::validate` refuses, and the meaning
//! from the first sentence of each field's documentation. `BRUIT_WRITE=1` regenerates it.

#![expect(clippy::wildcard_enum_match_arm, reason = "only some kinds of values and errors occur in settings")]

use core::fmt::Write;
use core::time::Duration;
use std::path::{Path, PathBuf};

use bruit_core::{Config, ConfigError, ExtendedConfig};
use serde_json::{Map, Value, json};

const BEGIN: &str = "<!-- made by tests/it/settings.rs -->\n";
/// The parts of [`Config`] with the types and the files that define them.
const PARTS: [(&str, &str, &str); 6] = [
    ("", "Config", "config.rs"),
    ("membership", "MembershipConfig", "config.rs"),
    ("broadcast", "BroadcastConfig", "config/broadcast.rs"),
    ("store", "StoreConfig", "config/store.rs"),
    ("quorum", "QuorumConfig", "config/quorum.rs"),
    ("election", "ElectionConfig", "config/election.rs"),
];
/// The sections of [`ExtendedConfig`]. One that [`Config`] also has continues that part's table.
const EXTENDED_PARTS: [(&str, &str, &str); 1] =
    [("election", "ExtendedElectionConfig", "config/extended.rs")];

/// The settings of a preset, with the defaults of [`ExtendedConfig`] in the same sections.
fn all_settings(preset: &Config) -> Value {
    let mut all = json!(preset);
    for (part, settings) in json!(ExtendedConfig::default()).as_object().expect("a struct") {
        for (name, value) in settings.as_object().expect("a section") {
            all[part][name] = value.clone();
        }
    }
    all
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the tests lie in the repository").into()
}

#[test]
fn the_page_of_settings_lists_what_the_code_has() {
    let path = root().join("docs/settings.md");
    let page = std::fs::read_to_string(&path).expect("the page exists");
    let (introduction, list) = page.split_once(BEGIN).expect("the page has a list");
    let made = list_of_settings();
    let (meanings, example) = (meanings(&made), root().join("drivers/agent/src/config/settings.tsv"));
    if std::env::var_os("BRUIT_WRITE").is_some() {
        std::fs::write(&example, &meanings).expect("the meanings can be written");
        std::fs::write(&path, format!("{introduction}{BEGIN}{made}")).expect("the page can be written");
        return;
    }
    assert!(
        std::fs::read_to_string(&example).is_ok_and(|found| found == meanings),
        "{} differs from the code; regenerate it as shown below",
        example.display()
    );
    let differs = made.lines().zip(list.lines()).find(|(made, found)| made != found);
    assert!(
        made == list,
        "docs/settings.md differs from the code: {differs:?}. \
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
fn the_settings_that_matter_exist() {
    let page = std::fs::read_to_string(root().join("docs/settings.md")).expect("the page exists");
    let (introduction, _) = page.split_once(BEGIN).expect("the page has a list");
    let lan = all_settings(&Config::lan("any"));
    let rows = introduction.lines().filter_map(|line| line.strip_prefix("| `")?.split('`').next());
    let missing = |name: &&str| lan.pointer(&format!("/{}", name.replace('.', "/"))).is_none();
    let names: Vec<&str> = rows.filter(|name| *name != "preset").collect();
    assert!(names.len() >= 10, "{names:?}");
    assert_eq!(names.iter().find(|name| missing(name)), None);
}

/// The settings that members compare: those of which `Config::shared_digest` has a byte.
fn shared() -> Vec<String> {
    let source = std::fs::read_to_string(root().join("core/src/config.rs")).expect("a source");
    let (_, list) = source.split_once("const SHARED_FIELDS").expect("the list stands there");
    let (list, _) = list.split_once("];").expect("the list ends");
    list.split('"').skip(1).step_by(2).map(|name| format!(".{name}")).collect()
}

fn list_of_settings() -> String {
    let compared = shared();
    let presets = [Config::lan("any"), Config::local("any"), Config::wan("any")].map(|it| all_settings(&it));
    let mut text = String::new();
    let mut parts = [&PARTS[..], &EXTENDED_PARTS].concat();
    parts.sort_by_key(|(part, ..)| PARTS.iter().position(|(other, ..)| other == part).unwrap_or(PARTS.len()));
    let mut previous = None;
    for (part, name, file) in parts {
        let source = std::fs::read_to_string(root().join("core/src").join(file)).expect("a source");
        let title = if part.is_empty() { "General" } else { part };
        if previous.replace(part) != Some(part) {
            let _ = write!(
                text,
                "\n### {title}\n\n| setting | default | limits | meaning |\n|---|---|---|---|\n"
            );
        }
        for (field, meaning) in fields(&source, name) {
            let path = if part.is_empty() { field.to_owned() } else { format!("{part}.{field}") };
            let pointer = format!("/{}", path.replace('.', "/"));
            let [lan, local, wan] = presets.each_ref().map(|it| it.pointer(&pointer).expect("a setting"));
            if PARTS.iter().any(|(part, ..)| *part == path) {
                continue;
            }
            let shared = if path == "cluster" || compared.iter().any(|name| path.ends_with(name.as_str())) {
                " **Shared.**"
            } else {
                ""
            };
            let mut default = if path == "cluster" { "none".to_owned() } else { shown(lan, &path) };
            for (preset, value) in [("local", local), ("wan", wan)] {
                if value != lan {
                    let _ = write!(default, "; `{preset}` {}", shown(value, &path));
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
    let (mut fields, mut doc) = (Vec::new(), String::new());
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
    // A link to a type becomes its name.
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

fn shown(value: &Value, field: &str) -> String {
    match value {
        Value::Object(table) if is_duration(table) => duration(table),
        Value::Object(table) => {
            let choices = table.iter().map(|(name, inner)| match inner {
                Value::Object(settings) if !is_duration(settings) => {
                    let settings: Vec<_> =
                        settings.iter().map(|(key, value)| format!("{key} {}", shown(value, key))).collect();
                    format!("`{name}`, {}", settings.join(", "))
                }
                inner => format!("`{name}` {}", shown(inner, name)),
            });
            choices.collect::<Vec<_>>().join(", ")
        }
        Value::Array(values) => {
            values.iter().map(|value| shown(value, field)).collect::<Vec<_>>().join(" to ")
        }
        Value::String(name) => format!("`{name}`"),
        Value::Number(number) => grouped(number.as_u64().expect("settings are not negative"), field),
        Value::Null => "`off`".to_owned(),
        other => format!("`{other}`"),
    }
}

fn is_duration(table: &Map<String, Value>) -> bool {
    table.len() == 2 && table.contains_key("secs") && table.contains_key("nanos")
}

fn duration(table: &Map<String, Value>) -> String {
    let part = |name: &str| table[name].as_u64().expect("a number");
    print(Duration::from_secs(part("secs")) + Duration::from_nanos(part("nanos")))
}

fn print(duration: Duration) -> String {
    let units = [(86_400_000, "d"), (3_600_000, "h"), (60_000, "min"), (1_000, "s")];
    let millis = duration.as_millis();
    match units.iter().find(|(unit, _)| millis > 0 && millis.is_multiple_of(*unit)) {
        Some((unit, name)) => format!("{} {name}", millis / unit),
        None if millis > 1_000 => format!("{}.{} s", millis / 1_000, millis % 1_000 / 100),
        None if millis == 0 => "0".to_owned(),
        None => format!("{millis} ms"),
    }
}

/// A number of bytes in the greatest unit that divides it, any other number with a space between thousands.
fn grouped(number: u64, field: &str) -> String {
    for (unit, name) in [(1 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB")] {
        if field.contains("bytes") && number >= unit && number.is_multiple_of(unit) {
            return format!("{} {name}", number / unit);
        }
    }
    let digits = number.to_string();
    let mut text = String::new();
    for (place, digit) in digits.chars().enumerate() {
        if place > 0 && (digits.len() - place).is_multiple_of(3) {
            text.push(' ');
        }
        text.push(digit);
    }
    text
}

/// A limit: another setting is shown as code, a time as it is.
fn named(limit: &str) -> String {
    limit
        .split(' ')
        .map(|word| if word.contains('.') { format!("`{word}`") } else { word.to_owned() })
        .collect::<Vec<_>>()
        .join(" ")
}

/// What `validate` says if the setting has its least and its greatest value.
fn limits(pointer: &str) -> String {
    let lan = all_settings(&Config::lan("any"));
    let refused = |value: Value| {
        let mut trees = [json!(Config::lan("any")), json!(ExtendedConfig::default())];
        *trees.iter_mut().find_map(|tree| tree.pointer_mut(pointer)).expect("a setting") = value;
        let (config, extended): (Config, ExtendedConfig) = serde_json::from_value(json!(trees)).ok()?;
        config.validate().and_then(|()| extended.validate(&config)).err()
    };
    let field = pointer[1..].replace('/', ".");
    match lan.pointer(pointer).expect("a setting") {
        Value::Number(_) => {
            // The widest number that the type of the setting takes.
            let greatest = [u64::from(u32::MAX), u64::from(u16::MAX), u64::from(u8::MAX)];
            let errors = greatest.into_iter().chain([0]).filter_map(|value| refused(value.into()));
            let mut ranges = errors.filter_map(|error| match error {
                ConfigError::OutOfRange { field: found, min, max, .. } if found == field => Some((min, max)),
                _ => None,
            });
            ranges.next().map_or_else(String::new, |(min, max)| {
                format!("{} to {}", grouped(min, &field), grouped(max, &field))
            })
        }
        value if value.is_null() || value.as_object().is_some_and(is_duration) => {
            let time = |time: Duration| serde_json::to_value(time).expect("plain data");
            let (mut least, mut most) = (None, Vec::new());
            if let Some(ConfigError::Exceeds { field: limit, limit_field, .. }) =
                refused(time(Duration::ZERO))
            {
                least = (limit_field == field).then(|| named(limit));
            }
            let mut value = Duration::from_secs(400 * 86_400);
            while let Some(ConfigError::Exceeds { field: found, limit_field, limit, .. }) =
                refused(time(value))
            {
                if found != field || limit >= value {
                    break;
                }
                most.push(named(limit_field));
                value = limit;
            }
            match (least, most.is_empty()) {
                (Some(least), false) => format!("{least} to {}", most.join(", ")),
                (Some(least), true) => format!("at least {least}"),
                (None, false) => format!("at most {}", most.join(", ")),
                (None, true) => String::new(),
            }
        }
        Value::String(_) if field == "cluster" => "1 to 64 bytes".to_owned(),
        _ => String::new(),
    }
}
