//! Configuration that can change at run time through `bruit reload` and `bruit tags set`, and that `bruit
//! config` prints.

use std::ffi::OsString;
use std::sync::{Mutex, MutexGuard, PoisonError};

use bruit_udp::Bruit;
use bruit_udp::core::{Command, ElectionMode};

use crate::base::failure::in_full;
use crate::cli::{AgentArgs, Cli, CliCommand};
use crate::config;
use crate::config::{ArgsError, ResolvedOptions, SettingView};
use crate::member::own_tags::OwnTags;
use crate::member::plan::Plan;
use crate::member::{log, service};
use crate::protocol::reload::ReloadView;

/// The effective settings, and the command-line arguments that produced them.
#[derive(Debug)]
pub(crate) struct LiveConfig {
    /// The command line of the agent.
    words: Vec<OsString>,
    /// What the agent has chosen for options that were not given.
    chosen: Vec<(&'static str, String)>,
    now: Mutex<LiveState>,
}

/// The mutable settings. A caller holds the lock for a whole change, so that concurrent changes do not
/// overwrite each other.
#[derive(Debug)]
pub(crate) struct LiveState {
    pub(crate) tags: OwnTags,
    settings: Vec<SettingView>,
    seeds: Vec<String>,
}

impl LiveConfig {
    pub(crate) fn new(
        given: &ResolvedOptions,
        plan: &Plan,
        tags: OwnTags,
        chosen: Vec<(&'static str, String)>,
    ) -> Self {
        let settings = config::in_force(given, &plan.preset, &plan.config, &plan.extended, &chosen);
        let now = LiveState { tags, settings, seeds: plan.seeds.clone() };
        Self { words: std::env::args_os().collect(), chosen, now: Mutex::new(now) }
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, LiveState> {
        self.now.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The settings in force with their sources.
    pub(crate) fn settings(&self, bruit: &Bruit) -> Vec<SettingView> {
        let now = self.lock();
        let mut settings = now.settings.clone();
        if now.tags.are_changed() {
            let view = SettingView::of_tags(now.tags.tags(), "bruit tags set");
            match settings.iter_mut().find(|setting| setting.name == view.name) {
                Some(setting) => *setting = view,
                None => settings.insert(0, view),
            }
        }
        let priority = bruit.read(|node| node.election().priority()).to_string();
        let changed =
            |setting: &&mut SettingView| setting.name == "election.priority" && setting.value != priority;
        if let Some(setting) = settings.iter_mut().find(changed) {
            (setting.value, setting.source, setting.default) = (priority, "bruit elect".to_owned(), false);
        }
        settings
    }

    /// Reads the variables and the file again, and applies what can be applied.
    pub(crate) fn reload(&self, bruit: &Bruit) -> Result<ReloadView, String> {
        service::reloading();
        let done = self.read_again(bruit);
        service::reloaded();
        done
    }

    fn read_again(&self, bruit: &Bruit) -> Result<ReloadView, String> {
        let read = config::read(self.words.clone(), &|name| std::env::var_os(name));
        let (cli, given) = read.map_err(|wrong| match wrong {
            ArgsError::Words(error) => error.to_string(),
            ArgsError::Rest(failure) => failure.to_string(),
        })?;
        let Cli { does: CliCommand::Agent(args), .. } = cli else {
            return Err("this is no agent".to_owned());
        };
        if given.file.is_none() {
            return Err("no configuration file to reload: the agent was started without --config".to_owned());
        }
        let plan = Plan::of(&args, &given).map_err(|failure| failure.to_string())?;
        let settings = config::in_force(&given, &plan.preset, &plan.config, &plan.extended, &self.chosen);

        let mut now = self.lock();
        let mut done = ReloadView::default();
        for name in changed(&now.settings, &settings) {
            if now.apply(&name, bruit, &args, &plan)? {
                now.take_over(&name, &settings);
                done.applied.push(name);
            } else {
                done.restart.push(name);
            }
        }
        // Lines of the file may have moved.
        for setting in &mut now.settings {
            if let Some(same) =
                settings.iter().find(|new| new.name == setting.name && new.value == setting.value)
            {
                setting.source.clone_from(&same.source);
            }
        }
        Ok(done)
    }
}

impl LiveState {
    /// Applies a changed setting. Returns whether that can be done while the member runs.
    fn apply(&mut self, name: &str, bruit: &Bruit, args: &AgentArgs, plan: &Plan) -> Result<bool, String> {
        let refused = |error: &dyn std::error::Error| format!("{name}: {}", in_full(error));
        match name {
            "tag" => {
                let tags = self.tags.with_given(args.tag.iter().cloned().collect());
                self.set_tags(tags, bruit).map_err(|rejected| refused(&rejected))?;
            }
            "meta" => bruit.set_meta(args.meta.as_bytes()).map_err(|rejected| refused(&rejected))?,
            "log_level" => log::set_level(args.log_level),
            "join" => {
                let new: Vec<_> =
                    plan.seeds.iter().filter(|seed| !self.seeds.contains(seed)).cloned().collect();
                if new.is_empty() {
                    // The agent goes on contacting those that the file names no more.
                    return Ok(false);
                }
                bruit.join(&new).map_err(|error| refused(&error))?;
                self.seeds.extend(new);
            }
            "election.priority" if plan.config.election.mode != ElectionMode::Off => {
                let command = Command::SetPriority(plan.config.election.priority);
                bruit.command(command).map_err(|rejected| refused(&rejected))?;
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    /// Gives the member these tags. Those that it cannot keep for the next start are set all the same, and the trouble is returned.
    pub(crate) fn set_tags(
        &mut self,
        tags: OwnTags,
        bruit: &Bruit,
    ) -> Result<Option<String>, bruit_udp::core::Rejected> {
        bruit.set_tags(tags.tags().clone())?;
        self.tags = tags;
        Ok(self.tags.keep().err())
    }

    fn take_over(&mut self, name: &str, settings: &[SettingView]) {
        self.settings.retain(|setting| setting.name != name);
        if let Some(place) = settings.iter().position(|setting| setting.name == name) {
            self.settings.insert(place.min(self.settings.len()), settings[place].clone());
        }
    }
}

/// The names of the settings that differ.
fn changed(old: &[SettingView], new: &[SettingView]) -> Vec<String> {
    let value = |settings: &[SettingView], name: &str| {
        settings.iter().find(|setting| setting.name == name).map(|setting| setting.value.clone())
    };
    let gone = old.iter().filter(|setting| value(new, &setting.name).is_none());
    let names = new.iter().chain(gone).map(|setting| setting.name.clone());
    names.filter(|name| value(old, name) != value(new, name)).collect()
}
