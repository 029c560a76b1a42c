//! Which pod of the StatefulSets is replaced next. Kubernetes replaces none by itself, because their strategy is `OnDelete`.

use serde_json::Value;

use super::api::{number, text};
use super::release::ServerSet;

#[derive(Clone, PartialEq, Debug, Default)]
pub(super) struct Pod {
    pub name: String,
    /// Empty if the pod does not exist, or terminates.
    pub uid: String,
    pub ip: String,
    pub running: bool,
    pub ready: bool,
    pub outdated: bool,
}

/// A StatefulSet, with one entry for each of its replicas.
#[derive(Clone, Debug)]
pub(super) struct PodSet {
    pub name: String,
    /// The controller has seen the latest change.
    pub observed: bool,
    /// Pods that have been ready for `minReadySeconds`.
    pub available: u64,
    pub pods: Vec<Pod>,
}

#[derive(PartialEq, Debug)]
pub(super) enum RolloutStep<'p> {
    /// Its server does not run, so nothing is lost with it, and the new revision may be its repair.
    Delete(&'p Pod),
    Evict(&'p Pod),
    Wait(String),
    Done,
}

impl PodSet {
    pub fn of(set: &ServerSet, stateful_set: &Value, pods: &[Value]) -> Self {
        let revision = text(stateful_set, "/status/updateRevision");
        let pod = |name: String| {
            let is_it = |pod: &&Value| {
                text(pod, "/metadata/name") == name && text(pod, "/metadata/deletionTimestamp").is_empty()
            };
            let Some(pod) = pods.iter().find(is_it) else { return Pod { name, ..Default::default() } };
            let items = |field: &str| pod["status"][field].as_array().cloned().unwrap_or_default();
            Pod {
                name,
                uid: text(pod, "/metadata/uid").to_owned(),
                ip: text(pod, "/status/podIP").to_owned(),
                running: items("containerStatuses").iter().any(|one| one["state"]["running"].is_object()),
                ready: items("conditions")
                    .iter()
                    .any(|one| one["type"] == "Ready" && one["status"] == "True"),
                outdated: text(pod, "/metadata/labels/controller-revision-hash") != revision,
            }
        };
        Self {
            name: set.stateful_set.clone(),
            observed: number(stateful_set, "/status/observedGeneration")
                >= number(stateful_set, "/metadata/generation"),
            available: number(stateful_set, "/status/availableReplicas"),
            pods: set.pods().map(pod).collect(),
        }
    }

    fn next_step(&self, leader: &str) -> RolloutStep<'_> {
        let unready: Vec<&Pod> = self.pods.iter().filter(|pod| !pod.ready).collect();
        if self.available < (self.pods.len() - unready.len()) as u64 {
            return RolloutStep::Wait(format!(
                "the ready pods of {} to stay so for minReadySeconds",
                self.name
            ));
        }
        match unready[..] {
            // The leader goes last, so that the lead moves once.
            [] => {
                let next = self.pods.iter().filter(|pod| pod.outdated).max_by_key(|pod| pod.name != leader);
                next.map_or(RolloutStep::Done, RolloutStep::Evict)
            }
            [pod] if pod.outdated => RolloutStep::Evict(pod),
            _ => {
                let names: Vec<&str> = unready.iter().map(|pod| pod.name.as_str()).collect();
                let way_out = match unready.iter().any(|pod| pod.outdated) {
                    true => " (if the new values are their repair, delete these pods)",
                    false => "",
                };
                RolloutStep::Wait(format!("{} to be ready{way_out}", names.join(", ")))
            }
        }
    }
}

/// One set after the other, and a server that runs only while all others of its set are ready.
pub(super) fn next_step<'p>(sets: &'p [PodSet], leader: &str) -> RolloutStep<'p> {
    if let Some(set) = sets.iter().find(|set| !set.observed) {
        return RolloutStep::Wait(format!("Kubernetes to see the change of {}", set.name));
    }
    if let Some(pod) =
        sets.iter().flat_map(|set| &set.pods).find(|pod| pod.outdated && !pod.running && !pod.ready)
    {
        return RolloutStep::Delete(pod);
    }
    let mut steps = sets.iter().map(|set| set.next_step(leader));
    steps.find(|step| *step != RolloutStep::Done).unwrap_or(RolloutStep::Done)
}

/// Whether all pods of a Deployment are of its latest revision, and available.
pub(super) fn is_rolled_out(deployment: &Value) -> bool {
    let wanted = number(deployment, "/spec/replicas");
    let updated = number(deployment, "/status/updatedReplicas");
    number(deployment, "/status/observedGeneration") >= number(deployment, "/metadata/generation")
        && updated == number(deployment, "/status/replicas")
        && updated.min(number(deployment, "/status/availableReplicas")) >= wanted
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::release::tests::release;
    use super::*;

    /// A letter for each pod: ready, unready or crashed. Capitals are outdated.
    fn set(name: &str, letters: &str) -> PodSet {
        let pod = |(ordinal, letter): (usize, char)| Pod {
            name: format!("{name}-{ordinal}"),
            running: !letter.eq_ignore_ascii_case(&'c'),
            ready: letter.eq_ignore_ascii_case(&'r'),
            outdated: letter.is_ascii_uppercase(),
            ..Default::default()
        };
        let pods: Vec<Pod> = letters.chars().enumerate().map(pod).collect();
        let available = pods.iter().filter(|pod| pod.ready).count() as u64;
        PodSet { name: name.into(), observed: true, available, pods }
    }

    fn step(sets: &[PodSet]) -> String {
        match next_step(sets, "m-2") {
            RolloutStep::Delete(pod) => format!("delete {}", pod.name),
            RolloutStep::Evict(pod) => format!("evict {}", pod.name),
            RolloutStep::Wait(_) => "wait".into(),
            RolloutStep::Done => "done".into(),
        }
    }

    #[test]
    fn members_go_first_and_the_leader_last_of_them() {
        for (members, nodes, expected) in [
            ("RRR", "RRR", "evict m-1"),
            ("rrR", "RRR", "evict m-2"),
            ("rrr", "RRR", "evict n-2"),
            ("rrr", "rrr", "done"),
            ("rru", "RRR", "wait"),
            ("RRc", "RRR", "wait"),
            ("URR", "RRR", "evict m-0"),
            ("UUR", "RRR", "wait"),
            ("uuu", "rCC", "delete n-1"),
        ] {
            assert_eq!(step(&[set("m", members), set("n", nodes)]), expected, "{members} {nodes}");
        }
        assert_eq!(step(&[PodSet { available: 2, ..set("m", "RrR") }]), "wait");
        assert_eq!(step(&[PodSet { observed: false, ..set("m", "CCC") }]), "wait");
    }

    #[test]
    fn a_running_server_stops_only_while_all_others_are_ready() {
        let letters = ['r', 'u', 'c', 'R', 'U', 'C'];
        for case in 0..216 {
            let sets = [set("m", &String::from_iter([1, 6, 36].map(|unit| letters[case / unit % 6])))];
            let others_are_ready = |pod: &Pod| sets[0].pods.iter().all(|other| other == pod || other.ready);
            match next_step(&sets, "") {
                RolloutStep::Delete(pod) => assert!(pod.outdated && !pod.running),
                RolloutStep::Evict(pod) => assert!(pod.outdated && others_are_ready(pod)),
                RolloutStep::Done => assert!(sets[0].pods.iter().all(|pod| pod.ready && !pod.outdated)),
                RolloutStep::Wait(_) => assert!(sets[0].pods.iter().any(|pod| !pod.ready)),
            }
        }
    }

    #[test]
    fn a_pod_that_terminates_counts_as_absent() {
        let pod = |name: &str, deleted: Option<&str>| {
            json!({
                "metadata": { "name": name, "uid": "u", "deletionTimestamp": deleted, "labels": { "controller-revision-hash": "old" } },
                "status": {
                    "conditions": [{ "type": "Ready", "status": "True" }],
                    "containerStatuses": [{ "state": { "running": {} } }],
                },
            })
        };
        let stateful_set = json!({ "metadata": { "generation": 2 }, "status": { "observedGeneration": 2, "updateRevision": "new" } });
        let pods = [pod("chunk-0", None), pod("chunk-1", Some("2030-01-01T00:00:00Z"))];
        let found = PodSet::of(&release(3, 3).chunk, &stateful_set, &pods);
        let states: Vec<_> = found.pods.iter().map(|pod| [pod.running, pod.ready, pod.outdated]).collect();
        assert_eq!(states, [[true; 3], [false; 3], [false; 3]]);
    }
}
