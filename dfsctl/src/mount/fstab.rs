//! dfsctl under the name `mount.fuse.dfs`, which mount(8) runs for fstab and systemd. Its arguments become those of `dfsctl mount`.

use std::ffi::{OsStr, OsString};
use std::path::Path;

use super::selinux;
use crate::CliError;

const HELPER_NAME: &str = "mount.fuse.dfs";
const FSTAB: &str = "/etc/fstab";
/// The option for `--context`. mount(8) takes `context=` for SELinux's, and drops it where SELinux is off.
const CONTEXT: &str = "dfs_context";

/// Options with a value. Their flags have dashes for underscores, and no `dfs_`.
const VALUES: &[&str] = &[
    "config",
    CONTEXT,
    "timeout",
    "uid",
    "gid",
    "file_mode",
    "dir_mode",
    "spool",
    "spool_size",
    "cache_size",
    "metrics_listen",
    "log_level",
];

/// An option, its flag, and the option that undoes it.
const SWITCHES: &[(&str, &str, Option<&str>)] = &[
    ("ro", "--read-only", Some("rw")),
    ("noexec", "--no-exec", Some("exec")),
    ("allow_other", "--allow-other", None),
    ("strict", "--strict", None),
];

/// These are for mount(8) and systemd, or change nothing here. So are those that begin with `x-`.
const IGNORED: &str = "defaults auto noauto nofail _netdev user users nouser owner group comment async suid nosuid dev \
                       nodev atime noatime relatime nodiratime lazytime";

/// The arguments of this process as dfsctl takes them, with the program's name first.
pub(crate) fn command_line() -> Result<Vec<OsString>, CliError> {
    let arguments: Vec<OsString> = std::env::args_os().collect();
    match arguments.split_first() {
        Some((name, rest)) if Path::new(name).ends_with(HELPER_NAME) => {
            translate(rest, &String::from_utf8_lossy(&std::fs::read(FSTAB).unwrap_or_default()))
        }
        _ => Ok(arguments),
    }
}

fn translate(arguments: &[OsString], fstab: &str) -> Result<Vec<OsString>, CliError> {
    let usage =
        || CliError::usage(format!("usage: {HELPER_NAME} dfs://BUCKET/PREFIX DIR [-snv] [-o OPTIONS]"));
    let (mut names, mut options, mut sloppy) = (Vec::new(), Vec::new(), false);
    let mut arguments = arguments.iter();
    while let Some(argument) = arguments.next() {
        let Some(letters) = argument.to_str().and_then(|text| text.strip_prefix('-')) else {
            names.push(argument.clone());
            continue;
        };
        let mut value = || arguments.next().and_then(|value| value.to_str()).ok_or_else(usage);
        match letters {
            "o" => options.extend(split_options(value()?)),
            "t" => _ = value()?,
            _ if letters.chars().all(|letter| "snv".contains(letter)) => sloppy |= letters.contains('s'),
            _ => return Err(usage()),
        }
    }
    let [source, mount_point] = names.as_slice() else { return Err(usage()) };
    let mut flags = flags(&options, sloppy)?;
    if !flags.iter().any(|flag| flag.starts_with("--config=") || flag.starts_with("--context=")) {
        // Otherwise the mount would get the default key, which may have more rights.
        flags.extend(dropped_context(fstab, source, mount_point).map(|name| format!("--context={name}")));
    }
    let mut line: Vec<OsString> = ["dfsctl", "mount"].map(OsString::from).into();
    line.extend(flags.into_iter().map(OsString::from));
    line.push("--".into());
    line.extend(names);
    Ok(line)
}

/// The `context=NAME` in this mount's line of fstab, which mount(8) has not passed on.
fn dropped_context(fstab: &str, source: &OsStr, mount_point: &OsStr) -> Option<String> {
    // mount(8) has resolved the mount point. Only lines of this source are looked at, because another mount may hang.
    let is_here = |path: &str| {
        Path::new(path) == mount_point || Path::new(path).canonicalize().is_ok_and(|real| real == mount_point)
    };
    let options = fstab.lines().find_map(|line| {
        let mut fields = line.split_whitespace().map(unescape);
        (source == fields.next()?.as_str() && is_here(&fields.next()?)).then(|| fields.nth(1))?
    })?;
    split_options(&options).iter().rev().find_map(|option| {
        option.strip_prefix("context=").filter(|name| !selinux::is_option("context", name)).map(str::to_owned)
    })
}

fn unescape(field: &str) -> String {
    field.replace("\\040", " ").replace("\\011", "\t").replace("\\012", "\n").replace("\\134", "\\")
}

/// A comma between double quotes belongs to a value.
fn split_options(text: &str) -> Vec<String> {
    let mut quoted = false;
    let parts = text.split(|letter: char| {
        quoted ^= letter == '"';
        letter == ',' && !quoted
    });
    parts.map(|part| part.trim().replace('"', "")).filter(|part| !part.is_empty()).collect()
}

/// Of two options that contradict each other the later counts: mount(8) puts those of its command line last.
fn flags(options: &[String], sloppy: bool) -> Result<Vec<String>, CliError> {
    let mut flags: Vec<String> = Vec::new();
    for option in options {
        let (name, value) = option.split_once('=').unwrap_or((option.as_str(), ""));
        if name.to_lowercase().starts_with("x-") || IGNORED.split(' ').any(|ignored| ignored == name) {
            continue;
        }
        let name = name.replace('-', "_");
        let name = name.as_str();
        if let Some(flag) = flag_with_value(name, value) {
            flags.retain(|earlier| !earlier.starts_with(&flag));
            flags.push(flag + value);
        } else if let Some((on, flag, _)) =
            SWITCHES.iter().find(|(on, _, off)| *on == name || *off == Some(name))
        {
            // `allow_other=false` must not let anybody in.
            if option.contains('=') {
                return Err(CliError::usage(format!("the mount option {name} takes no value")));
            }
            flags.retain(|earlier| earlier != flag);
            flags.extend((*on == name).then(|| (*flag).to_owned()));
        } else if name == "remount" {
            return Err(CliError::usage(
                "the options of a mount cannot be changed: unmount it, and mount it again",
            ));
        } else if !sloppy {
            let switches: Vec<&str> = SWITCHES.iter().map(|(on, ..)| *on).collect();
            return Err(CliError::usage(format!("unknown mount option {name}")).with_hint(format!(
                "there are {}, {}=",
                switches.join(", "),
                VALUES.join("=, ")
            )));
        }
    }
    Ok(flags)
}

/// All that stands before the value.
fn flag_with_value(name: &str, value: &str) -> Option<String> {
    if selinux::is_option(name, value) {
        return Some(format!("--selinux={name}="));
    }
    let is_known = VALUES.contains(&name) || name == "context";
    is_known.then(|| format!("--{}=", name.trim_start_matches("dfs_").replace('_', "-")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn translated(line: &str) -> Result<String, CliError> {
        let fstab = "# dfs://old /mnt/a fuse.dfs context=comment\n\
                     dfs://old /mnt/b fuse.dfs context=\"u:r:t:s0:c1,c2\"\n\
                     dfs://old\t/mnt/a/  fuse.dfs nofail,context=reader 0 0\n\
                     dfs://old /mnt/a\\011b fuse.dfs context=tab\n";
        let line = translate(&line.split(' ').map(OsString::from).collect::<Vec<_>>(), fstab)?;
        crate::command().try_get_matches_from(&line).unwrap();
        let words: Vec<_> = line[2..].iter().map(|word| word.to_str().unwrap()).collect();
        Ok(words.join(" "))
    }

    #[test]
    fn a_line_of_fstab_becomes_a_command() {
        let options =
            "rw,config=\"/etc/a,b.toml\",_netdev,nofail,x-systemd.automount,allow_other,,spool-size=1G";
        assert_eq!(
            translated(&format!("dfs://photos/2026 /mnt/p -n -o {options} -t fuse.dfs")).unwrap(),
            "--config=/etc/a,b.toml --allow-other --spool-size=1G -- dfs://photos/2026 /mnt/p"
        );
    }

    #[test]
    fn the_later_option_counts() {
        let line = translated("dfs://abc d -o ro,timeout=5,exec,rw,noexec -o timeout=2m").unwrap();
        assert_eq!(line, "--no-exec --timeout=2m -- dfs://abc d");
    }

    #[test]
    fn a_context_is_one_of_dfsctl_unless_it_is_a_label() {
        for option in
            ["dfs_context=reader", "context=reader", "context=\"reader\"", "context=x,dfs_context=reader"]
        {
            let line = translated(&format!("dfs://abc d -o {option}")).unwrap();
            assert_eq!(line, "--context=reader -- dfs://abc d");
        }
        let options = "dfs_context=reader,context=\"u:r:t:s0:c1,c2\",rootcontext=u:r:t,ro";
        assert_eq!(
            translated(&format!("dfs://abc d -o {options}")).unwrap(),
            "--context=reader --selinux=context=u:r:t:s0:c1,c2 --selinux=rootcontext=u:r:t --read-only -- dfs://abc d"
        );
    }

    #[test]
    fn a_context_that_mount_has_dropped_is_taken_from_fstab() {
        let flags = |line: &str| translated(line).unwrap().split("-- ").next().unwrap().trim().to_owned();
        assert_eq!(flags("dfs://old /mnt/a -o rw"), "--context=reader");
        assert_eq!(flags("dfs://old /mnt/a\tb"), "--context=tab");
        assert_eq!(flags("dfs://old /mnt/a -o config=/c"), "--config=/c");
        assert_eq!([flags("dfs://old /mnt/b"), flags("dfs://new /mnt/a")], ["", ""]);
    }

    #[test]
    fn every_option_has_its_flag() {
        let values = VALUES.iter().map(|name| format!("{name}=7"));
        for option in values.chain(SWITCHES.iter().map(|(on, ..)| (*on).to_owned())) {
            assert!(!translated(&format!("dfs://abc d -o {option}")).unwrap().starts_with("-- "), "{option}");
        }
    }

    #[test]
    fn what_would_be_dropped_is_refused() {
        for rest in
            ["-o readonly", "-o allow_other=0", "-s -o remount,ro", "-o sync", "-f", "-N 7", "-o", "more"]
        {
            assert!(translated(&format!("dfs://abc d {rest}")).is_err(), "{rest}");
        }
        assert_eq!(translated("dfs://abc d -s -o other").unwrap(), "-- dfs://abc d");
    }
}
