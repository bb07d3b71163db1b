//! Decides whether a cluster returns to its calm service. Times are in seconds.
//!
//! The oracle has no model of capacity. It compares the cluster with its *calm twin*: the same members under
//! the same loads, without the events.

use super::event::Event;
use super::load::LoadKind;
use super::meter::{Measurement, WINDOW};
use super::outcome::{Excuse, Outcome, Verdict};
use super::service::{Service, Variation};
use super::situation::{Situation, Stream, rounded};
use super::symptom::{Subject, Symptom, describe};

/// The share of the situations whose links are narrowed, and how full the busiest link then is.
const NARROWED_SHARE: f64 = 0.7;
const FILL: (f64, f64) = (0.45, 0.8);
/// Loads that a calm cluster does not carry are halved at most this often.
const HALVINGS_MAX: usize = 6;

/// The loads run for this time before the calm service is measured.
const RAMP_UP: f64 = 6.0;
/// A cluster has recovered once this many measurements in a row, one second apart, show no symptom.
const HEALTHY_WINDOWS: usize = 6;
/// A cluster must recover within this time plus that many probe intervals: five minutes with the preset
/// `lan`.
const RECOVERY_TIME_MAX: (f64, f64) = (249.0, 60.0);
/// A twin must show no symptom in this many windows, or the symptom does not count.
const STEADY_WINDOWS: usize = 6;
/// A cluster that cannot carry this multiple of its loads has too little headroom to catch up.
const HEADROOM: f64 = 1.25;
/// A cluster that completes less than this share of a load has collapsed, which no lack of headroom explains.
const COLLAPSED_BELOW: f64 = 0.5;

/// The worst service that is no symptom.
struct Bounds {
    completed_min: [f64; LoadKind::ALL.len()],
    latency_max: [f64; LoadKind::ALL.len()],
    traffic_max: f64,
}

impl Bounds {
    fn uniform(completed_min: f64, latency_max: f64) -> Self {
        Self {
            completed_min: LoadKind::ALL.map(|_| completed_min),
            latency_max: LoadKind::ALL.map(|_| latency_max),
            traffic_max: f64::INFINITY,
        }
    }

    /// A calm cluster within these bounds carries its loads.
    fn carried(situation: &Situation) -> Self {
        Self::uniform(0.96, 1.0 + situation.deployment.round_trip)
    }

    /// The tolerances cover the difference between two windows of one calm cluster.
    fn like(calm: &Measurement, situation: &Situation) -> Self {
        let latency = |kind| calm.quality(kind).median_latency.value.max(situation.deployment.round_trip);
        Self {
            completed_min: LoadKind::ALL.map(|kind| 0.9 * calm.quality(kind).completed.value),
            latency_max: LoadKind::ALL.map(|kind| 3.0 * latency(kind) + 0.1),
            traffic_max: 1.5 * calm.traffic.total + 500.0 * situation.members() as f64,
        }
    }

    fn find_symptoms(&self, service: &Service<'_>) -> Vec<Symptom> {
        let measurement = service.measure();
        let mut symptoms = service.find_stalls();

        for kind in LoadKind::ALL {
            let quality = measurement.quality(kind);
            if quality.completed.value < self.completed_min[kind as usize]
                || quality.median_latency.value > self.latency_max[kind as usize]
            {
                symptoms.push(Symptom::new(Subject::Load(kind), quality.to_string()));
            }
        }
        if measurement.traffic.total > self.traffic_max {
            let text = format!("the traffic is {:.0} kB/s", measurement.traffic.total / 1e3);
            symptoms.push(Symptom::new(Subject::Traffic, text));
        }
        symptoms
    }
}

/// A cluster that started idle, and now carries its loads.
struct Calm<'a> {
    service: Service<'a>,
    measurement: Measurement,
    /// The share of the time for which the busiest link is in use.
    fill: f64,
}

impl<'a> Calm<'a> {
    fn start(situation: &'a Situation, members: &[usize], variation: Variation) -> Result<Self, Outcome> {
        let mut service = start_idle(situation, members, variation)?;
        let uncarried = |symptoms: &[Symptom]| Outcome::new(Verdict::Uncarried, describe(symptoms));
        service.start_loads();
        service.run_for(RAMP_UP);

        // A load that is far too high would take much CPU time for the rest of the run.
        let mut symptoms = Bounds::uniform(0.6, 2.0).find_symptoms(&service);
        symptoms
            .retain(|symptom| matches!(symptom.subject, Subject::Load(kind) if kind.reaches_all_members()));
        if !symptoms.is_empty() {
            return Err(uncarried(&symptoms));
        }

        service.finish_second();
        let busy_before = service.busy_times();
        for _ in 0..WINDOW {
            service.finish_second();
        }
        let symptoms = Bounds::carried(situation).find_symptoms(&service);
        if !symptoms.is_empty() {
            return Err(uncarried(&symptoms));
        }

        let busy = service.busy_times().into_iter().zip(busy_before).map(|(after, before)| after - before);
        Ok(Self { measurement: service.measure(), fill: busy.fold(0.0, f64::max) / WINDOW as f64, service })
    }
}

/// Starts a cluster without loads, and waits until all members have the data at rest.
fn start_idle<'a>(
    situation: &'a Situation,
    members: &[usize],
    variation: Variation,
) -> Result<Service<'a>, Outcome> {
    let mut service = Service::new(situation, variation);
    service.start_together(members);
    service.run_until(time_limit(situation), Service::is_ready);
    service.write_stock();

    let has_leader = |service: &Service<'_>| !situation.has_voters() || service.leader().is_some();
    if !service
        .run_until(time_limit(situation), |service| service.find_stalls().is_empty() && has_leader(service))
    {
        let symptoms = describe(&service.find_stalls());
        return Err(Outcome::new(Verdict::Stuck, format!("the idle cluster does not form: {symptoms}")));
    }

    // A first leader grants no lock or shard for a TTL, which is three leases.
    let leases = if situation.has_voters() { 6.0 } else { 1.0 };
    service.run_for(situation.deployment.config().election.lease.as_secs_f64() * leases);
    Ok(service)
}

fn time_limit(situation: &Situation) -> f64 {
    let (fixed, periods) = RECOVERY_TIME_MAX;
    fixed + periods * situation.deployment.config().membership.probe_interval.as_secs_f64()
}

/// Fits the links and the loads of a generated situation to what this release carries, and then judges it.
pub(super) fn calibrate_and_judge(mut situation: Situation) -> (Situation, Outcome) {
    let random = &mut Stream::Calibration.of(situation.seed);
    if random.chance(NARROWED_SHARE) {
        let members: Vec<usize> = (0..situation.members()).collect();
        let fill = Calm::start(&situation, &members, Variation::default()).map(|calm| calm.fill);
        let factor = fill.map_or(1.0, |fill| fill / random.log_uniform(FILL.0, FILL.1));
        situation = situation.with_links_times(factor.min(1.0));
    }

    let mut outcome = judge(&situation, Variation::default());
    for _ in 0..HALVINGS_MAX {
        if outcome.verdict != Verdict::Uncarried {
            break;
        }
        situation = situation.with_loads_times(0.5);
        outcome = judge(&situation, Variation::default());
    }
    (situation, outcome)
}

pub(super) fn judge(situation: &Situation, variation: Variation) -> Outcome {
    try_judge(situation, variation).unwrap_or_else(|outcome| outcome)
}

/// Returns an error if a calm cluster has failed already.
fn try_judge(situation: &Situation, variation: Variation) -> Result<Outcome, Outcome> {
    let Calm { service: twin, measurement, fill } =
        Calm::start(situation, &situation.final_members(), variation)?;
    let bounds = Bounds::like(&measurement, situation);
    let calm_leader = twin.leader();

    let mut service = if matches!(situation.events[0], Event::Start) {
        let mut service = Service::new(situation, variation);
        service.start_loads();
        service
    } else if situation.initial_members() == situation.final_members() {
        twin
    } else {
        Calm::start(situation, &situation.initial_members(), variation)?.service
    };

    service.meter.notes.clear();
    service.meter.timeouts = 0;
    let (recovery_time, symptoms) = disturb(&mut service, &bounds);

    // The default timeout outlasts a failover, so an outage of a moment must not use it up.
    let timeouts = service.meter.timeouts;
    if timeouts > 0 && matches!(situation.events[..], [Event::ShortOutages { .. }]) {
        let details = format!("{timeouts} register requests have timed out; {:?}", service.meter.notes);
        return Ok(Outcome {
            verdict: Verdict::Stuck,
            calm_traffic: measurement.traffic,
            fill: rounded(fill),
            details,
            subjects: Vec::new(),
        });
    }

    let verdict = match recovery_time {
        Some(time) => Verdict::Recovered(rounded(time)),
        None => {
            let favourite = service.leader().filter(|leader| Some(*leader) != calm_leader);
            let variation = Variation { favourite, is_traced: false, ..variation };
            find_excuse(&service, variation, &bounds, &symptoms).map_or(Verdict::Stuck, Verdict::Excused)
        }
    };

    let details = format!("{}; {:?}", describe(&symptoms), service.meter.notes);
    let subjects = symptoms.iter().map(|symptom| symptom.subject).collect();
    Ok(Outcome { verdict, calm_traffic: measurement.traffic, fill: rounded(fill), details, subjects })
}

/// Runs the events. Returns the time from their end to the recovery, and the last symptoms.
fn disturb(service: &mut Service<'_>, bounds: &Bounds) -> (Option<f64>, Vec<Symptom>) {
    let limit = time_limit(service.situation);
    for event in &service.situation.events {
        service.trace(event);
        if !event.run(service, limit) {
            return (None, service.find_stalls());
        }
    }

    let ended_at = service.now();
    let mut recovered_at = ended_at;
    let mut last_symptoms = Vec::new();
    while recovered_at - ended_at <= limit {
        service.finish_second();
        let now = service.now();

        // A stall is a state of this instant, whereas the other symptoms describe a whole window.
        if !service.find_stalls().is_empty() {
            recovered_at = now;
        }
        let window_start = now - WINDOW as f64;
        if window_start < ended_at {
            continue;
        }

        let symptoms = bounds.find_symptoms(service);
        if !symptoms.is_empty() {
            recovered_at = recovered_at.max(window_start + 1.0);
            last_symptoms = symptoms;
        } else if window_start - recovered_at >= (HEALTHY_WINDOWS - 1) as f64 {
            return (Some(recovered_at - ended_at), last_symptoms);
        }
    }
    (None, last_symptoms)
}

/// Looks for a reason why the symptoms need not be the fault of the recovery. The twin gets the final leader.
fn find_excuse(
    service: &Service<'_>,
    variation: Variation,
    bounds: &Bounds,
    symptoms: &[Symptom],
) -> Option<Excuse> {
    // Readiness does not depend on the leader's link or on spare capacity.
    if symptoms.iter().any(|symptom| symptom.subject == Subject::Readiness) {
        return None;
    }

    let situation = service.situation;
    let members = situation.final_members();
    let Ok(Calm { service: mut twin, .. }) = Calm::start(situation, &members, variation) else {
        return Some(Excuse::WeakLeader);
    };

    let mut unexplained: Vec<Subject> = symptoms.iter().map(|symptom| symptom.subject).collect();
    for _ in 0..STEADY_WINDOWS {
        twin.run_for(WINDOW as f64);
        let twin_symptoms = bounds.find_symptoms(&twin);
        unexplained.retain(|subject| twin_symptoms.iter().all(|symptom| symptom.subject != *subject));
    }
    if unexplained.is_empty() {
        return Some(if variation.favourite.is_some() { Excuse::WeakLeader } else { Excuse::Unsteady });
    }

    let measurement = service.measure();
    if LoadKind::ALL.iter().any(|kind| measurement.quality(*kind).completed.value < COLLAPSED_BELOW) {
        return None;
    }

    let heavier = situation.clone().with_loads_times(HEADROOM);
    Calm::start(&heavier, &members, variation).is_err().then_some(Excuse::NoHeadroom)
}
