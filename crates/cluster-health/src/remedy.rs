//! The steps that findings advise, and their wording for machines that have joined. `setup.rs` has that for other set-ups.

use dfs_types::Step;

macro_rules! remedies {
    ($($name:ident = $word:literal, $wording:literal $(, if $condition:ident)?;)*) => {
        /// The action of a step. One that can give up data has a condition, so it is never advised outright.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Remedy {
            $($name,)*
        }

        impl Remedy {
            /// None for `manual`, and for an action of a later release.
            pub fn from_word(word: &str) -> Option<Self> {
                match word { $($word => Some(Self::$name),)* _ => None }
            }

            /// Without a target.
            pub fn step(self) -> Step {
                match self { $(Self::$name => Step::new($word, &[])$(.only_if(Condition::$condition))?,)* }
            }

            /// `{}` stands for the targets in a sentence, `{,}` for them as one argument, and `{0}` for the first.
            pub(crate) fn template(self) -> &'static str {
                match self { $(Self::$name => $wording,)* }
            }
        }
    };
}

remedies! {
    Wait = "wait", "wait, because the cluster does this by itself";
    StartServer = "start_server", "start {}";
    StopServer = "stop_server", "stop {}";
    RestartServer = "restart_server", "restart {}";
    RestartMachines = "restart_machines", "run `dfsctl machine restart` on each machine, one after the other";
    RepairDisk = "repair_disk", "check and repair the disk of {}, and keep what is on it";
    MountDisk = "mount_disk", "mount the disk of {} again";
    AddDisk = "add_disk", "add a disk with `dfsctl disk add DIR`";
    DrainNode = "drain_node", "`dfsctl node drain {0} --wait`";
    ResumeNode = "resume_node", "`dfsctl node resume {0}`";
    TrustNode = "trust_node", "remove the cause and `dfsctl node trust {0}`";
    AllowNode = "allow_node", "`dfsctl node allow {0}`";
    ShowNode = "show_node", "`dfsctl node show {0}` says what only it has";
    RemoveNode = "remove_node", "`dfsctl node remove {0}`";
    ReplaceNode = "replace_node", "`dfsctl node replace {0}`", if DiskLost;
    ReplaceDisk = "replace_disk", "`dfsctl disk replace {0}` on its machine starts it on a new disk", if DiskLost;
    ConfirmLoss = "confirm_loss", "`dfsctl node confirm-loss {0}`", if RightDisk;
    RetireNode = "retire_node", "`dfsctl machine remove {0}`", if DiskLost;
    ReplaceMachine = "replace_machine",
        "join another with `dfsctl cluster token create HOST --replaces {0}`, and then `dfsctl machine remove {0}`", if MachineLost;
    EndMaintenance = "end_maintenance", "`dfsctl machine maintenance {0} --end`";
    AddMember = "add_member", "`dfsctl cluster members add {0}`";
    RemoveMember = "remove_member", "take it out with `dfsctl cluster members remove {0}`", if DiskLost;
    GiveUpMember = "give_up_member", "`dfsctl cluster members remove {0} --discard-newer`", if OlderStateWanted;
    Recover = "recover", "`dfsctl cluster recover --lost {,}`";
    ListLostFiles = "list_lost_files", "`dfsctl cluster fsck` names the files";
    DeleteLostFiles = "delete_lost_files", "restore or delete the files that `dfsctl cluster fsck` names", if LossAccepted;
    EndRecovery = "end_recovery", "`dfsctl cluster end-recovery`", if NothingNewer;
    ResumeWorker = "resume_worker", "`dfsctl cluster workers resume {0}`";
    RenewCertificate = "renew_certificate", "run `dfsctl pki renew` on its machine";
    RaiseFeatureLevel = "raise_feature_level", "`dfsctl cluster feature-level raise`; there is no way back from that";
    LowerCopies = "lower_copies", "`dfsctl bucket set BUCKET --copies {0}`", if FewerCopiesSuffice;
    PurgeTrash = "purge_trash", "free space with `dfsctl rm -r --purge --only-deleted dfs://BUCKET/`, or purge the buckets that `dfsctl bucket ls --deleted` lists", if TrashUnwanted;
    ScheduleBackup = "schedule_backup", "schedule a backup to another disk or machine with `dfsctl cluster backup-schedule add`";
    RunBackup = "run_backup",
        "read its log (`journalctl -u dfs-backup@{0}`, or that of your cron job), and run it again (`systemctl start dfs-backup@{0}`)";
    EndBackupSchedule = "end_backup_schedule", "end it with `dfsctl cluster backup-schedule rm {0}`", if Unwanted;
}

impl Remedy {
    pub fn on(self, target: impl AsRef<str>) -> Step {
        self.on_all([target])
    }

    pub fn on_all(self, targets: impl IntoIterator<Item = impl AsRef<str>>) -> Step {
        Step {
            targets: targets.into_iter().map(|target| target.as_ref().to_owned()).collect(),
            ..self.step()
        }
    }
}

macro_rules! conditions {
    ($($name:ident = $word:literal, $wording:literal;)*) => {
        /// What the cluster cannot know, and the operator can.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Condition {
            $($name,)*
        }

        impl Condition {
            pub fn from_word(word: &str) -> Option<Self> {
                match word { $($word => Some(Self::$name),)* _ => None }
            }

            /// What follows "if".
            pub(crate) fn wording(self) -> &'static str {
                match self { $(Self::$name => $wording,)* }
            }
        }

        impl From<Condition> for String {
            fn from(condition: Condition) -> Self {
                match condition { $(Condition::$name => $word,)* }.to_owned()
            }
        }
    };
}

conditions! {
    DiskLost = "disk_lost", "its disk is lost for good";
    RightDisk = "right_disk", "it has its right disk";
    MachineLost = "machine_lost", "the whole machine is lost";
    DiskFailing = "disk_failing", "the disk cannot be repaired";
    LossAccepted = "loss_accepted", "you accept the loss of that data";
    OlderStateWanted = "older_state_wanted", "instead you want the older state, and accept the loss of the newer writes";
    NoRollback = "no_rollback", "all of them run, and no metadata was put back from a snapshot";
    NothingNewer = "nothing_newer", "no newer backup or metadata disk can turn up";
    TrashUnwanted = "trash_unwanted", "no deleted file will be needed again";
    WorkDone = "work_done", "the work on it is done, or it will not come back";
    FewerCopiesSuffice = "fewer_copies_suffice", "fewer copies are enough";
    DrainCanWait = "drain_can_wait", "a drain can wait";
    OwnServer = "own_server", "it is yours";
    Unwanted = "unwanted", "it is not wanted";
}
