//! What an import of a whole server does not bring as the source has it.

use std::collections::BTreeSet;

use serde::Serialize;

const MAX_NAMED: usize = 10;

#[derive(Serialize, Default, Clone)]
pub struct Remarks {
    /// It works at the source and will not here.
    pub left_out: BTreeSet<Remark>,
    /// It had no effect at the source, or the operator has not asked for it.
    pub notes: BTreeSet<Remark>,
    /// It can give access that was ended here, or that the source denies. So `finish` needs `--allow-wider-rights`.
    pub wider_rights: BTreeSet<Remark>,
}

#[derive(Serialize, Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Remark {
    pub what: String,
    pub why: String,
}

impl Remarks {
    pub fn leave_out(&mut self, what: String, why: impl Into<String>) {
        self.left_out.insert(Remark { what, why: why.into() });
    }

    pub fn widen(&mut self, what: String, why: impl Into<String>) {
        self.wider_rights.insert(Remark { what, why: why.into() });
    }

    pub fn note(&mut self, what: String, why: impl Into<String>) {
        self.notes.insert(Remark { what, why: why.into() });
    }
}

/// The first names, and how many follow.
pub(super) fn some_of<'n>(names: impl IntoIterator<Item = &'n String>) -> String {
    let mut names = names.into_iter().map(String::as_str);
    let first = names.by_ref().take(MAX_NAMED).collect::<Vec<_>>().join(", ");
    match names.count() {
        0 => first,
        more => format!("{first} and {more} more"),
    }
}
