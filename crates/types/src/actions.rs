//! What somebody may do in a bucket, as messages, permissions and restrictions say it: one bit for each action.

/// What somebody does in a bucket.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(u32)]
pub enum Action {
    /// Read the current content of files.
    Read = 1,
    /// See which files there are.
    List = 2,
    /// Write files, also over others.
    Write = 4,
    /// Delete files. They are kept for the bucket's keep time.
    Delete = 8,
    /// See older versions and deleted files, and delete content for good. [`Actions::VERSIONS`] is the first half alone.
    History = 16,
    /// Change the bucket's settings, share it, and remove it.
    Manage = 32,
}

/// A set of actions.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Actions(u32);

impl Actions {
    pub const NONE: Self = Self(0);
    pub const READ: Self = Self(Action::Read as u32 | Action::List as u32);
    pub const WRITE: Self = Self(Self::READ.0 | Action::Write as u32 | Action::Delete as u32);
    /// See and read older versions and deleted files, and neither change nor purge them. With [`Action::Write`] that is enough
    /// to restore one. [`Action::History`] includes it, so it is no [`Action`] and no bit of [`ALL`](Self::ALL). Feature level 10.
    pub const VERSIONS: Self = Self(64);
    pub const EDIT: Self = Self(Self::WRITE.0 | Self::VERSIONS.0);
    pub const ALL: Self = Self(Self::WRITE.0 | Action::History as u32 | Action::Manage as u32);
    const KNOWN_BITS: u32 = Self::ALL.0 | Self::VERSIONS.0;

    /// None: a newer release knows actions that this one does not.
    pub fn from_bits(bits: u32) -> Option<Self> {
        (bits & !Self::KNOWN_BITS == 0).then_some(Self(bits))
    }

    /// Without the actions that only a newer release knows.
    pub fn known(bits: u32) -> Self {
        Self(bits & Self::KNOWN_BITS)
    }

    pub fn bits(self) -> u32 {
        self.0
    }

    pub fn has(self, action: Action) -> bool {
        self.0 & action as u32 != 0
    }

    /// Whether it has [`VERSIONS`](Self::VERSIONS), by itself or as a part of [`Action::History`].
    pub fn sees_versions(self) -> bool {
        self.has(Action::History) || self.0 & Self::VERSIONS.0 != 0
    }

    pub fn with(self, action: Action) -> Self {
        Self(self.0 | action as u32)
    }

    pub fn or(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// What both allow.
    pub fn and(self, other: Self) -> Self {
        let both = Self(self.0 & other.0);
        let only_see = self.sees_versions() && other.sees_versions() && !both.has(Action::History);
        if only_see { both.or(Self::VERSIONS) } else { both }
    }

    /// The word for people: what was given when the bucket was shared.
    pub fn name(self) -> &'static str {
        match self {
            Self::NONE => "nothing",
            Self::READ => "read",
            Self::WRITE => "write",
            Self::EDIT => "edit",
            Self::ALL => "manage",
            _ => "some",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// These numbers are in messages and in the state.
    #[test]
    fn bits_stay_as_they_are() {
        let named = [Actions::NONE, Actions::READ, Actions::WRITE, Actions::EDIT, Actions::ALL];
        assert_eq!(named.map(Actions::bits), [0, 3, 15, 79, 63]);
        assert_eq!(named.map(Actions::name), ["nothing", "read", "write", "edit", "manage"]);
        assert_eq!((Actions::from_bits(128), Actions::known(128 | 3)), (None, Actions::READ));
        assert!(Actions::READ.with(Action::Write).has(Action::Write) && !Actions::READ.has(Action::Write));
    }

    #[test]
    fn history_includes_versions() {
        assert_eq!([Actions::ALL.and(Actions::EDIT), Actions::EDIT.and(Actions::ALL)], [Actions::EDIT; 2]);
        assert_eq!(Actions::EDIT.and(Actions::WRITE), Actions::WRITE);
        assert_eq!(Actions::ALL.and(Actions::ALL), Actions::ALL);
    }
}
