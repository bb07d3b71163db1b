//! Checks the spelling of every variable and flag, for the agent and the library.
//!
//! A flawed value is never corrected, because a member may already run with it: a corrected path or name
//! would separate that member from its state. The value is refused only where it would create something new.

use std::ffi::OsStr;
use std::path::Path;

use super::{FILE_VARIABLE, TEXT_VARIABLE, split_pairs};
use crate::base::flaw::Flaw;
use crate::base::seed::split_list;
use crate::base::text::harmless;
use crate::disk::state;

/// What the value of an option is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    /// A number, a keyword or an address.
    Syntax,
    Seeds,
    Label,
    Tags,
    Path,
    /// The path of a socket, which holds no data and does not exist before the start.
    Socket,
    Voters,
    /// Text in which any character may be intended.
    Verbatim,
}

impl Kind {
    fn of(variable: &str) -> Self {
        match variable {
            "BRUIT_JOIN" => Self::Seeds,
            "BRUIT_CLUSTER" | "BRUIT_NAME" | "BRUIT_ZONE" => Self::Label,
            "BRUIT_TAG" => Self::Tags,
            "BRUIT_STATE" | "BRUIT_JOURNAL" | "BRUIT_PEERS_FILE" | "BRUIT_CONFIG" | FILE_VARIABLE => {
                Self::Path
            }
            "BRUIT_CONTROL" => Self::Socket,
            "BRUIT_VOTERS" => Self::Voters,
            "BRUIT_META" | "BRUIT_ON_QUERY" | "BRUIT_ON_EVENT" | TEXT_VARIABLE => Self::Verbatim,
            _ => Self::Syntax,
        }
    }

    fn find_flaw(self, text: &str) -> Option<Flaw> {
        let in_tag = |tag: &String| tag.splitn(2, '=').map(str::trim).find_map(Flaw::in_label);
        match self {
            Self::Syntax | Self::Seeds => Flaw::in_syntax(text),
            Self::Label => Flaw::in_label(text.trim()),
            Self::Tags => split_pairs(text).iter().find_map(in_tag),
            Self::Path | Self::Socket => Flaw::in_path(text),
            Self::Voters => split_list(text).find_map(Flaw::in_voter),
            Self::Verbatim => None,
        }
    }
}

/// Removes the whitespace around a variable's value, unless it may belong to the value.
#[must_use]
pub fn trim_variable<'a>(variable: &str, text: &'a str) -> &'a str {
    if matches!(Kind::of(variable), Kind::Path | Kind::Socket | Kind::Verbatim) { text } else { text.trim() }
}

/// The flaws that were found in a member's options, and that allow it to start.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Spelling {
    /// The messages that the member must log at its start.
    pub warnings: Vec<String>,
    /// A flawed list of voters, and the error if it is needed to create the first roster.
    flawed_voters: Option<(Vec<String>, String)>,
}

impl Spelling {
    /// Checks a value of the option that `variable` sets. Messages start with `source`: the variable, flag or
    /// line that has supplied the value.
    pub fn check(&mut self, variable: &str, source: &str, value: impl AsRef<OsStr>) -> Result<(), String> {
        let value = value.as_ref();
        let text = value.to_string_lossy();
        let kind = Kind::of(variable);
        let inner_variable = Flaw::inner_variable(&text).filter(|_| kind != Kind::Verbatim);
        let Some(flaw) = kind.find_flaw(&text).or(inner_variable) else { return Ok(()) };

        // A key is sometimes passed in place of its file.
        let shown = if variable == FILE_VARIABLE { String::new() } else { format!(": {}", harmless(&text)) };
        let message = |subject: &str, consequence: &str, advice: &str| {
            format!("{source}: {subject} {}{consequence}{shown}; {}{advice}", flaw.condition(), flaw.remedy())
        };

        let warning = match kind {
            Kind::Syntax => return Err(message("the value", "", "")),
            // A list that is split at whitespace can be valid despite a `#`.
            Kind::Seeds if flaw != Flaw::Comment => return Err(message("the value", "", "")),
            Kind::Path if !Path::new(value).exists() => {
                let advice = ", or create the path first if it is intended";
                return Err(message("the path", " and does not exist", advice));
            }
            Kind::Path => {
                let advice = " after you have stopped this member and moved the files to the intended path";
                message("the path", ", but is used because it exists", advice)
            }
            Kind::Voters => {
                let consequence = ", so it cannot create the first roster";
                let names = split_list(&text).map(str::to_owned).collect();
                self.flawed_voters = Some((names, message("the list", consequence, "")));
                message("the list", consequence, ", and check the voters with `bruit roster show`")
            }
            Kind::Label if variable != "BRUIT_ZONE" => message(
                "the name",
                ", and is used as it is",
                " only if you accept that this changes the name",
            ),
            Kind::Seeds | Kind::Label | Kind::Tags | Kind::Socket | Kind::Verbatim => {
                message("the value", ", and is used as it is", " if that is not intended")
            }
        };
        self.warnings.push(warning);
        Ok(())
    }

    /// Returns why these voters must not create the first roster, if their list is flawed.
    pub(crate) fn voters_error(&self, voters: &[String]) -> Option<&str> {
        self.flawed_voters.as_ref().filter(|(names, _)| names == voters).map(|(_, error)| error.as_str())
    }

    /// Checks the voters of a member that contacts no other member. Such a member starts a new cluster,
    /// unless it has stored a roster.
    pub fn check_lone_start(
        &self,
        voters: &[String],
        cluster: &str,
        state: Option<&Path>,
    ) -> Result<(), String> {
        match self.voters_error(voters) {
            Some(error) if !state.is_some_and(|dir| state::has_roster_in(dir, cluster)) => {
                Err(error.to_owned())
            }
            Some(_) | None => Ok(()),
        }
    }
}

/// Returns the reason why a typed list with these voters cannot create the first roster, with the remedy.
#[must_use]
pub fn voter_list_flaw(voters: &[String]) -> Option<String> {
    let flaw = voters.iter().find_map(|name| Flaw::in_voter(name))?;
    Some(format!("the list of voters {}; {}", flaw.condition(), flaw.remedy()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(variable: &str, value: &str) -> Result<Vec<String>, String> {
        let mut spelling = Spelling::default();
        spelling.check(variable, variable, value).map(|()| spelling.warnings)
    }

    #[test]
    fn a_flawed_path_that_does_not_exist_is_refused_with_the_remedy() {
        for (path, remedy) in [
            ("\"/no/state\"", "remove the quotes"),
            ("'/no/state'", "remove the quotes"),
            ("„/no/state“", "remove the quotes"),
            ("/no/\"a\"/state", "remove the quotes"),
            ("/no/state # the volume", "move the comment"),
            ("/no/state\r", "Unix line endings"),
            ("/no/state\n", "remove that character"),
            ("\u{feff}/no/state", "remove that character"),
            ("/no/\u{1b}[2Jstate", "remove that character"),
            (" /no/state", "remove the whitespace"),
            ("/no/state\u{a0}", "remove the whitespace"),
            ("~/state", "write the full path"),
            ("$HOME/state", "write the variable's value"),
        ] {
            let error = check("BRUIT_STATE", path).expect_err(path);
            assert!(error.starts_with("BRUIT_STATE: ") && error.contains(remedy), "{error}");
            assert!(!error.contains(char::is_control), "{error:?}");
        }
    }

    #[test]
    fn a_variable_inside_a_value_is_refused_or_causes_a_warning() {
        for (variable, value) in [
            ("BRUIT_CONTROL", "/run/$(POD_NAME).sock"),
            ("BRUIT_CLUSTER", "orders-${STAGE}"),
            ("BRUIT_NAME", "$(hostname)"),
            ("BRUIT_TAG", "role=${ROLE}"),
        ] {
            let warnings = check(variable, value).expect(value);
            std::assert_matches!(&warnings[..], [only] if only.contains("unexpanded variable"));
        }

        for (variable, value) in [
            ("BRUIT_BIND", "$(POD_IP):7946"),
            ("BRUIT_STATE", "/no/${APP}/state"),
            ("BRUIT_JOIN", "a:7946,${SEED}:7946"),
        ] {
            assert!(check(variable, value).is_err_and(|error| error.contains("unexpanded")), "{value}");
        }
        assert_eq!(check("BRUIT_ON_EVENT", "echo ${BRUIT_EVENT}"), Ok(Vec::new()));
    }

    #[test]
    fn unusual_but_plausible_values_get_no_warning() {
        for (variable, value) in [
            ("BRUIT_STATE", "/home/o'brien/Application Support/état#1"),
            ("BRUIT_STATE", r"C:\PROGRA~1\bruit"),
            ("BRUIT_VOTERS", "db#1, db[2];app@host\nweb-1.example.com _x\r"),
            ("BRUIT_TAG", r#"colour=#fff,limits={"a":1},note=it's new"#),
            ("BRUIT_NAME", " web-1\r"),
            ("BRUIT_JOIN", "[::1]:7946,\nweb:7946"),
            ("BRUIT_META", "\"text\" # more"),
        ] {
            assert_eq!(check(variable, value), Ok(Vec::new()), "{value}");
        }
    }

    #[test]
    fn a_flawed_voter_list_is_refused_only_without_a_stored_roster() {
        let dir = tempfile::tempdir().expect("a directory");
        std::fs::write(dir.path().join("roster.slot"), "").expect("written");

        for list in [
            "\"a,b,c\"",
            "‘a’,‘b’",
            "[a b c]",
            "[a]",
            r#"["a", "b"]"#,
            "web-{1,2,3}",
            "a,b,c # voters",
            "a,b,c# voters",
            "- a\n- b",
            "a,b,${THIRD}",
            "\u{feff}a,b,c",
        ] {
            let mut spelling = Spelling::default();
            spelling.check("BRUIT_VOTERS", "--voters", list).expect(list);
            assert_eq!(spelling.warnings.len(), 1, "{list}");

            let voters = crate::options::voters(list).expect(list);
            let error = spelling.check_lone_start(&voters, "shop", None).expect_err(list);
            assert!(error.starts_with("--voters: ") && voter_list_flaw(&voters).is_some(), "{error}");
            assert_eq!(spelling.check_lone_start(&voters, "shop", Some(dir.path())), Ok(()));
            assert_eq!(spelling.check_lone_start(&["a".to_owned()], "shop", None), Ok(()), "overridden");
        }
    }

    #[test]
    fn a_quoted_key_in_place_of_its_file_is_not_printed() {
        let key = crate::platform::entropy::new_key().expect("a key").reveal();
        let error = check(FILE_VARIABLE, &format!("\"{key}\"")).expect_err("refused");
        assert!(!error.contains(&key), "{error}");
    }
}
