//! Words the steps of a remedy so that they fit how the servers are run.

use std::collections::BTreeSet;

use dfs_proto::v1;
use dfs_types::Step;

use crate::machines::machine_of;
use crate::{Condition, Remedy, text};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Supervisor {
    /// systemd, on a machine that has joined.
    Joined,
    Serve,
    Dev,
    Kubernetes,
    ByHand,
}

/// The default knows only what the names of servers tell.
#[derive(Default)]
pub struct Setup<'s> {
    /// Of all servers, if the members agree.
    common: Option<Supervisor>,
    /// The machines of `dfsctl serve`, which others may have joined.
    served: BTreeSet<&'s str>,
    has_other_machines: bool,
}

impl<'s> Setup<'s> {
    pub fn of(status: &'s v1::ClusterStatusResponse) -> Self {
        let under =
            |word: &'static str| status.members.iter().filter(move |member| member.supervisor == word);
        let served: BTreeSet<&str> = under("serve").filter_map(|member| machine_of(&member.name)).collect();
        let names = status.members.iter().map(|member| &member.name);
        let mut machines =
            names.chain(status.nodes.iter().map(|node| &node.node_id)).filter_map(|name| machine_of(name));
        let has_other_machines = machines.any(|machine| !served.contains(machine));
        let common =
            [("serve", Supervisor::Serve), ("dev", Supervisor::Dev), ("kubernetes", Supervisor::Kubernetes)]
                .into_iter()
                .find(|(word, _)| !has_other_machines && under(word).next().is_some())
                .map(|(_, supervisor)| supervisor);
        Self { common, served, has_other_machines }
    }

    /// Whether `dfsctl serve` runs all servers.
    pub fn is_one_served_machine(&self) -> bool {
        self.common == Some(Supervisor::Serve)
    }

    /// Whether the first machine runs `dfsctl serve`, or did so. Its backup schedule tells that while it is down.
    pub fn began_as_serve(status: &v1::ClusterStatusResponse) -> bool {
        let mut records = status.backups.iter().flat_map(|backups| &backups.records);
        !Setup::of(status).served.is_empty() || records.any(crate::backups::is_of_serve)
    }

    /// `name` is that of a server or of a machine.
    pub fn supervisor_of(&self, name: &str) -> Supervisor {
        match machine_of(name) {
            machine if self.served.contains(machine.unwrap_or(name)) => Supervisor::Serve,
            Some(_) => Supervisor::Joined,
            None => self.common.unwrap_or(Supervisor::ByHand),
        }
    }

    /// Gives each step its text, and leaves out those that this set-up has no way to take.
    pub fn fit(&self, steps: &[Step]) -> Vec<Step> {
        let fitted = steps.iter().map(|step| match Remedy::from_word(&step.action) {
            Some(remedy) if step.text.is_empty() => step.clone().worded(self.text(remedy, &step.targets)),
            _ => step.clone(),
        });
        fitted.filter(|step| !step.text.is_empty()).collect()
    }

    /// The steps as one text. Commands stand between backticks.
    pub fn word(&self, steps: &[Step]) -> String {
        let (mut all, mut condition) = (String::new(), String::new());
        for step in self.fit(steps) {
            let clause = Condition::from_word(&step.condition)
                .map_or(step.condition.as_str(), |known| known.wording());
            all += &match (all.is_empty(), step.condition == condition) {
                (true, true) => String::new(),
                (true, false) => format!("if {clause}: "),
                (false, true) => "; ".to_owned(),
                (false, false) if clause.is_empty() => ". In any case: ".to_owned(),
                (false, false) => format!(". If {clause}: "),
            };
            all += &step.text;
            condition = step.condition;
        }
        all
    }

    fn text(&self, remedy: Remedy, targets: &[String]) -> String {
        let first = targets.first().map_or("NAME", String::as_str);
        let names: Vec<&str> = targets.iter().map(String::as_str).collect();
        let mut wording = template(remedy, self.supervisor_of(first)).to_owned();
        if targets.is_empty() && self.has_other_machines && !self.served.is_empty() {
            let served = template(remedy, Supervisor::Serve);
            wording = remedy.template().to_owned();
            if served != wording {
                wording += &format!(" (on the first machine: {served})");
            }
        } else if targets.is_empty() && self.has_other_machines {
            wording = remedy.template().to_owned();
        }
        wording.replace("{}", &text::names(&names)).replace("{,}", &names.join(",")).replace("{0}", first)
    }
}

/// Empty if the set-up has no such step.
fn template(remedy: Remedy, supervisor: Supervisor) -> &'static str {
    use Supervisor::{ByHand, Dev, Kubernetes, Serve};
    match (remedy, supervisor) {
        (Remedy::StartServer, Serve) => {
            "`dfsctl serve` starts {} by itself: see that it runs with every disk mounted, and read its log"
        }
        (Remedy::StartServer, Kubernetes) => "start {}: `kubectl describe pod {0}` says what holds it up",
        (Remedy::RestartServer | Remedy::RestartMachines, Serve) => "stop `dfsctl serve`, and start it again",
        (Remedy::RestartMachines, Dev) => "`dfsctl dev down`, then `dfsctl dev up`",
        (Remedy::RestartMachines, Kubernetes) => "let `helm upgrade` replace the pods",
        (Remedy::AddDisk, Serve) => "add a disk: start `dfsctl serve` with one more folder",
        (Remedy::AddDisk, Kubernetes) => "add a chunk server: raise `chunk.replicas`",
        (Remedy::AddDisk, ByHand | Dev) => "add a chunk server",
        (Remedy::ReplaceDisk, Serve) => "mount an empty disk at the path of {0}, and `dfsctl serve` takes it",
        (Remedy::ReplaceDisk, ByHand | Dev | Kubernetes) => {
            "start it on an empty disk, and run `dfsctl node replace {0}`"
        }
        (Remedy::RetireNode, ByHand | Dev | Kubernetes) => {
            "`dfsctl node drain {0} --wait` and `dfsctl node remove {0}` take it out"
        }
        (Remedy::ReplaceMachine, Serve | Dev | Kubernetes) => "",
        (Remedy::ScheduleBackup, Serve | Dev) => {
            "back up to another disk or machine with `dfsctl cluster backup DIR --every PERIOD` in a cron job"
        }
        (Remedy::ScheduleBackup, Kubernetes) => "schedule a backup with the chart's values under `backup`",
        (Remedy::RenewCertificate, Serve) => {
            "`dfsctl serve` renews it by itself, and its log says why it has not"
        }
        (Remedy::RenewCertificate, ByHand | Dev | Kubernetes) => {
            "make a new one with `dfsctl pki issue --renew`, and copy it there"
        }
        (Remedy::RunBackup, Serve) => {
            "read the log of `dfsctl serve` or of your cron job, and remove the cause"
        }
        (Remedy::RunBackup, Kubernetes) => "read the log of its CronJob, and run it again",
        _ => remedy.template(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machines::tests::joined;
    use crate::{Audience, HealthFacts, evaluate};

    /// `dfsctl serve` was told to run commands that need systemd and /etc/dfs.
    #[test]
    fn no_finding_under_serve_names_a_command_for_joined_machines() {
        for recovery in [None, Some(v1::OpenRecovery::default())] {
            let mut status = v1::ClusterStatusResponse { recovery, ..joined(&["main"]) };
            status.members[0].program_replaced = true;
            status.nodes[0].set_state(v1::NodeState::Down);
            status.nodes[0].is_alive = false;
            let remedies = |status: &v1::ClusterStatusResponse| -> String {
                let report = evaluate(status, &HealthFacts::default(), Audience::Admin, 0);
                report.findings.into_iter().map(|finding| finding.remedy).collect()
            };
            assert!(remedies(&status).contains("`dfsctl machine restart`"));
            status.members[0].supervisor = "serve".into();
            let all = remedies(&status);
            for command in ["machine restart", "--absent", "dfsctl disk", "--replaces", "systemctl"] {
                assert!(!all.contains(command), "{all}");
            }
        }
    }

    #[test]
    fn a_machine_that_has_joined_serve_gets_its_own_wording() {
        let mut status = joined(&["main", "b"]);
        status.members[0].supervisor = "serve".into();
        let word = |step| Setup::of(&status).word(&[step]);
        assert!(word(Remedy::ReplaceDisk.on("main-disk1")).contains("mount an empty disk"));
        assert!(word(Remedy::ReplaceDisk.on("b-disk1")).contains("`dfsctl disk replace b-disk1`"));
        let both = word(Remedy::AddDisk.step());
        assert!(both.contains("dfsctl disk add") && both.contains("one more folder"), "{both}");
    }

    #[test]
    fn a_step_that_gives_up_data_is_worded_with_its_condition() {
        let steps = [Remedy::MountDisk.on("n1"), Remedy::ReplaceNode.on("n1")];
        assert_eq!(
            Setup::default().word(&steps),
            "mount the disk of n1 again. If its disk is lost for good: `dfsctl node replace n1`"
        );
    }
}
