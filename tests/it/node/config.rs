//! Settings reach the nodes of the simulator, and a `Config` can be deserialised.

use core::cell::RefCell;
use core::time::Duration;
use std::rc::Rc;

use bruit_core::{Config, Node};
use bruit_sim::faults::trial::Verdict;
use bruit_sim::scenario::{self, Scenario};
use bruit_sim::{App, Check, Cluster, Happening, Violation};

const LEASE_TERM: Duration = Duration::from_secs(1);

const fn term(node: &Node) -> Option<Duration> {
    node.config().election.lease_term
}

#[test]
fn application_test_harness_forwards_the_settings_to_its_nodes() {
    #[derive(Debug)]
    struct IdleApp;
    impl App for IdleApp {}

    let mut config = Config::lan("test");
    config.election.lease_term = Some(LEASE_TERM);

    bruit_sim::check(|| IdleApp)
        .nodes(1..=1)
        .seeds(0..1)
        .config(config)
        .finally("the term", |cluster| cluster.nodes().any(|(_, node)| term(node) == Some(LEASE_TERM)))
        .run();
}

/// Records each node's latest `lease_term` setting.
struct LeaseTermRecorder(Rc<RefCell<Vec<Option<Duration>>>>);

impl Check<Cluster<Node>> for LeaseTermRecorder {
    fn observe(&mut self, _: &Happening<'_>, cluster: &Cluster<Node>) -> Result<(), Violation> {
        *self.0.borrow_mut() = cluster.nodes().map(|(_, node)| term(node)).collect();
        Ok(())
    }
}

#[test]
fn per_member_setting_overrides_cluster_wide_setting() {
    let text = r#"
        name = "x"
        about = "y"
        nodes = 3
        for = "5s"
        step = [
          { at = "0s", op = "set-for", nodes = "n2", setting = "election.lease_term", value = "2s" },
          { at = "0s", op = "set", setting = "election.lease_term", value = "1s" },
          { at = "0s", op = "set-for", nodes = "n3", setting = "election.lease_term", value = "off" },
        ]
    "#;
    let scenario = Scenario::parse(text).expect("the input is valid");
    let terms = Rc::default();

    let outcome = scenario::run(&scenario, 1, vec![Box::new(LeaseTermRecorder(Rc::clone(&terms)))]);
    assert_eq!(outcome.verdict, Verdict::Passed);
    assert_eq!(terms.take(), [Some(LEASE_TERM), Some(LEASE_TERM * 2), None]);
}

#[test]
fn a_config_needs_only_its_cluster_name_to_be_deserialised() {
    let parse = serde_json::from_str::<Config>;
    let mut expected = Config::lan("shop");
    expected.election.priority = 7;

    assert_eq!(parse(r#"{"cluster":"shop","election":{"priority":7}}"#).expect("complete enough"), expected);
    assert!(parse("{}").is_err() && parse(r#"{"cluster":"shop","election":{"priorty":7}}"#).is_err());
}
