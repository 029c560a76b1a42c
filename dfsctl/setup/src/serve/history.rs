//! Keeps `serve` from taking older metadata for its own. A disk that was put back starts like any other, and only the other disks can
//! tell: by the members in their manifest, by their backup, and by what their chunk servers have heard.

use std::path::{Path, PathBuf};
use std::time::Duration;

use dfs_client::{Client, DfsError, v1};
use dfs_proto::history::Standing;
use dfs_transfer::backup::{Backup, BackupFolder};

use super::disk::Disk;
use super::instance::Instance;
use super::manifest::{MemberRecord, MemberState, Phase};
use super::metadata_disks;
use super::network::LOOPBACK;
use super::start::{MemberProbe, Poll};
use crate::dev::conflict;
use crate::interrupted::quoted;
use crate::machine::disk_layout::{backup_dir, member_dir};
use crate::{CliError, Exit, format, readiness};

/// Members compare their histories once a second.
const FORK_IS_SEEN: Duration = Duration::from_secs(3);
/// The reason of a member that other members have left behind.
pub(super) const OUTLIVED: &str = "member_outlived";

impl Instance {
    /// Fails if `listed` is from before one of the manifest's members joined. A recovery may have gone back that far on purpose.
    pub async fn must_know_members(
        &self,
        listed: &v1::ListMembersResponse,
        client: &Client,
    ) -> Result<(), CliError> {
        let is_known = |name: &String| {
            listed.former_members.contains(name) || listed.members.iter().any(|member| member.name == *name)
        };
        let unknown: Vec<&str> =
            self.manifest.members.keys().filter(|name| !is_known(name)).map(String::as_str).collect();
        // A leader of an older release names no former members.
        if unknown.is_empty() || listed.lineage.is_none() {
            return Ok(());
        }
        let status = client.status().await?;
        if status.recovery.is_some() && status.rollback.is_none() {
            return Ok(());
        }
        Err(conflict(format!(
            "the metadata of {} is from before {} joined",
            status.leader,
            unknown.join(", ")
        )))
    }

    /// Waits until the leader is one that knows all members. If none comes, the chunk servers show the rollback to the one that leads.
    pub async fn await_own_history(&mut self, client: &Client) -> Result<(), CliError> {
        let poll = Poll::begin();
        while !poll.is_late() {
            let known = match client.members().await {
                Ok(listed) => self.must_know_members(&listed, client).await,
                Err(error) => Err(error.into()),
            };
            if known.is_ok() {
                return self.must_have_all_of_backups(client).await;
            }
            poll.wait().await;
        }
        match self.standstill(&self.probe_members().await?).await {
            // The start waits for the operator's choice.
            Some(error) => Err(CliError { exit: Exit::Unavailable, ..error }),
            None => Ok(()),
        }
    }

    /// A start would go on from the older state, and lose the files that only the backup has.
    async fn must_have_all_of_backups(&mut self, client: &Client) -> Result<(), CliError> {
        let poll = Poll::begin();
        loop {
            let Ok(listed) = client.members().await else { return Ok(()) };
            let lineage = listed.lineage.unwrap_or_default().spans;
            let Some((backup, folder)) =
                self.newest_backup(|backup| backup.mark().standing(&lineage) == Standing::Lost)
            else {
                return Ok(());
            };
            // A member that does not follow this leader may have more than the backup.
            let is_alone = self.manifest.remote_members().next().is_none();
            let Ok(status) = client.status().await else { return Ok(()) };
            if status.rollback.as_ref().is_some_and(|rollback| !rollback.ahead.is_empty()) {
                return Ok(());
            }
            let is_settled = listed.members.len() == 1 || poll.0.elapsed() > FORK_IS_SEEN;
            if is_alone
                && is_settled
                && listed.members.iter().all(|member| member.reachable && !member.lagging)
            {
                let restored = self
                    .manifest
                    .restored_from
                    .as_ref()
                    .and_then(|mark| mark.parse::<v1::HistoryMark>().ok());
                let has_turned_up = status.recovery.is_none()
                    && restored.is_some_and(|mark| mark.standing(&lineage) == Standing::Contained);
                return Err(self.choice_of_histories(&backup, &folder, status.files, has_turned_up));
            }
            if !is_alone || poll.is_late() {
                return Ok(());
            }
            poll.wait().await;
        }
    }

    pub fn newest_backup(&self, is_wanted: impl Fn(&Backup) -> bool) -> Option<(Backup, PathBuf)> {
        let folders = self.disks.values().map(|disk| backup_dir(&disk.path));
        let backups = folders.filter_map(|folder| Some((BackupFolder::whole(&folder).ok()?.1, folder)));
        let own =
            backups.filter(|(backup, _)| backup.cluster_id == self.manifest.cluster_id && is_wanted(backup));
        own.max_by_key(|(backup, _)| backup.position)
    }

    /// `files`: of the metadata. `has_turned_up`: it is the one that an open recovery waits for.
    fn choice_of_histories(
        &self,
        backup: &Backup,
        folder: &Path,
        files: u64,
        has_turned_up: bool,
    ) -> CliError {
        let places = self.member_folders().into_iter().map(|member| member.display().to_string());
        let message = format!(
            "the metadata in {} lacks changes that the backup in {} has: a disk was put back, or is from before a restore",
            places.collect::<Vec<_>>().join(", "),
            folder.display()
        );
        let (to_backup, to_metadata) =
            (self.way_to_backup(backup, folder), format!("{}\n  {}", set_aside(folder), self.command()));
        conflict(message).with_hint(match has_turned_up {
            true => format!(
                "nothing was deleted. This is the disk that was lost at the restore, and its {files} files include those that the \
                 restore has lost. Going on from it loses only what was written since the restore. Give the last command your usual \
                 options:\n\n  {to_metadata}\n\nIf the writes since the restore matter more, mount the disk that was restored onto, or \
                 else {to_backup}"
            ),
            false => format!(
                "nothing was deleted. If you still have the disk that was in use last, mount that one and start again. Otherwise \
                 {to_backup}\n\nOnly if you want the present metadata with its {files} files, and accept the loss of what only the backup \
                 has:\n\n  {to_metadata}"
            ),
        })
    }

    fn way_to_backup(&self, backup: &Backup, folder: &Path) -> String {
        let mut commands: Vec<_> = self.member_folders().iter().map(|member| set_aside(member)).collect();
        commands.push(format!("{} --restore {}", self.command(), quoted(&folder.to_string_lossy())));
        format!(
            "go on from the backup, which has the {} files of {}. That loses later changes, and what only the present metadata has. \
             Give the last command your usual options:\n\n  {}",
            backup.user_files,
            format::printable(&backup.taken),
            commands.join("\n  ")
        )
    }

    fn member_folders(&self) -> Vec<PathBuf> {
        let with_data = self.disks.values().filter(|disk| disk.has_member_data());
        with_data.map(|disk| member_dir(&disk.path)).collect()
    }

    /// With all folders, and without other options.
    pub fn command(&self) -> String {
        let word = |path: &PathBuf| match self.is_named_for_metadata(path) {
            true => metadata_disks::option(path),
            false => quoted(&path.to_string_lossy()),
        };
        let folders: Vec<_> = self.paths.iter().map(word).collect();
        format!("dfsctl serve {}", folders.join(" "))
    }

    /// After the chunk servers have registered. On one machine the word of a single disk opens a recovery, before a client writes.
    pub async fn look_for_rollback(&mut self, client: &Client) {
        let poll = Poll::begin();
        let status = loop {
            match client.status().await {
                Ok(status) if poll.is_late() || !self.awaits_recovery(&status) => break status,
                // A failure shows in the next status.
                Ok(status) if status.rollback.is_none() => drop(client.open_recovery().await),
                Err(_) if poll.is_late() => return,
                _ => {}
            }
            poll.wait().await;
        };
        let state = match (&status.rollback, &status.recovery) {
            (Some(_), _) => "the metadata went back in time, and no write is taken",
            (None, Some(_)) => {
                "a recovery is open: the metadata is older than the disks, and no chunk is deleted"
            }
            (None, None) if !status.ahead.is_empty() => {
                "a disk has chunks of metadata that is lost, and keeps them"
            }
            (None, None) => return,
        };
        self.output.warning(format!("{state}. `dfsctl cluster check` shows the way on"));
        if status.rollback.is_none() {
            self.point_to_newer_backup(client).await;
        }
    }

    fn awaits_recovery(&self, status: &v1::ClusterStatusResponse) -> bool {
        match &status.rollback {
            Some(rollback) => rollback.ahead.is_empty() && rollback.silent.is_empty(),
            None => !status.nodes_ahead.is_empty() && status.recovery.is_none() && !self.manifest.has_peers,
        }
    }

    async fn point_to_newer_backup(&self, client: &Client) {
        let lineage = client.members().await.ok().and_then(|listed| listed.lineage).unwrap_or_default().spans;
        let is_newer = |backup: &Backup| {
            matches!(backup.mark().standing(&lineage), Standing::Lost | Standing::Superseded)
        };
        if let Some((backup, folder)) = self.newest_backup(is_newer).filter(|_| !self.manifest.has_peers) {
            self.output.warning(format!(
                "{} has changes that the metadata lacks, and `dfsctl cluster end-recovery` deletes their chunks",
                folder.display()
            ));
            let way = format!("To keep them, stop this server and {}", self.way_to_backup(&backup, &folder));
            way.lines().for_each(|line| self.output.note(line));
        }
    }

    /// Acts on the `/ready` of the only voter here, if it will not lead. Returns whether the operator was told why. An error ends the
    /// start or the restore.
    pub async fn heed_lone_member(&mut self, member: &MemberRecord, ready: &str) -> Result<bool, CliError> {
        let body = serde_json::from_str(ready).unwrap_or_default();
        let (code, said) =
            (readiness::code(&body, "cluster"), body["reasons"]["cluster"].as_str().unwrap_or_default());
        let voters = self.manifest.own_members().filter(|(_, own)| own.state == MemberState::Voter);
        if member.state != MemberState::Voter
            || voters.count() != 1
            || self.manifest.remote_members().next().is_some()
        {
            return Ok(false);
        }
        let is_restoring = matches!(self.manifest.phase, Phase::Restoring { .. });
        let error = match code {
            Some("member_waits") if is_restoring => {
                // The member is blank, and can join the others.
                self.manifest.phase = Phase::Running;
                self.save()?;
                let message = "nothing was restored, because this cluster still runs on other machines, with newer metadata";
                return Err(conflict(message).with_hint(format!(
                    "start this server with your usual options. It then prints the command that makes it a member again:\n\n  {}",
                    self.command()
                )));
            }
            // No other machine can have joined.
            Some("member_waits")
                if self.manifest.host == LOOPBACK && self.manifest.own_members().count() == 1 =>
            {
                return Err(self.metadata_is_damaged());
            }
            Some("member_waits") => conflict(format!("the metadata server has no metadata, and {said}"))
                .with_hint(format!(
                    "if other machines run this cluster, give that command on one of them. \
                 If none has joined, stop this server and {}",
                    self.metadata_is_damaged()
                        .hint
                        .unwrap_or_default()
                        .split_whitespace()
                        .collect::<Vec<_>>()
                        .join(" ")
                )),
            Some(OUTLIVED) => match self.choice_of_groups().await {
                Some(error) => error,
                None => return Ok(false),
            },
            _ => return Ok(false),
        };
        self.report::<()>("leader", Err(error));
        Ok(true)
    }

    /// Several members here can be a quorum of a group from before other machines joined, if all disks were put back. Those machines
    /// tell only the one that they still count as a member.
    pub async fn must_not_be_outlived(&self, client: &Client) -> Result<(), CliError> {
        if self.manifest.host == LOOPBACK || self.manifest.own_members().count() < 2 {
            return Ok(());
        }
        for (member, _, ready) in self.probe_members().await.unwrap_or_default() {
            // One that does not follow this group is claimed by this group itself.
            let follows =
                |one: &v1::Member| one.name == member.name && one.voter && one.reachable && !one.lagging;
            if has_code(&ready, OUTLIVED)
                && client.members().await.is_ok_and(|listed| listed.members.iter().any(follows))
                && let Some(error) = self.choice_of_groups().await
            {
                return Err(error);
            }
        }
        Ok(())
    }

    /// In place of the member's own words, which name no path.
    pub async fn explained(&self, error: CliError) -> CliError {
        if error.reason() == OUTLIVED { self.choice_of_groups().await.unwrap_or(error) } else { error }
    }

    /// Some if no member of this lone machine serves, and one of them says that another group has left it behind.
    pub async fn standstill(&self, probes: &[MemberProbe]) -> Option<CliError> {
        let stands_still = self.manifest.remote_members().next().is_none()
            && probes.iter().all(|(_, status, _)| *status != Some(200))
            && probes.iter().any(|(_, _, ready)| has_code(ready, OUTLIVED));
        if stands_still { self.choice_of_groups().await } else { None }
    }

    /// The advice once a member here is outlived. The other group may be on this machine too: disks from before a member joined can be a
    /// quorum of the group of that time. None if a member with data is silent, or if the lists of voters show neither case.
    async fn choice_of_groups(&self) -> Option<CliError> {
        let has_data = |number: &u32| self.disks.get(number).is_some_and(Disk::has_member_data);
        // A member that starts blank writes its identity at once, and refuses a survey, because it knows no API key.
        let probes = self.probe_members().await.unwrap_or_default();
        let is_blank = |name: &str| {
            probes.iter().any(|(member, _, ready)| member.name == name && has_code(ready, "member_waits"))
        };
        let with_data: Vec<_> = self
            .manifest
            .own_members()
            .filter(|(number, member)| has_data(number) && !is_blank(&member.name))
            .collect();
        let surveys = match self.connect(&self.manifest.admin_key).await {
            Ok(client) => client.surveys().await,
            Err(_) => Vec::new(),
        };
        // The claim of a member here still counts for some seconds after its disk was pulled.
        let is_own = |name: &String| self.manifest.own_members().any(|(_, own)| own.name == *name);
        let mut rivals =
            surveys.iter().filter_map(|(_, says)| says.as_ref().ok()).flat_map(|says| &says.outlived_by);
        let is_elsewhere = self.manifest.host != LOOPBACK && !rivals.any(is_own);
        let elsewhere = || is_elsewhere.then(|| self.outlived());
        if with_data.len() < 2 {
            return elsewhere();
        }
        let survey_of = |name: &str| {
            surveys.iter().filter_map(|(_, says)| says.as_ref().ok()).find(|says| says.name == name)
        };
        let members = with_data.iter().map(|(number, member)| Some((*number, survey_of(&member.name)?)));
        let mut members = members.collect::<Option<Vec<_>>>()?;
        // Blank members, learners and removed ones are on neither side.
        members.retain(|(_, one)| has_voter(one, &one.name));
        if members.iter().all(|(_, one)| members.iter().all(|(_, other)| has_voter(one, &other.name))) {
            return elsewhere();
        }
        let is_older = |one: &v1::SurveyResponse| {
            members.iter().any(|(_, other)| has_voter(other, &one.name) && !has_voter(one, &other.name))
        };
        let (older, others): (Vec<_>, Vec<_>) = members.iter().copied().partition(|(_, one)| is_older(one));
        let [(number, later)] = others[..] else { return None };
        if later.majority || self.manifest.remote_members().next().is_some() {
            return None;
        }
        let rename = |number: u32| format!("`{}`", set_aside(&member_dir(&self.disks[&number].path)));
        let renames: Vec<_> = older.iter().map(|(number, _)| rename(*number)).collect();
        let names = older.iter().map(|(_, one)| one.name.as_str()).collect::<Vec<_>>().join(" and ");
        let last_step = match 2 * older.len() > later.members.len() {
            true => "run the `--discard-newer` commands that `dfsctl cluster check` prints",
            false => "run `dfsctl cluster recover`",
        };
        let way_to_others =
            format!("stop this server, run {}, start it again, and {last_step}", rename(number));
        Some(outvoted(&later.name, &names, &renames, &way_to_others))
    }

    /// For a group on other machines. Its remedy sets every member here aside.
    fn outlived(&self) -> CliError {
        let renames: Vec<_> =
            self.member_folders().iter().map(|member| format!("`{}`", set_aside(member))).collect();
        conflict("this cluster also runs on other machines, and each side may have files that the other lacks").with_hint(format!(
            "to keep the metadata here, stop those machines. To keep theirs, stop this server, run {}, and start it again",
            renames.join(" and ")
        ))
    }

    /// The cluster refuses the member on this disk, mostly because it keeps writes of a history of its own.
    pub async fn report_own_history(&mut self, number: u32, name: &str, refusal: DfsError, client: &Client) {
        let member = member_dir(&self.manifest.disks[&number].path);
        // Nothing is advised in a round that cannot tell, because the two remedies are opposites.
        let Some(is_outvoted) = self.is_outvoted(name, client).await else { return };
        let error = if is_outvoted {
            let others = self.member_folders().into_iter().filter(|other| *other != member);
            let renames: Vec<_> = others.map(|other| format!("`{}`", set_aside(&other))).collect();
            outvoted(
                name,
                "the other metadata servers",
                &renames,
                &format!("run `dfsctl cluster members remove {name} --discard-newer`"),
            )
        } else {
            conflict(refusal.message).with_hint(format!(
                "to set its data aside, stop this server, run `{}`, and start it again. The cluster then lacks what only {name} has. \
                 If a chunk server is down, start it first: it may show that {name} has the later history",
                set_aside(&member)
            ))
        };
        self.report::<()>(&format!("add {number}"), Err(error));
    }

    /// Whether this member has a later history than the others, whose leader waits for it in vain. A restore can give the member another
    /// port, so that members from before the restore never meet it, and do not give way. None if that is not known yet.
    async fn is_outvoted(&self, name: &str, client: &Client) -> Option<bool> {
        if self.manifest.remote_members().next().is_some() || !has_latest_history(name, client).await? {
            return Some(false);
        }
        let rollback = client.status().await.ok()?.rollback;
        let is_awaited = rollback.is_some_and(|rollback| rollback.silent.iter().any(|silent| silent == name));
        // The chunk servers show a rollback, and they start after the members.
        (is_awaited || self.has_served).then_some(is_awaited)
    }

    fn metadata_is_damaged(&self) -> CliError {
        let way_back = match self.newest_backup(|_| true) {
            Some((backup, folder)) => self.way_to_backup(&backup, &folder),
            None => {
                let renames =
                    self.member_folders().iter().map(|member| set_aside(member)).collect::<Vec<_>>();
                format!(
                    "restore a backup, because no disk has one:\n\n  {}\n  {} --restore BACKUP",
                    renames.join("\n  "),
                    self.command()
                )
            }
        };
        conflict("the only metadata server has set its data aside; its own message above says why")
            .with_hint(way_back)
    }
}

/// The choice between the history of the member `name` and that of the `older` ones, which `renames` set aside.
fn outvoted(name: &str, older: &str, renames: &[String], way_to_others: &str) -> CliError {
    let message = format!(
        "{older} went back in time, and {name} did not. Each side may have files that the other lacks"
    );
    conflict(message).with_hint(format!(
        "nothing was deleted. If a disk is missing, mount it first. To go on from {name}, stop this server, run {}, and start it again. \
         It then asks for `dfsctl cluster recover`. That loses what only the other side has, including all that was written while the \
         disk of {name} was away. To lose what only the side of {name} has instead, {way_to_others}",
        renames.join(" and ")
    ))
}

/// By the body of a member's `/ready`.
fn has_code(ready: &str, code: &str) -> bool {
    readiness::code(&serde_json::from_str(ready).unwrap_or_default(), "cluster") == Some(code)
}

fn has_voter(survey: &v1::SurveyResponse, name: &str) -> bool {
    survey.members.iter().any(|voter| voter.name == name)
}

/// Whether this member has a later term than all others. None if it, or each of the others, is silent.
async fn has_latest_history(name: &str, client: &Client) -> Option<bool> {
    let surveys = client.surveys().await;
    let term = |is_own: bool| {
        let says = surveys.iter().filter_map(|(_, says)| says.as_ref().ok());
        says.filter(|says| (says.name == name) == is_own).map(|says| says.last_log_term).max()
    };
    let is_refusal = |says: &Result<_, DfsError>| says.as_ref().is_err_and(|error| !error.is_retryable());
    match term(true) {
        // The member of another cluster does not know our key.
        None if surveys.iter().any(|(_, says)| is_refusal(says)) => Some(false),
        own => Some(own? > term(false)?),
    }
}

/// The command that renames a folder, to a name that nothing has.
fn set_aside(folder: &Path) -> String {
    format!("mv {} {}", quoted(&folder.to_string_lossy()), quoted(&former_name(folder).to_string_lossy()))
}

pub(super) fn former_name(folder: &Path) -> PathBuf {
    let name = |number: u32| folder.with_extension(format!("former-{number}"));
    (1..u32::MAX).map(name).find(|path| !path.exists()).unwrap_or_default()
}
