//! Names of files as a zip has them. Those who may write into a shared folder choose the keys, and somebody else unpacks the zip.
//! So no name leads out of the folder, and none has characters that a system does not take.

use dfs_types::ids::hex;

use crate::web::html;

/// Longer parts of a name do not fit into most file systems.
const LONGEST: usize = 240;

/// Gives the files of a folder their names in its zip. The files must come in the order of their keys.
pub struct Names {
    folder: String,
    /// The path of the last file, and the lengths of all paths of files with which it begins.
    last: String,
    files: Vec<usize>,
}

impl Names {
    pub fn of(folder: &str) -> Self {
        Self { folder: part(folder), last: String::new(), files: Vec::new() }
    }

    /// `path` is the key behind that of the folder. If a file or folder in it needs another name, that gets a beginning which
    /// follows from the old one, so that two do not become one.
    pub fn next(&mut self, path: &str) -> String {
        let name = self.joined(path, path.is_empty() || path.ends_with('/'));
        self.files.push(path.len());
        name
    }

    /// The same for the marker of a folder, whose `path` is empty or ends with a slash. So does its name.
    pub fn next_folder(&mut self, path: &str) -> String {
        self.joined(path, false) + "/"
    }

    /// For the list of files that the zip lacks. It lies beside the folder, so no file has this name.
    pub fn of_omissions(&self) -> String {
        format!("{}-INCOMPLETE.txt", self.folder)
    }

    fn joined(&mut self, path: &str, has_empty_name: bool) -> String {
        while self.files.pop_if(|length| !path.starts_with(&self.last[..*length])).is_some() {}
        let (mut all, mut start) = (self.folder.clone(), 0);
        // Those of folders end with a slash, so a file and a folder do not get the same beginning.
        let empty_name = has_empty_name.then_some("");
        for with_slash in path.split_inclusive('/').chain(empty_name) {
            let name = with_slash.trim_end_matches('/');
            // Keys can make a folder of what is a file too. On a disk only one of the two has the name.
            let is_file_too = self.files.contains(&(start + name.len()));
            let safe = part(name);
            all.push('/');
            if safe != name || is_file_too {
                all += &hex(&blake3::hash(with_slash.as_bytes()).as_bytes()[..4]);
                all.push('-');
            }
            all += &safe;
            start += with_slash.len();
        }
        path.clone_into(&mut self.last);
        all
    }
}

/// Windows has devices with these names, also if something stands behind a dot.
fn is_device(name: &str) -> bool {
    let stem = name.split('.').next().unwrap_or_default().trim_end().to_ascii_lowercase();
    match stem.strip_prefix("com").or_else(|| stem.strip_prefix("lpt")) {
        Some(number) => number.len() == 1 && number.as_bytes()[0].is_ascii_digit(),
        None => ["aux", "con", "nul", "prn"].contains(&stem.as_str()),
    }
}

/// One part of a name, as every system takes it.
fn part(name: &str) -> String {
    let is_bad = |c: char| html::is_hidden(c) || "\\:*?\"<>|".contains(c);
    let mut safe: String = name.chars().map(|c| if is_bad(c) { '_' } else { c }).collect();
    safe.truncate(safe.floor_char_boundary(LONGEST));
    // `.` and `..` are folders, and Windows leaves out such an end.
    if safe.is_empty() || safe.ends_with(['.', ' ']) {
        safe.push('_');
    }
    if is_device(&safe) {
        safe.insert(0, '_');
    }
    safe
}

#[cfg(test)]
mod tests {
    use super::*;

    fn in_zip(folder: &str, path: &str) -> String {
        Names::of(folder).next(path)
    }

    #[test]
    fn no_name_leads_out_of_the_folder() {
        for plain in ["a.jpg", "2026/ä b.jpg", ".hidden", "a/..b/c"] {
            assert_eq!(in_zip("photos", plain), format!("photos/{plain}"));
        }
        for path in
            ["../../etc/passwd", "/etc/passwd", "a/../../b", "..", ".", "a//b", "C:\\x", "a\n", "a/", "a. "]
        {
            let name = in_zip("..", path);
            let mut parts = name.split('/');
            assert_eq!(parts.next(), Some(".._"));
            assert!(parts.all(|part| !["", ".", ".."].contains(&part)), "{path:?} became {name:?}");
            assert!(!name.contains(['\\', ':', '\n']), "{path:?} became {name:?}");
        }
    }

    /// Windows stopped at them when it unpacked a zip.
    #[test]
    fn no_name_is_that_of_a_device() {
        assert!(in_zip("aux", "con.txt").starts_with("_aux/") && in_zip("d", "x/NUL").ends_with("-_NUL"));
        for (path, is_changed) in
            [("COM1.tar.gz", true), ("prn /b", true), ("com10", false), ("console", false)]
        {
            assert_eq!(in_zip("d", path) != format!("d/{path}"), is_changed, "{path}");
        }
    }

    /// Unpacked, the program looked like `photoexe.jpg`.
    #[test]
    fn no_name_changes_the_direction_of_its_text() {
        assert!(in_zip("d", "photo\u{202e}gpj.exe").ends_with("-photo_gpj.exe"));
    }

    /// Persian, Sinhala and emoji names were renamed.
    #[test]
    fn joiners_are_part_of_a_name() {
        for name in ["نامه\u{200c}ها", "ශ්\u{200d}රී", "👩\u{200d}💻"] {
            assert_eq!(in_zip(name, name), format!("{name}/{name}"));
            assert_eq!(html::shown(name), name);
        }
        for hidden in ["\u{61c}", "\u{200b}", "\u{200e}", "\u{200f}", "\u{2066}"] {
            assert_eq!(html::shown(hidden), "\u{fffd}");
        }
    }

    #[test]
    fn two_files_stay_two() {
        assert_ne!(in_zip("d", "a:b"), in_zip("d", "a_b"));
        assert_ne!(in_zip("d", "a:b"), in_zip("d", "a?b"));
        let long = "ä".repeat(500);
        let names = [in_zip("d", &format!("{long}1")), in_zip("d", &format!("{long}2"))];
        assert!(names[0] != names[1] && names[0].len() < 260, "{names:?}");
        assert!(in_zip("d", "x:y.jpg").ends_with(".jpg"), "it still opens with the right program");
    }

    /// Programs that unpack a zip stopped at such a name.
    #[test]
    fn what_is_a_file_is_no_folder_too() {
        let paths = ["a", "a.b", "a/b", "a/b/c", "ab/c", "b"];
        let mut names = Names::of("d");
        let given = paths.map(|path| names.next(path));
        for (path, name) in paths.iter().zip(&given) {
            let is_folder = given.iter().any(|other| other.starts_with(&format!("{name}/")));
            assert!(!is_folder, "{path} became {name:?} in {given:?}");
            assert_eq!(*name == format!("d/{path}"), !path.starts_with("a/"), "{name:?}");
        }
    }

    #[test]
    fn a_marker_has_the_name_of_its_folder() {
        let mut names = Names::of("d");
        assert_eq!([names.next_folder(""), names.next("a")], ["d/", "d/a"]);
        let folder = names.next_folder("a/");
        assert_ne!(folder, "d/a/");
        assert_eq!(names.next("a/b"), format!("{folder}b"));
        assert_eq!([names.next_folder("c/"), names.next("c/d")], ["d/c/", "d/c/d"]);
    }

    /// The folder `a:b` was called `a_b`, like the file beside it.
    #[test]
    fn no_folder_gets_the_name_of_a_file() {
        for paths in [["a:b/c", "a_b"], ["a:b", "a:b/c"], ["a", "a/"], ["", "a"]] {
            let mut names = Names::of("d");
            let [one, other] = paths.map(|path| names.next(path) + "/");
            assert!(!one.starts_with(&other) && !other.starts_with(&one), "{one:?} and {other:?}");
        }
        assert_eq!(in_zip("d", "a:b/c").replace("/c", "/e"), in_zip("d", "a:b/e"), "a folder stays one");
    }
}
