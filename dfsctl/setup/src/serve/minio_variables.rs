//! MinIO's variables in the environment of `serve`: those that stand for a setting of the gateway, those that are refused, and
//! those without an effect.

use std::ffi::OsString;

use super::variables::{Lookup, ROOT_PAIRS};
use crate::{CliError, Output};

/// Each with the gateway's own variable, which goes before it. Both are lists with commas.
const ALIASES: [(&str, &str); 2] =
    [("MINIO_DOMAIN", "DFS_S3_HOSTS"), ("MINIO_API_CORS_ALLOW_ORIGIN", "DFS_CORS_ORIGINS")];
const BROWSER: &str = "MINIO_BROWSER";
const ROOT_ACCESS: &str = "MINIO_API_ROOT_ACCESS";
const POLICY_PLUGINS: [&str; 2] = ["MINIO_POLICY_PLUGIN_URL", "MINIO_POLICY_OPA_URL"];
const OFF: [&str; 6] = ["off", "false", "f", "0", "no", "disabled"];

/// The gateway's variables that MinIO's give a value.
pub(super) fn translated(lookup: Lookup<'_>) -> Vec<(String, Option<OsString>)> {
    aliases(lookup).into_iter().map(|(_, own, value)| (own.to_owned(), Some(value.into()))).collect()
}

/// Whether the operator has turned MinIO's console off, and so means to have none.
pub(super) fn closes_console(lookup: Lookup<'_>) -> bool {
    is_off(BROWSER, lookup)
}

/// Names each variable of MinIO that is set and changes nothing. Their values may be secrets. Fails if one of them limits access at
/// MinIO, because the server would be more open than its operator believes.
pub(super) fn check_unused(output: Output) -> Result<(), CliError> {
    if let Some((name, instead)) = unenforced(&|name| std::env::var_os(name)) {
        return Err(CliError::usage(format!("{name} limits access at MinIO, and would not do so here"))
            .with_hint(format!("unset it, and {instead}")));
    }
    let names = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
    let unused = unused(names, &|name| std::env::var_os(name));
    if !unused.is_empty() {
        let unused = unused.join(", ");
        output.warning(format!("these variables of MinIO have no effect here: {unused}"));
    }
    Ok(())
}

/// With what takes its place here.
fn unenforced(lookup: Lookup<'_>) -> Option<(&'static str, &'static str)> {
    if is_off(ROOT_ACCESS, lookup) {
        return Some((ROOT_ACCESS, "choose a root password that no client has"));
    }
    let plugin = POLICY_PLUGINS.into_iter().find(|name| value(name, lookup).is_some())?;
    Some((plugin, "write the plugin's rules as IAM policies"))
}

fn is_off(name: &str, lookup: Lookup<'_>) -> bool {
    value(name, lookup).is_some_and(|value| OFF.contains(&value.to_ascii_lowercase().as_str()))
}

fn unused(names: impl Iterator<Item = String>, lookup: Lookup<'_>) -> Vec<String> {
    let with_files = |pair: [&str; 2]| pair.map(|name| [name.to_owned(), format!("{name}_FILE")]).concat();
    let mut pairs = ROOT_PAIRS.into_iter().map(with_files);
    let mut used =
        pairs.find(|pair| pair.iter().any(|name| value(name, lookup).is_some())).unwrap_or_default();
    used.extend(aliases(lookup).into_iter().map(|(minio, ..)| minio.to_owned()));
    used.push(BROWSER.to_owned());
    let is_unused = |name: &String| name.starts_with("MINIO_") && !used.contains(name);
    let mut names: Vec<_> = names.filter(|name| is_unused(name) && value(name, lookup).is_some()).collect();
    names.sort();
    names
}

/// MinIO's name, our own and the value of each alias that counts.
fn aliases(lookup: Lookup<'_>) -> Vec<(&'static str, &'static str, String)> {
    let open = ALIASES.into_iter().filter(|(_, own)| value(own, lookup).is_none());
    open.filter_map(|(minio, own)| Some((minio, own, value(minio, lookup)?))).collect()
}

/// `docker --env-file` leaves quotes in a value, and Compose passes on empty variables.
fn value(name: &str, lookup: Lookup<'_>) -> Option<String> {
    let value = lookup(name)?.to_string_lossy().replace(['"', '\''], "").trim().to_owned();
    (!value.is_empty()).then_some(value)
}

#[cfg(test)]
mod tests {
    use super::super::variables::lookup_in;
    use super::*;

    fn unused_of(set: &[(&str, &str)]) -> Vec<String> {
        unused(set.iter().map(|(name, _)| (*name).to_owned()), &lookup_in(set))
    }

    #[test]
    fn a_variable_counts_or_is_named() {
        let set = [
            ("MINIO_REGION", "eu"),
            ("MINIO_DOMAIN", "\"a.test,b.test\"\r"),
            ("MINIO_BROWSER", ""),
            ("MINIO_ROOT_USER", "ann"),
            ("MINIO_ROOT_PASSWORD_FILE", "secret"),
            ("MINIO_ACCESS_KEY", "old"),
            ("MINIO_API_CORS_ALLOW_ORIGIN", "*"),
            ("DFS_CORS_ORIGINS", "https://app.test"),
        ];
        assert_eq!(translated(&lookup_in(&set)), [("DFS_S3_HOSTS".to_owned(), Some("a.test,b.test".into()))]);
        assert_eq!(unused_of(&set), ["MINIO_ACCESS_KEY", "MINIO_API_CORS_ALLOW_ORIGIN", "MINIO_REGION"]);
        assert_eq!(unused_of(&[("DFS_ROOT_USER", "a"), ("MINIO_ROOT_USER", "b")]), ["MINIO_ROOT_USER"]);
    }
}
