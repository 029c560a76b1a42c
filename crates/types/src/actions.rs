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
    /// See older versions and deleted files, and delete content for good.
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
    pub const ALL: Self = Self(Self::WRITE.0 | Action::History as u32 | Action::Manage as u32);

    /// None: a newer release knows actions that this one does not.
    pub fn from_bits(bits: u32) -> Option<Self> {
        (bits & !Self::ALL.0 == 0).then_some(Self(bits))
    }

    /// Without the actions that only a newer release knows.
    pub fn known(bits: u32) -> Self {
        Self(bits & Self::ALL.0)
    }

    pub fn bits(self) -> u32 {
        self.0
    }

    pub fn has(self, action: Action) -> bool {
        self.0 & action as u32 != 0
    }

    pub fn with(self, action: Action) -> Self {
        Self(self.0 | action as u32)
    }

    pub fn or(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    pub fn and(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }

    /// The word for people: what was given when the bucket was shared.
    pub fn name(self) -> &'static str {
        match self {
            Self::NONE => "nothing",
            Self::READ => "read",
            Self::WRITE => "write",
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
        let named = [Actions::NONE, Actions::READ, Actions::WRITE, Actions::ALL];
        assert_eq!(named.map(Actions::bits), [0, 3, 15, 63]);
        assert_eq!(named.map(Actions::name), ["nothing", "read", "write", "manage"]);
        assert_eq!((Actions::from_bits(64), Actions::known(64 | 3)), (None, Actions::READ));
        assert!(Actions::READ.with(Action::Write).has(Action::Write) && !Actions::READ.has(Action::Write));
    }
}
