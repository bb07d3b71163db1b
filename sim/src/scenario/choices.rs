//! Lets a scenario file spell its choices in any letter case.
//!
//! The text is corrected before serde reads it, so that errors keep their line numbers.

use core::ops::Range;

use bruit_core::text::choice;
use toml::de::{DeTable, DeValue};

/// The keys whose value is a choice: a name, or a table with one name.
const CHOICE_KEYS: [&str; 20] = [
    "preset",
    "broadcast",
    "history",
    "that",
    "delay",
    "loss",
    "op",
    "action",
    "admission",
    "answers",
    "clock",
    "cut",
    "partition",
    "family",
    "fault",
    "fence",
    "in_flight",
    "kind",
    "memory",
    "release",
];
/// The keys whose value is a setting or a command of the core, with its own spelling.
const FOREIGN_KEYS: [&str; 2] = ["value", "command"];

/// Returns the text with each choice spelled as serde expects it. Invalid TOML stays as it is.
pub(super) fn respelled(text: &str) -> String {
    let mut corrections = Vec::new();
    if let Ok(table) = DeTable::parse(text) {
        find_corrections(&DeValue::Table(table.into_inner()), &mut corrections);
    }

    let mut text = text.to_owned();
    corrections.sort_by_key(|(span, _)| span.start);
    for (span, name) in corrections.into_iter().rev() {
        text.replace_range(span, &format!("{name:?}"));
    }
    text
}

fn find_corrections(parent: &DeValue<'_>, corrections: &mut Vec<(Range<usize>, String)>) {
    for item in parent.as_array().into_iter().flat_map(|array| array.iter()) {
        find_corrections(item.get_ref(), corrections);
    }

    for (key, value) in parent.as_table().into_iter().flatten() {
        let key: &str = key.get_ref();
        if !FOREIGN_KEYS.contains(&key) {
            find_corrections(value.get_ref(), corrections);
        }
        if !CHOICE_KEYS.contains(&key) {
            continue;
        }

        let variants = value.get_ref().as_table().into_iter().flat_map(DeTable::keys);
        let variants = variants.map(|name| (name.span(), &**name.get_ref()));
        for (span, typed) in variants.chain(value.get_ref().as_str().map(|name| (value.span(), name))) {
            // A step's `delay` is a duration, and only the core's `Admission` has capitals.
            let is_name = typed.starts_with(|first: char| first.is_ascii_alphabetic());
            let name = choice(typed, if key == "admission" { "Accept" } else { "accept" });
            if is_name && name != typed {
                corrections.push((span, name));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::scenario::Scenario;

    #[test]
    fn choices_may_have_any_letter_case_but_other_text_keeps_its_own() {
        let parse = |spell: fn(&str) -> String| {
            let [fast, constant, crash, restart, disk, all] =
                ["fast", "constant", "crash", "restart", "stale-disk", "all-know-all"].map(spell);
            Scenario::parse(&format!(
                "name = 'Crash'\nabout = ''\nfor = '9s'\nnodes = 2\npreset = '{fast}'\n\
                 network.link.delay = {{ {constant} = '1ms' }}\n\
                 step = [{{ at = '1s', op = '{crash}', node = 'n2' }}, \
                         {{ at = '2s', op = '{restart}', node = 'n2', memory = '{disk}' }}]\n\
                 [[expect]]\nafter = '3s'\nwithin = '5s'\nthat = '{all}'"
            ))
        };

        let plain = parse(str::to_owned).expect("the scenario is valid");
        assert_eq!(plain.name, "Crash");
        assert_eq!(parse(str::to_uppercase), Ok(plain));
    }
}
