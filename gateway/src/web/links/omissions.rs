//! The files that a zip lacks. Its status was sent long before, so a text file beside its folder names them.

use crate::web::html;

/// Further names are only counted.
const MAX_NAME_BYTES: usize = 8 * 1024;

#[derive(Default)]
pub struct Omissions {
    lines: String,
    unnamed: u64,
}

impl Omissions {
    pub fn add(&mut self, path: &str) {
        if self.lines.len() < MAX_NAME_BYTES {
            self.lines += &html::shown(path);
            self.lines.push('\n');
        } else {
            self.unnamed += 1;
        }
    }

    /// None if the zip is complete.
    pub fn text(&self) -> Option<String> {
        let Self { lines, unnamed } = self;
        let more = if *unnamed > 0 { format!("and {unnamed} more\n") } else { String::new() };
        let heading = "This zip is incomplete. Access to these files was denied, or they no longer exist:";
        (!lines.is_empty()).then(|| format!("{heading}\n\n{lines}{more}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_file_is_one_line_or_is_counted() {
        let mut omissions = Omissions::default();
        assert_eq!(omissions.text(), None);
        (0..11).for_each(|_| omissions.add(&"a\n".repeat(256)));
        let text = omissions.text().unwrap();
        assert_eq!((text.lines().count(), text.lines().last()), (2 + 8 + 1, Some("and 3 more")));
    }
}
